import Base
import ImagePipeline
import Messages
import SiteMessages

/// The tombstones that follow from removed copies which masters still keep. They stand in for the
/// rows that format 1 lacks, and that files without an instance UID never get.
package struct KeptRemovals {
  /// The tombstones by instance token, or by the id of a file without one.
  package var tombstones: [[UInt8]: [(tombstone: InstanceTombstone, series: SeriesID)]] = [:]
  /// The series and studies that were removed as a whole.
  package var wholes: [Subject: Timestamp] = [:]
}

extension TombstoneLedger {
  /// Looks up the removed copies of instances or files, and fills ``kept`` for those without a
  /// tombstone. Also examines those of the series and studies that have only removed files.
  ///
  /// - Returns: the removed copies of `names`.
  @discardableResult
  package func findKeptCopies(of names: [[UInt8]], in subjects: [Subject] = []) async throws
    -> [FileCopy]
  {
    let samples = subjects.filter {
      draft.found.counts($0.bytes).files == 0 && removal(of: $0) == nil
    }
    .compactMap { draft.found.objects(of: $0).first }.flatMap(draft.found.files)
    .map(\.file.instanceToken).filter { !$0.isEmpty }
    if names.isEmpty, samples.isEmpty { return [] }
    // Another draft, because the callers rely on what their own lookups have returned.
    let other = TombstoneLedger(try Draft(at: draft.owner, draft.context))
    let uncovered = try await other.copiesWithoutTombstone(of: names + samples)
    for copy in uncovered where copy.file.instanceToken.isEmpty { adopt(copy, as: .removed) }
    let places = Set(uncovered.filter { !$0.file.instanceToken.isEmpty }.map(\.object.lineage))
    if !places.isEmpty { try await adoptRemovals(in: places, from: other) }
    return names.flatMap(other.draft.found.copies).filter { !other.draft.wasVisible($0) }
  }

  private func copiesWithoutTombstone(of names: [[UInt8]]) async throws -> [FileCopy] {
    try await draft.load(names, .objects, typed: names)
    try await load(names)
    return Set(names).flatMap { name in
      let copies = draft.found.copies(name)
      let known =
        written(of: name).map(\.fileID) + copies.filter(draft.wasVisible).map(\.file.fileID)
      return copies.filter { !known.contains($0.file.fileID) }
    }
  }

  /// Reads from the history why the files of these series were removed.
  private func adoptRemovals(in places: Set<Lineage>, from other: TombstoneLedger) async throws {
    let side = other.draft
    let subjects = Set(places.flatMap(\.removable))
    try await side.load(subjects.map(\.bytes), .samples)
    let scopes = Set(
      places.map { place -> Subject in
        side.found.counts(place.study.bytes).files == 0
          ? .study(place.study) : .series(place.series)
      })
    let histories = try await RowHistory.read(ChangeSelection(), of: Array(scopes), into: side)
      .histories
    let steps = Dictionary(histories.map { ($0.present.name, $0.steps) }) { $1 }
    let objects = steps.keys.compactMap(side.found.object(of:))
    let removed = objects.flatMap(side.found.files).filter { !side.wasVisible($0) }
    try await side.load(objects.map(\.lineage.series.bytes), .samples)
    var byCommand: [CommandID?: [FileCopy]] = [:]
    for copy in try await other.copiesWithoutTombstone(of: removed.map(\.instanceName)) {
      // The last version of the row in which the file was visible comes before its removal.
      let step = steps[copy.object.row]?.last {
        $0.before.map { !$0.facts.removed.contains(copy.file.number) } == true
      }
      let action = step?.after.content.action
      let hasSuccessor = side.found.copies(copy.instanceName).contains {
        $0.storedAt.milliseconds == copy.file.removedAtMilliseconds && $0.object !== copy.object
      }
      adopt(copy, as: hasSuccessor ? .replaced : action == .store ? .rejected : .removed)
      if action == .remove { byCommand[step?.after.command, default: []].append(copy) }
    }
    // The history does not say what a person has named. One file may have been named by itself.
    for copies in byCommand.values {
      let below = copies.flatMap { copy in copy.object.lineage.removable.map { ($0, copy) } }
      for (subject, files) in Dictionary(grouping: below, by: \.0)
      where files.count > 1 && side.found.counts(subject.bytes).files == 0 {
        let time = Timestamp(milliseconds: files[0].1.file.removedAtMilliseconds)
        kept.wholes[subject] = max(time, kept.wholes[subject] ?? .earliest)
      }
    }
  }

  private func adopt(_ copy: FileCopy, as departure: Departure) {
    let tombstone = InstanceTombstone(
      instanceToken: copy.file.instanceToken, fileID: copy.file.fileID, departure: departure,
      atMilliseconds: copy.file.removedAtMilliseconds)
    var known = kept.tombstones[copy.instanceName, default: []]
    // A file that was stored and removed twice has two copies.
    if let twin = known.firstIndex(where: { $0.tombstone.fileID == tombstone.fileID }) {
      if known[twin].tombstone.atMilliseconds > tombstone.atMilliseconds { return }
      known.remove(at: twin)
    }
    kept.tombstones[copy.instanceName] = known + [(tombstone, copy.object.lineage.series)]
  }
}
