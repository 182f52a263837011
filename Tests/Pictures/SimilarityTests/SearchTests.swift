import Base
import TestScheduling
import Testing

@testable import Similarity

/// Pictures whose embedding and descriptor both show a place on a line. A class shows only in one
/// value of the embedding, and is too faint for the distance.
private struct Pictures {
  var random = SplitMix64(seed: 9)

  mutating func embedding(at place: Double, label: Int = 0, kind: Int = 0) -> Embedding {
    var values = random.values(Embedding.count, in: -1...1)
    values[100 * kind + 100..<100 * kind + 108] = ArraySlice(repeating: 127, count: 8)
    values[0] = Int8(120 * place)
    values[1 + label] = 12
    guard let embedding = Embedding(values: values) else { preconditionFailure("it is not 0") }
    return embedding
  }

  static func descriptor(at place: Double) -> Descriptor {
    Descriptor(
      appearance: .init(repeating: Int8(120 * place), count: 48), content: Phantoms.noContent)
  }

  mutating func labelled(_ count: Int, classes: Int, kind: Int = 0) -> [LabelledPicture] {
    (0..<count).map { number in
      let place = random.uniform(-1...1)
      return LabelledPicture(
        embedding: embedding(at: place, label: number % classes, kind: kind),
        descriptor: Self.descriptor(at: 0), patient: UInt64(number), label: number % classes)
    }
  }

  /// Patient n is at the place n / 100.
  mutating func line(embedded: (Int) -> Bool = { _ in true }) -> DescriptorSet {
    var set = DescriptorSet()
    for number in 0..<100 {
      let place = Double(number) / 100
      set.append(
        .init(
          object: RandomDescriptors.object(number), frame: 0,
          descriptor: Self.descriptor(at: place),
          patient: UInt64(number), embedding: embedded(number) ? embedding(at: place) : nil))
    }
    return set
  }
}

extension DescriptorSet {
  fileprivate func search(_ place: Double, _ embedding: Embedding, isGuarded: Bool = true)
    -> Search.Result
  {
    Search(self, for: DescriptorQuery(Pictures.descriptor(at: place))).nearest(
      10, oneFor: .patient, encoded: .init(embedding, spread: 1), isGuarded: isGuarded)
  }

  func nearest(_ limit: Int, oneFor unit: ResultUnit, to query: DescriptorQuery) -> [Match] {
    Search(self, for: query).nearest(limit, oneFor: unit).matches
  }
}

@Suite(.computes) struct SearchTests {
  @Test(arguments: [1, 33, 4100]) func scanMatchesTheFormula(count: Int) throws {
    var pictures = Pictures()
    var descriptors = RandomDescriptors(seed: 2)
    var table = DescriptorTable()
    var entries = (0..<count + 3).map {
      DescriptorSet.Entry(
        object: RandomDescriptors.object($0), frame: 0, descriptor: descriptors.next(),
        patient: UInt64($0), embedding: pictures.embedding(at: Double($0 % 97) / 97, kind: $0 % 3))
    }
    for entry in entries { table.insert(entry) }
    // A removal moves the last picture.
    for _ in 0..<3 { table.remove(entries.removeFirst().object) }
    let descriptor = descriptors.next()
    let embedding = pictures.embedding(at: -0.5)
    let expected = try entries.map { entry in
      let e = zip(try #require(entry.embedding).unit, embedding.unit).map(-).length
      let p = Float(descriptor.distance(to: entry.descriptor))
      return ((e * e + 1e-5) * (p + 20).squareRoot(), entry.object)
    }.sorted(by: <).prefix(20)
    let matches = Search(table.pictures, for: DescriptorQuery(descriptor)).nearest(
      20, oneFor: .patient, encoded: .init(embedding, spread: 1), isGuarded: false
    ).matches
    #expect(matches.map(\.object) == expected.map(\.1))
    #expect(zip(matches, expected).allSatisfy { abs($0.distance / $1.0 - 1) < 1e-3 })
  }

  @Test func picturesWithoutEmbeddingAreFoundAmongTheOthers() {
    var pictures = Pictures()
    let result = pictures.line { $0 % 2 == 0 }.search(0.51, pictures.embedding(at: 0.51))
    #expect(result.usesEmbeddings && result.matches.first?.patient == 51)
    #expect(result.matches.allSatisfy { (44...58).contains($0.patient) })
    #expect((3...7).contains(result.matches.count { $0.embeddingDistance == nil }))
    let none = pictures.line { _ in false }.search(0.51, pictures.embedding(at: 0.51))
    #expect(!none.usesEmbeddings && !none.hasNothingAlike && none.matches.first?.patient == 51)
  }

  @Test func guardRanksAManipulatedQueryByDescriptors() {
    var pictures = Pictures()
    var set = pictures.line()
    let honest = set.search(0.204, pictures.embedding(at: 0.2))
    #expect(!honest.mayBeManipulated && honest.usesEmbeddings)
    // The attack moves the embedding to other pictures, and leaves the descriptor.
    for number in 80..<100 { set[number].embedding = pictures.embedding(at: 0, kind: 1) }
    let forged = pictures.embedding(at: 0, kind: 1)
    #expect(set.search(0.2, forged, isGuarded: false).matches.count { $0.patient >= 80 } >= 8)
    let guarded = set.search(0.2, forged)
    #expect(
      guarded.mayBeManipulated && guarded.matches.allSatisfy { (14...26).contains($0.patient) })
  }

