import Base
import Cases
import Messages
import RPC
import Similarity
import SiteRules

/// Turns a selection into a version of a data set (docs/design/datasets.md#freezing).
struct DatasetFreezer {
  let store: DatasetStore
  /// The site's main catalogue.
  let view: CatalogueView
  /// The versions of the set that exist, the oldest first.
  let earlier: [Dataset]

  /// The number of cases that are sealed at once.
  private static let casesAtOnce = 2000

  /// Splits and writes the cases, and returns the finished set with its card.
  func freeze(_ selection: DatasetSelection, as planned: Dataset) async throws -> DatasetsReply {
    var set = planned
    let former = try await formerParts()
    let split = await blocking { Self.split(selection, former: former, for: planned) }
    let (cases, classes) = try await compute { Self.cases(of: selection, split, for: planned) }
    var gaps = selection.gaps
    set.classes = UInt32(classes)
    set.hasSeveralClasses = cases.contains { $0.targets.count > 1 }
    var tally = DatasetTally(set)
    try await store.begin(set.id)
    for start in stride(from: 0, to: cases.count, by: Self.casesAtOnce) {
      let part = Array(cases[start...].prefix(Self.casesAtOnce))
      let refused = try await store.write(part, in: set.id)
      if !refused.isEmpty { gaps[.changed, default: 0] += refused.count }
      for one in part where !refused.contains(one.number) { tally.add(one, of: nil) }
      set.cases += UInt32(part.count - refused.count)
    }
    let card = try await compute { [tally] in tally.card }
    set.digest = card.presentDigest
    set.leftOut = DatasetGap.allCases.compactMap { gap in
      gaps[gap].map { DatasetOmission(reason: gap.rawValue, series: UInt32(clamping: $0)) }
    }
    set.joinedPersons = UInt32(split.joined)
    set.movedPersons = UInt32(split.moved)
    set.unembeddedCases = UInt32(selection.unembedded)
    set.frozenAtMilliseconds = Runtime.clock.wallMilliseconds()
    try await store.finish(set)
    return DatasetsReply(sets: [set], card: card)
  }

  /// Returns the parts of each present patient in the last version that has them.
  private func formerParts() async throws -> [PatientID: Set<DatasetSplit>] {
    var all: [PatientID: Set<DatasetSplit>] = [:]
    for version in earlier {
      var own: [PatientID: Set<DatasetSplit>] = [:]
      try await store.forEachPage(of: version) { page in
        let states = try await DatasetPresence(view: view).states(of: page, isPseudonymised: false)
        for (one, state) in zip(page, states) {
          if let patient = state.patient { own[patient, default: []].insert(one.split) }
        }
      }
      all.merge(own) { $1 }
    }
    return all
  }

  private static func split(
    _ selection: DatasetSelection, former: [PatientID: Set<DatasetSplit>], for set: Dataset
  ) -> PersonSplit {
    let numbers = selection.candidates.map { selection.people[$0.patient] ?? 0 }
    var people = Array(repeating: PersonSplit.Person(lot: 0), count: selection.people.count)
    var links: [PersonSplit.Link] = []
    for (candidate, number) in zip(selection.candidates, numbers) {
      let bits = UInt64(bigEndian: candidate.patient.bytes, at: 8) ?? 0
      people[number].lot = SplitMix64.mixed(bits ^ UInt64(set.seed))
      people[number].former = former[candidate.patient] ?? []
      for value in candidate.value.targets.isEmpty ? [""] : candidate.value.targets {
        people[number].cases[value, default: 0] += 1
      }
      links += candidate.doubted.compactMap { selection.people[$0] }.map { .init(number, $0) }
    }
    for pair in selection.copies.pairs(withDoubts: true) {
      let strength: PersonSplit.Link.Strength =
        pair.ratio < NearCopies.certainRatio
        ? .certain : pair.ratio < NearCopies.probableRatio ? .probable : .doubtful
      links.append(.init(numbers[pair.first], numbers[pair.second], strength))
    }
    return PersonSplit(people, links: links, shares: set.shares)
  }

  /// Returns the finished cases, and the number of the target's values.
  private static func cases(of selection: DatasetSelection, _ split: PersonSplit, for set: Dataset)
    -> ([DatasetCase], Int)
  {
    let values = Set(selection.candidates.flatMap(\.value.targets)).sorted()
    let classes = Dictionary(uniqueKeysWithValues: zip(values, UInt32(0)...))
    var numbers: [String: [String: Int]] = [:]
    // Names of devices and institutions do not leave the site.
    func shown(_ name: String, as word: String) -> String {
      guard set.pseudonymised, !name.isEmpty else { return name }
      let number = numbers[word]?[name] ?? (numbers[word]?.count ?? 0) + 1
      numbers[word, default: [:]][name] = number
      return "\(word) \(number)"
    }
    let cases = selection.candidates.enumerated().map { at, candidate in
      let person = selection.people[candidate.patient] ?? 0
      var one = candidate.value
      one.number = UInt32(at + 1)
      one.person = UInt32(person + 1)
      one.split = split.parts[person]
      one.classes = one.targets.compactMap { classes[$0] }
      one.device = shown(one.device, as: "device")
      one.site = shown(one.site, as: "site")
      return one
    }
    return (cases, values.count)
  }
}
