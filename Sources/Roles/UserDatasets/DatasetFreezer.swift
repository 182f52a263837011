import Base
import Cases
import Messages
import RPC
import Similarity
import SiteMessages
import SiteRules
import UserCore

/// Turns a selection into a version of a data set (docs/use/datasets.md#freeze-a-selection).
struct DatasetFreezer {
  let store: DatasetStore
  let release: SeriesRelease
  /// The versions of the set that exist, the oldest first.
  let earlier: [Dataset]

  /// The number of cases that are sealed at once.
  private static let casesAtOnce = 2000

  /// What the earlier versions have decided.
  private struct Past: Sendable {
    /// The parts of each present patient in the last version that has them.
    var parts: [PatientID: Set<DatasetSplit>] = [:]
    /// The numbers of the target's values, and the first free one.
    var classes: [String: UInt32] = [:]
    var nextClass: UInt32 = 0
  }

  /// Splits and writes the cases, and returns the finished set with its card.
  func freeze(_ selected: DatasetSelection, as planned: Dataset) async throws -> DatasetsReply {
    var set = planned
    let (selection, past) = try await addingPast(to: selected, target: set.target)
    let split = await blocking { Self.split(selection, former: past.parts, for: planned) }
    let (cases, classes) = try await compute {
      Self.cases(of: selection, split, after: past, for: planned)
    }
    var gaps = selection.gaps
    set.classes = classes
    set.hasSeveralClasses = cases.contains { $0.targets.count > 1 }
    var tally = DatasetTally(set)
    try await store.begin(set.id)
    for start in stride(from: 0, to: cases.count, by: Self.casesAtOnce) {
      let part = Array(cases[start...].prefix(Self.casesAtOnce))
      store.context.audit(files: part.map(\.seriesID))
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

  /// Reads the earlier versions, the latest first, and adds the cases that only they have.
  private func addingPast(to selected: DatasetSelection, target: String) async throws -> (
    DatasetSelection, Past
  ) {
    var selection = selected
    var past = Past()
    let chosen = Set(selected.candidates.map(\.value.seriesID))
    var seen: Set<[UInt8]> = []
    for version in earlier.reversed() {
      var parts: [PatientID: Set<DatasetSplit>] = [:]
      if version.target == target { past.nextClass = max(past.nextClass, version.classes) }
      try await store.forEachPage(of: version) { page in
        for one in page where version.target == target {
          past.classes.merge(zip(one.targets, one.classes)) { later, _ in later }
        }
        let new = page.filter { seen.insert($0.seriesID).inserted }
        let patients = try await release.patients(of: new.map { try $0.centralID })
        for case (let one, let patient?) in zip(new, patients) {
          parts[patient, default: []].insert(one.split)
          if !chosen.contains(one.seriesID) { try await selection.add(earlier: one, of: patient) }
        }
      }
      past.parts.merge(parts) { later, _ in later }
    }
    return (selection, past)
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
      for value in candidate.value.targets.isEmpty ? [""] : candidate.value.targets {
        people[number].cases[value, default: 0] += 1
      }
      links += candidate.doubted.compactMap { selection.people[$0] }.map { .init(number, $0) }
    }
    for (patient, number) in selection.people { people[number].former = former[patient] ?? [] }
    for pair in selection.copies.pairs(withDoubts: true) {
      let strength: PersonSplit.Link.Strength =
        pair.ratio < NearCopies.certainRatio
        ? .certain : pair.ratio < NearCopies.probableRatio ? .probable : .doubtful
      links.append(.init(selection.owners[pair.first], selection.owners[pair.second], strength))
    }
    return PersonSplit(people, links: links, shares: set.shares)
  }

  /// Returns the finished cases, and the number of classes. A class keeps its earlier number, so
  /// that a model of one version can be tested on the next.
  private static func cases(
    of selection: DatasetSelection, _ split: PersonSplit, after past: Past, for set: Dataset
  ) -> ([DatasetCase], UInt32) {
    let new = Set(selection.candidates.flatMap(\.value.targets)).subtracting(past.classes.keys)
    let classes = past.classes.merging(zip(new.sorted(), past.nextClass...)) { $1 }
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
    return (cases, past.nextClass + UInt32(new.count))
  }
}