  /// Every fifth patient has another code, or an uncertain one. Two more show a second class.
  @Test(arguments: [-48, 9] as [Int8])
  func theEncoderChoosesOnlyWithinCertainCodes(otherContent: Int8) {
    var pictures = Pictures()
    var set = pictures.line()
    func descriptor(_ number: Int) -> Descriptor {
      Descriptor(
        appearance: (0..<48).map { _ in Int8.random(in: -4...4, using: &pictures.random) }[...],
        content: Array(
          repeating: number % 5 == 1 ? otherContent : number > 97 ? -48 : 48, count: 16))
    }
    for number in 0..<100 {
      set[number].descriptor = descriptor(number)
      set[number].embedding = pictures.embedding(at: 0, kind: number % 5 == 1 ? 1 : 0)
    }
    let forged = Search.Encoded(pictures.embedding(at: 0.2, kind: 1), spread: 1)
    let found = Search(set, for: DescriptorQuery(descriptor(0))).nearest(
      100, oneFor: .patient, encoded: forged, isGuarded: false)
    let first = CodeQuota.first(of: found.matches, like: found.matches, .patient).prefix(10)
    #expect(first.allSatisfy { $0.patient % 5 != 1 || $0.standsOut })
    #expect(found.matches.prefix(10).allSatisfy { $0.patient % 5 == 1 })
  }

  /// The first patients have the query's kind, and the others a second one. Both have two codes.
  @Test(arguments: [(15, 48, 0), (60, 9, 0), (60, 48, 60)] as [(Int, Int8, Int)])
  func codesCountOnlyInAKindThatTheNetworkKnows(patients: Int, content: Int8, known: Int) {
    var pictures = Pictures()
    var set = pictures.line()
    for number in 0..<100 {
      let value = (number < patients ? content : 48) * (number % 2 == 0 ? 1 : -1)
      set[number].descriptor = Descriptor(
        appearance: Array(repeating: Int8(number), count: 48)[...],
        content: Array(repeating: value, count: 16))
      set[number].embedding = pictures.embedding(at: 0, kind: number < patients ? 0 : 2)
    }
    let forged = Search.Encoded(pictures.embedding(at: 0, kind: 2), spread: 1)
    let scan = Scan(set, DescriptorQuery(set[0].descriptor), forged, SearchScope())
    let all = (0..<100).compactMap(scan.embeddedMatch).map { ($0.match, $0.embedding) }
    #expect(CodeQuota.knownKind(among: all, spread: 1).map { Int($0.patient) } == Array(0..<known))
  }

  @Test func aBoxOfTwiceTheSidesAtTheSamePlaceIsFarther() {
    let box = RegionQuery.Area(x: 40, y: 40, width: 20, height: 20)
    let query = RegionQuery(box, of: (100, 100), in: nil)
    let distances = [box, .init(x: 30, y: 30, width: 40, height: 40)].map {
      Double(query.distance(to: $0, of: (100, 100), in: nil))
    }
    // 0.3 times the two squares of ln 2.
    #expect(abs(distances[1] - distances[0] - 0.288) < 0.001)
  }

  @Test func anotherKindHasNothingAlike() {
    var pictures = Pictures()
    let set = pictures.line()
    #expect(!set.search(0.5, pictures.embedding(at: 0.5)).hasNothingAlike)
    let other = set.search(-0.9, pictures.embedding(at: 0.5, kind: 2))
    #expect(other.hasNothingAlike && other.matches.allSatisfy { $0.likeness == .hardlyAlike })
  }
}

@Suite(.computes) struct HeadTests {
  @Test func headLearnsWhatTheDistanceMisses() throws {
    var pictures = Pictures()
    let examples = pictures.labelled(120, classes: 6)
    let head = try Head(key: "diagnosis", examples, spread: 1)
    #expect(head.validation.verdict == .head && head.validation.precision > 0.95)
    #expect(head.validation.precisionWithout < 0.6)
    #expect(head.plausibleValues(for: pictures.embedding(at: 0.3, label: 4)) == ["4"])
  }

