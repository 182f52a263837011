import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

/// Brings the removed files that a hold or a data set keeps.
///
/// Masters take a new file, and a case that keeps it, only while it is visible. So each file takes
/// the place of its instance's present copy for a moment, while its study is in doubt.
extension AttachmentImport {
  /// Removed files that are visible at the same time, and the cases that need them.
  private struct Group {
    var files: [SiteExport.RemovedFile] = []
    var cases: [Carried] = []
  }

  private static let filesAtOnce = 200

  /// Returns the owner for a command of its own. The import's undo must not make a removed file
  /// visible, and no command stores an instance that was removed since its first upload.
  private func apart() -> Site {
    owner.with(command: CommandID(marking: Runtime.entropy.bytes(CommandID.byteCount)))
  }

  /// Removes the files that an interrupted import has left visible.
  mutating func removeLeftCopies() async throws {
    let digests = export.removed.map(\.digest)
    let replies = try await owner.storedFiles(withDigests: digests)
    let visible = zip(digests, replies).filter { $1.existed }.map(\.0)
    try await set(visible, removed: true, at: apart())
  }

  /// Stores the removed files that the site lacks, with their labels and their cases. The visible
  /// files must be stored, so that their studies have the right patients.
  mutating func storeRemovedFiles() async throws {
    if export.removed.isEmpty { return }
    var known: Set<[UInt8]> = []
    try await owner.listFiles(ListEntriesRequest(removed: true)) { page in
      known.formUnion(page.compactMap(\.metadata?.fileDigest))
    }
    let labels = Dictionary(grouping: export.labelsOfRemovedFiles, by: \.target)
    let present = Set((export.items + export.uncorrected).compactMap(\.expectedDigest))
    for group in try await groups(besides: known) {
      let rivals = try await rivals(of: group.files)
      guard rivals.allSatisfy(present.contains) else {
        let problem = "this site has another copy of the instance of \(group.files[0].item.path)"
        failures.append(CommandFailure(.someFailed, printable(problem)))
        incompleteSets.formUnion(group.cases.compactMap(\.datasetID))
        continue
      }
      if try await set(rivals, removed: true, at: owner) {
        let site = apart()
        let stored = try await show(group.files, known: known, at: site)
        let rows = stored.flatMap { labels[.digest($0)] ?? [] }
        failures += try await Labeller(owner).applyExported(rows)
        var failed = group.cases
        if try await awaitCheck(of: stored, for: group) { failed = try await take(group.cases) }
        incompleteSets.formUnion(failed.compactMap(\.datasetID))
        known.formUnion(stored)
        try await set(stored, removed: true, at: site)
      }
      try await set(rivals, removed: false, at: owner)
    }
  }

  /// Waits for the check of pixels if a pseudonymised set needs it, because the owner checks only
  /// visible files. Returns whether the group's cases may be imported.
  private mutating func awaitCheck(of digests: [[UInt8]], for group: Group) async throws -> Bool {
    guard !pseudonymisedSets.isDisjoint(with: group.cases.compactMap(\.datasetID)) else {
      return true
    }
    let targets = digests.map { SubjectTarget(name: .fileDigest($0)) }
    if try await owner.awaitPixelCheck(of: targets) { return true }
    failures.append(
      CommandFailure(
        .someFailed, "the pixels of a data set's removed files still wait for their check",
        advice: "repeat the import later"))
    return false
  }

