import Base
import TestScheduling
import Testing

@testable import Similarity

/// Embeddings with noise, in which each visible sign has a value of its own.
private struct Pictures {
  var random = SplitMix64(seed: 4)

  mutating func embedding(signs: [Int], look: Int = 0) -> Embedding {
    var values = [Int8](repeating: 0, count: Embedding.count)
    for at in 0..<64 { values[at] = Int8.random(in: -6...6, using: &random) }
    values[100 * look + 100..<100 * look + 108] = ArraySlice(repeating: 127, count: 8)
    for sign in signs { values[sign] += 20 }
    guard let embedding = Embedding(values: values) else { preconditionFailure("it is not 0") }
    return embedding
  }

  /// Patients with two visible findings and an invisible one, each in a third of them.
  mutating func patients(_ numbers: Range<UInt64>) -> [FindingExample] {
    numbers.map { patient in
      let has = (0..<3).map { _ in random.uniform(0...1) < 0.33 }
      return FindingExample(
        embedding: embedding(signs: [0, 1].filter { has[$0] }), patient: patient, findings: has)
    }
  }
}

@Suite(.computes) struct FindingHeadTests {
  @Test func aPictureGetsEachVisibleFindingThatItHas() {
    var pictures = Pictures()
    let head = FindingHead(pictures.patients(0..<120))
    #expect(head.used == [0, 1] && head.validations[2].obstacle == .weak)
    for signs in [[], [0], [1], [0, 1]] {
      #expect(head.plausibleFindings(for: pictures.embedding(signs: signs)).sorted() == signs)
    }
  }

  @Test func fewPatientsATemplateAndSuspicionsOfferNothing() {
    var pictures = Pictures()
    #expect(FindingHead(pictures.patients(0..<5)).validations.allSatisfy { $0.auroc == nil })
    let examples = pictures.patients(0..<90).map { example in
      var example = example
      example.findings = [example.findings[0] == true ? nil : false, true, false]
      return example
    }
    let validations = FindingHead(examples).validations
    #expect(validations.map(\.obstacle) == [.tooFewWith, .tooFewWithout, .tooFewWith])
    #expect(validations[0].absent < 90)
  }

  @Test func whatOnlyTheDeviceShowsIsNotOffered() {
    var pictures = Pictures()
    let examples = (0..<UInt64(240)).map { patient in
      let isPortable = patient % 2 == 0
      let chance = pictures.random.uniform(0...1)
      let findings = [isPortable, isPortable && chance < 0.6, chance < (isPortable ? 0.8 : 0.1)]
      return FindingExample(
        embedding: pictures.embedding(signs: isPortable ? [5] : []), patient: patient,
        findings: findings, setup: ["\(isPortable)", "one site"])
    }
    #expect(
      FindingHead(examples).validations.map(\.obstacle) == [.oneSetup, .oneSetup, .setupPredicts])
    let blind = examples.map {
      FindingExample(embedding: $0.embedding, patient: $0.patient, findings: $0.findings)
    }
    #expect(FindingHead(blind).used == [0, 1, 2], "the device is visible")
  }

  @Test func theSeriesOfOnePatientDoNotValidateEachOther() {
    var pictures = Pictures()
    // Each patient is recognisable, and the finding is not.
    let examples = (0..<UInt64(60)).flatMap { patient in
      let has = pictures.random.uniform(0...1) < 0.5
      return (0..<3).map { _ in
        FindingExample(
          embedding: pictures.embedding(signs: [Int(patient), Int(patient)]), patient: patient,
          findings: [has])
      }
    }
    let validation = FindingHead(examples).validations[0]
    #expect(validation.obstacle != nil && validation.present + validation.absent == 60)
  }

  @Test func picturesWithoutAKindAreDividedByTheirLook() {
    var pictures = Pictures()
    let all = (0..<50).map { pictures.embedding(signs: [], look: $0 % 5 == 0 ? 1 : 0) }
    let looks = PictureLook.all(of: all, spread: 1)
    #expect(looks.map(\.members.count) == [40, 10])
    #expect(looks[0].distance(to: all[1]) != nil && looks[0].distance(to: all[0]) == nil)
    #expect(PictureLook.all(of: all, spread: 1, areOneKind: true).map(\.members.count) == [50])
  }

  @Test func aPooledHeadIsUsedWhereItPassesOnUnseenPatients() throws {
    var pictures = Pictures()
    let sites = [pictures.patients(1000..<1100), pictures.patients(2000..<2100)]
    let moments = sites.map { FindingSums.pooling($0, fewestPatients: 5).sums.moments }
    let mean = zip(moments[0], moments[1]).map { ($0 + $1) / 2 }
    let sums = try #require(FindingSums(moments: mean, pictures: 200, findings: 3))
    var file = try PooledFindings.file(
      sums,
      .init(
        campaign: "chests", encoder: "0123", kind: "chest X-ray", names: ["a", "b", "c"],
        words: ["", "", "words"], sites: ["north"]))
    let pooled = try PooledFindings(file: file)
    let own = pictures.patients(0..<60)
    func head(at site: String) -> FindingHead {
      FindingHead(own, pooled: (0..<3).map { pooled.output($0, as: $0, at: site) })
    }
    let elsewhere = head(at: "south")
    #expect(elsewhere.campaigns == ["chests", "chests", nil] && elsewhere.used == [0, 1])
    #expect(elsewhere.plausibleFindings(for: pictures.embedding(signs: [1])) == [1])
    // A quarter of 60 patients is too few for a site that the head has seen.
    #expect(head(at: "north").campaigns == [nil, nil, nil])
    file.removeLast()
    #expect(throws: PooledHead.Malformed.self) { try PooledFindings(file: file) }
  }

  @Test func sumsOmitAFindingThatWouldRevealOnePatient() {
    var pictures = Pictures()
    let examples = pictures.patients(0..<100).map { example in
      var example = example
      let first = example.findings[0] == true
      example.findings = [first, first != (example.patient == 7), example.patient < 3]
      return example
    }
    #expect(FindingSums.pooling(examples, fewestPatients: 5).hasFinding == [true, false, false])
  }
}