  @Test func valuesThatLookTheSameAreBothPlausible() throws {
    var pictures = Pictures()
    let examples = pictures.labelled(240, classes: 3).map {
      LabelledPicture(
        embedding: $0.embedding, descriptor: $0.descriptor, patient: $0.patient,
        label: $0.patient % 6 == 0 ? 3 : $0.label)
    }
    let head = try Head(key: "diagnosis", examples, spread: 1)
    let twins = (0..<40).map { _ in Set(head.plausibleValues(for: pictures.embedding(at: 0))) }
    #expect(twins.count { $0.isSuperset(of: ["0", "3"]) } >= 20)
    #expect(head.plausibleValues(for: pictures.embedding(at: 0, label: 1)) == ["1"])
  }

  @Test func groupsShareThePlacesWithCopiesAndUnlabelledCases() {
    // A letter is a value, and the digit a patient. "=" is a copy, and "!" stands out.
    func places(_ count: Int, _ nearest: String, _ groups: String...) -> String {
      func facts(_ text: Substring) -> Differential<Substring>.Facts {
        let digits: String = text.filter(\.isNumber)
        let value: String? = text.hasPrefix("?") ? nil : String(text.prefix(1))
        return .init(
          unit: UInt64(digits) ?? 0, value: value, isCopy: text.hasSuffix("="),
          standsOut: text.hasSuffix("!"))
      }
      func cases(_ text: String) -> [Substring] { text.split(whereSeparator: \.isWhitespace) }
      let plausible: [Differential<Substring>.Group] = groups.map {
        (String($0.prefix(1)), cases($0))
      }
      let all = Differential(nearest: cases(nearest), facts: facts).places(count, among: plausible)
      return all.prefix(count).map { "\($0.group.uppercased())\($0.item)" }.joined(separator: " ")
    }
    #expect(places(5, "a1 a2 a3 a4 a5", "b6 b7 b8", "a1 a2 a3") == "Bb6 Bb7 Bb8 Aa1 Aa2")
    #expect(places(6, "c1= c2! c3 ?4 ?5 c9", "a1 a6 a7", "b6 b8") == "c1= Aa6 Aa7 Bb8 c2! ?4")
    #expect(places(3, "c1 a2 c3", "a2") == "Aa2 c1 c3")
    #expect(places(4, "a1 ?2 b3 a4 b5") == "Aa1 Aa4 Bb3 ?2")
  }