  /// Returns a group for the files of each case that the site lacks, and groups of the other files.
  private func groups(besides known: Set<[UInt8]>) async throws -> [Group] {
    let byDigest = Dictionary(export.removed.map { ($0.digest, $0) }) { first, _ in first }
    let cases = export.attachments.filter { item in
      item.datasetID != nil && item.subjects.contains { byDigest[$0] != nil }
    }
    var groups: [Group] = []
    var places: [[[UInt8]]: Int] = [:]
    for (item, outcome) in zip(cases, try await owner.take(cases))
    where outcome.failure?.error.reason == .notStored {
      let own = item.subjects.filter { byDigest[$0] != nil }
      let place = places[own] ?? groups.count
      places[own] = place
      if place == groups.count { groups.append(Group(files: own.compactMap { byDigest[$0] })) }
      groups[place].cases.append(item)
    }
    let grouped = known.union(places.keys.joined())
    // The copies of an instance go to different rounds.
    var copies: [String: Int] = [:]
    var rounds: [[SiteExport.RemovedFile]] = []
    for file in export.removed where !grouped.contains(file.digest) {
      let round = file.instanceUID.isEmpty ? 0 : copies[file.instanceUID, default: 0]
      copies[file.instanceUID] = round + 1
      if round == rounds.count { rounds.append([]) }
      rounds[round].append(file)
    }
    for round in rounds {
      for start in stride(from: 0, to: round.count, by: Self.filesAtOnce) {
        groups.append(Group(files: Array(round[start...].prefix(Self.filesAtOnce))))
      }
    }
    return groups
  }

  /// Returns the digests of the visible copies of these files' instances.
  private func rivals(of files: [SiteExport.RemovedFile]) async throws -> [[UInt8]] {
    var digests: [[UInt8]] = []
    for file in files where !file.instanceUID.isEmpty {
      let target = SubjectTarget(name: .uid(file.instanceUID))
      try await owner.listFiles(ListEntriesRequest(target: target)) { page in
        let copies = page.compactMap(\.metadata).filter {
          $0.dicom?.instanceUid == file.instanceUID && $0.fileDigest != file.digest
        }
        digests += copies.map(\.fileDigest)
      }
    }
    return digests
  }

  /// Restores the files that the site has, and uploads the others. Returns those that are visible.
  private mutating func show(_ files: [SiteExport.RemovedFile], known: Set<[UInt8]>, at site: Site)
    async throws -> [[UInt8]]
  {
    var visible = files.map(\.digest).filter(known.contains)
    try await set(visible, removed: false, at: site)
    let uploader = Uploader(
      target: ImageOwnerTarget(site, collection: "default", bringsBack: true), concurrency: 1,
      verdict: { _ in .store })
    for outcome in await uploader.run(files.filter { !known.contains($0.digest) }.map(\.item)) {
      if outcome.stored != nil {
        visible.append(outcome.item.expectedDigest ?? [])
      } else if case .failed(let failure) = outcome.result {
        failures.append(failure)
      } else {
        let problem = "the removed file \(outcome.item.path) was not stored"
        failures.append(CommandFailure(.someFailed, printable(problem)))
      }
    }
    return visible
  }

  /// Removes or restores files. Returns whether that has succeeded for all.
  @discardableResult
  private mutating func set(_ digests: [[UInt8]], removed: Bool, at site: Site) async throws -> Bool
  {
    let targets = digests.map { SubjectTarget(name: .fileDigest($0)) }
    let outcomes = try await site.remove(targets, restoring: !removed)
    for (digest, outcome) in zip(digests, outcomes) {
      guard let failure = outcome.failure else { continue }
      failures.append(CommandFailure(failure.error, during: "importing a removed file"))
      unprotected.insert(export.studyKeys[digest] ?? "")
    }
    return outcomes.allSatisfy { $0.failure == nil }
  }
}

extension Labeller {
  /// Sets the labels of an export's labels.csv, and returns the failures.
  func applyExported(_ labels: [LabelAssignment]) async throws -> [CommandFailure] {
    var failures: [CommandFailure] = []
    // A study must have joined its patient before that patient gets labels.
    for namesPatient in [true, false] {
      let rows = labels.filter { ($0.labels[Label.patient] != nil) == namesPatient }
      let results = try await apply(rows)
      failures += zip(rows, results).compactMap { $1.failure(of: $0) }
    }
    return failures
  }
}
