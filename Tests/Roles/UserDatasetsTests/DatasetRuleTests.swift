import Base
import Cases
import Messages
import Similarity
import SiteMessages
import SiteRules
import TestScheduling
import Testing

/// The split, the near copies and the card of a data set, as pure values.
@Suite(.computes) struct DatasetRuleTests {
  private func people(_ labels: [String]) -> [PersonSplit.Person] {
    labels.enumerated().map { at, label in
      var person = PersonSplit.Person(lot: SplitMix64.mixed(UInt64(at)))
      person.cases = [label: 1]
      return person
    }
  }

  private func counts(_ parts: some Collection<DatasetSplit>) -> [Int] {
    DatasetSplit.all.map { part in parts.count { $0 == part } }
  }

  @Test func eachLabelIsDividedByTheShares() {
    let labels = Array(repeating: "a", count: 100) + Array(repeating: "b", count: 20)
    let all = people(labels + (0..<20).map { "rare \($0)" })
    let parts = PersonSplit(all, links: [], shares: [70, 15, 15]).parts
    #expect(counts(parts[..<100]) == [70, 15, 15])
    #expect(counts(parts[100..<120]) == [14, 3, 3] && counts(parts[120...]) == [14, 3, 3])
    #expect(counts(PersonSplit(all, links: [], shares: [80, 0, 20]).parts) == [112, 0, 28])
  }

  @Test func linkedPeopleShareThePartThatAModelHasSeenFirst() {
    var all = people(Array(repeating: "a", count: 20))
    all[0].former = [.test]
    all[1].former = [.train]
    all[2].former = [.test]
    let links = [(0, 5), (5, 1), (2, 6), (7, 8)].map { PersonSplit.Link($0, $1) }
    let split = PersonSplit(all, links: links, shares: [50, 25, 25])
    #expect([0, 1, 5, 2, 6].map { split.parts[$0] } == [.train, .train, .train, .test, .test])
    #expect(split.parts[7] == split.parts[8] && counts(split.parts) == [10, 5, 5])
    #expect(split.moved == 1 && split.joined == 7)
  }

  @Test func weakLinksMoveNobodyAndChainNoLargeGroup() {
    var all = people(Array(repeating: "a", count: 100))
    all[0].former = [.test]
    all[1].former = [.train]
    let chain = (0..<99).map { PersonSplit.Link($0, $0 + 1, $0 < 50 ? .probable : .doubtful) }
    let split = PersonSplit(all, links: chain, shares: [70, 15, 15])
    #expect(split.parts[..<6] == [.test, .train, .train, .train, .train, .train])
    #expect(
      split.moved == 0 && zip(counts(split.parts), [70, 15, 15]).allSatisfy { abs($0 - $1) < 3 })
  }

  @Test(arguments: [40, 400]) func onlyCopiesArePairs(count: Int) throws {
    var random = SplitMix64(seed: 7)
    let originals = (0..<count).map { _ in (0..<64).map { _ in Int8(random.uniform(-40...40)) } }
    // Ten disturbed copies, and twelve equal ones of one picture.
    let disturbed = originals[..<10].map { $0.map { $0 + Int8(random.uniform(-3...3)) } }
    let equal = Array(repeating: originals[20], count: 12)
    var copies = NearCopies()
    for (at, values) in (originals + disturbed + equal).enumerated() {
      copies.add(try #require(Descriptor(values)), embedding: nil, item: at, person: at)
    }
    copies.add(try #require(Descriptor(originals[30])), embedding: nil, item: 9999, person: 30)
    let pairs = copies.pairs()
    #expect(
      Set(pairs.filter { !$0.isSame }.map { [$0.first, $0.second] })
        == Set((0..<10).map { [$0, count + $0] }))
    #expect(
      Set(pairs.filter(\.isSame).flatMap { [$0.first, $0.second] })
        == Set([20] + (count + 10..<count + 22)))
  }

  @Test func theCardNamesALabelThatTheDeviceAlonePredicts() {
    var tally = DatasetTally(Dataset(cases: 120, classes: 2))
    for person in UInt32(0)..<120 {
      let isIll = person % 2 == 0
      var one = DatasetCase(person: person, split: .train, targets: [isIll ? "ill" : "well"])
      one.classes = [isIll ? 0 : 1]
      one.device = isIll != (person % 11 == 0) ? "ward" : "clinic"
      one.site = "site \(person % 3)"
      tally.add(one, of: nil)
    }
    let card = tally.card
    #expect(card.classes == ["ill", "well"] && card.persons == [120, 0, 0])
    #expect(card.shortcuts.map(\.predicts) == [true, true, false, false])
    #expect(card.shortcuts.map { $0.auroc / 100_000 }.prefix(2) == [9, 9])
  }

  @Test func theFiltersOfACardNameNobody() {
    var filter = SeriesFilter(patients: ["4711"], names: ["A12"]).with(.modality, ["MR"])
    filter.labels = [Label(key: "mrn", value: "4711")]
    filter.find = "meier"
    filter.text = "meier"
    #expect(
      Dataset.describe(filter, ids: 2, isPseudonymised: false)
        == ["text=…", "find=…", "label=mrn=…", "modality=MR", "patient=…", "uid=…", "ids=2"])
  }

  @Test func wrongNamesAndSharesAreRefused() throws {
    #expect(try Dataset.name(from: " Knee-2.b ") == "knee-2.b")
    #expect(try Dataset.shares(from: "80, 20") == [80, 0, 20])
    for name in ["", "a:1", "../a", "é", String(repeating: "a", count: 65)] {
      #expect(throws: (any Error).self) { try Dataset.name(from: name) }
    }
    for shares in ["", "100", "70,15,14", "0.7,0.3", "-10,110", "4294967295,101"] {
      #expect(throws: (any Error).self) { try Dataset.shares(from: shares) }
    }
  }
}