  @Test func classesThatOnlyTheHashNetworkKnowsAreRankedByDescriptors() throws {
    var pictures = Pictures()
    // The classes lie on the two sides of the place 0.
    func examples(embeddingKnows: Bool) -> [LabelledPicture] {
      (0..<120).map { number in
        let label = number % 2
        let place = Double(number % 2 == 0 ? number : -number) / 600
        return LabelledPicture(
          embedding: pictures.embedding(
            at: pictures.random.uniform(-0.1...0.1), kind: embeddingKnows ? label : 0),
          descriptor: Pictures.descriptor(at: place + 0.1 - 0.2 * Double(label)),
          patient: UInt64(number), label: label)
      }
    }
    #expect(try !Head(key: "modality", examples(embeddingKnows: true), spread: 1).isUsable)
    let stored = examples(embeddingKnows: false)
    let head = try Head(key: "diagnosis", stored, spread: 1)
    #expect(head.ranksByDescriptors && head.validation.precision == 1)
    let scanner = try Head(key: "scanner", stored, spread: 1)
    let useless = try Head(key: "diagnosis", examples(embeddingKnows: true), spread: 1)
    let chosen = [[scanner], [scanner, head], [scanner, useless]].map {
      Head.choose(among: $0, for: stored[0].embedding, preferring: "diagnosis")?.key
    }
    #expect(chosen == ["scanner", "diagnosis", nil])
    var set = DescriptorSet()
    for example in stored {
      set.append(
        .init(
          object: RandomDescriptors.object(set.count), frame: 0, descriptor: example.descriptor,
          patient: example.patient, embedding: example.embedding))
    }
    // The embedding leads to five pictures of the other class. It can choose only two results.
    let forged = pictures.embedding(at: 0, kind: 2)
    for number in [1, 3, 5, 7, 9] { set[number].embedding = pictures.embedding(at: 0, kind: 2) }
    set[5].embedding = forged
    let search = Search(set, for: DescriptorQuery(Pictures.descriptor(at: 0.1)))
    func wrong(_ weighting: Search.Weighting) -> [UInt64] {
      search.nearest(
        10, oneFor: .patient, encoded: .init(forged, spread: 1, weighting: weighting),
        isGuarded: false
      ).matches.map(\.patient).filter { $0 % 2 == 1 }
    }
    #expect(
      wrong(.both).count == 5 && wrong(.descriptors).count == 2 && wrong(.descriptors).first == 5)
  }

  /// A head can learn any labels by heart, and copies of a patient's picture would reward it.
  @Test func labelsThatOnlyDistinguishPatientsDoNotWin() throws {
    var pictures = Pictures()
    let examples = pictures.labelled(60, classes: 1).flatMap {
      repeatElement(
        LabelledPicture(
          embedding: $0.embedding, descriptor: $0.descriptor, patient: $0.patient,
          label: Int($0.patient % 3)), count: 4)
    }
    let head = try Head(key: "ward", examples.shuffled(using: &pictures.random), spread: 1)
    #expect(!head.isUsable && head.validation.precision < 0.5)
    #expect(Head.choose(among: [head], for: examples[0].embedding, preferring: "ward") == nil)
  }

  @Test func noneOfManyMeaninglessKeysWins() throws {
    var pictures = Pictures()
    let stored = pictures.labelled(60, classes: 1)
    for _ in 0..<16 {
      let examples = stored.map {
        LabelledPicture(
          embedding: $0.embedding, descriptor: $0.descriptor, patient: $0.patient,
          label: Int.random(in: 0..<4, using: &pictures.random) / 3)
      }
      #expect(try !Head(key: "batch", examples, spread: 1).isUsable)
    }
  }

  @Test func tooFewClassesOrPatientsGiveNoHead() {
    var pictures = Pictures()
    let onePatient = pictures.labelled(40, classes: 2).map {
      LabelledPicture(
        embedding: $0.embedding, descriptor: $0.descriptor, patient: 1, label: $0.label)
    }
    for examples in [[], pictures.labelled(40, classes: 1), onePatient] {
      #expect(throws: Head.TooFewLabels.self) { try Head(key: "k", examples, spread: 1) }
    }
  }

  @Test func theMostFrequentOfAThousandClassesCount() throws {
    var pictures = Pictures()
    let examples = pictures.labelled(3100, classes: 1).map {
      LabelledPicture(
        embedding: $0.embedding, descriptor: $0.descriptor, patient: $0.patient,
        label: Int($0.patient % 1000))
    }
    let head = try Head(key: "code", examples, spread: 1)
    #expect((head.weights.classes, head.pictures) == (100, 400))
  }

  @Test func theNearestLabelledPictureChoosesTheHead() throws {
    var pictures = Pictures()
    let heads = try [("eye", 0), ("knee", 1), ("grade", 1)].map { key, kind in
      try Head(key: key, pictures.labelled(60, classes: 4, kind: kind), spread: 1)
    }
    let chosen = (0..<3).map {
      Head.choose(among: heads, for: pictures.embedding(at: 0, kind: $0), preferring: "grade")?.key
    }
    #expect(chosen == ["eye", "grade", nil])
  }

  @Test func meanOfMomentsGivesThePooledHead() throws {
    var pictures = Pictures()
    let sites = [30, 50, 20].map { pictures.labelled($0, classes: 3) }
    var mean = [Float](repeating: 0, count: HeadSums.momentCount(classes: 3))
    for site in sites {
      mean = zip(mean, HeadSums(site, classes: 3).moments).map { $0 + Float(site.count) / 100 * $1 }
    }
    let sums = try #require(HeadSums(moments: mean, pictures: 100, classes: 3))
    let validation = HeadValidation(
      queries: 9, precision: 0.75, precisionWithout: 0.5, margin: 0.25)
    var file = try PooledHead.file(
      sums, key: "k", values: ["a", "b", "c"], campaign: "c", encoder: "ab", validation)
    let head = try PooledHead(file: file).head
    let pooled = try #require(HeadSums(Array(sites.joined()), classes: 3).solve())
    #expect(zip(head.weights.values, pooled.values).map(-).length < 0.01 * pooled.values.length)
    #expect(head.validation == validation && head.pictures == 100)
    #expect(head.plausibleValues(for: pictures.embedding(at: 0, label: 2)) == ["c"])
    file.replaceSubrange((file.count - 4)..., with: [0, 0, 0xC0, 0x7F])
    #expect(throws: PooledHead.Malformed.self) { try PooledHead(file: file) }
    // Rounding errors above the usual penalty would make the regression unsolvable.
    let rough = mean.map { $0 + Float(1e-5 * pictures.random.normal()) }
    #expect(HeadSums(moments: rough, pictures: 100, classes: 3, error: 1e-3)?.solve() != nil)
    #expect(HeadSums(moments: mean.map(-), pictures: 100, classes: 3)?.solve() == nil)
  }
}
