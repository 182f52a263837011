import Base
import ImagePipeline
import Messages
import SiteMessages

extension TombstoneLedger {
  /// Adds tombstones for the DICOM files that the draft removes, and lifts those of the files that
  /// it restores or stores. Call it when all other changes are drafted.
  ///
  /// - Parameters:
  ///   - departure: why files go unless a later copy takes their place.
  ///   - targets: the subjects that a person has named for a removal.
  ///   - arriving: the files of a new object, and their place.
  ///   - node: the token of the DICOM node that has sent these files, if one has.
  package func record(
    _ departure: Departure = .removed, of targets: [Subject] = [],
    arriving: (files: [PreparedFile], place: Lineage)? = nil, from node: [UInt8] = []
  ) async throws {
    let (gone, back) = toggledCopies()
    let new = (arriving?.files ?? []).compactMap { file in
      file.instanceToken.map { (instance: $0.bytes, id: file.id.bytes) }
    }
    let filled = Set(
      back.map(\.object.lineage) + (arriving.map { new.isEmpty ? [] : [$0.place] } ?? []))
    let emptied = Set(gone.map(\.object.lineage))
    try await load(
      (gone + back).map(\.file.instanceToken) + new.map(\.instance),
      in: filled.union(emptied).flatMap(\.removable))
    let now = Runtime.clock.wallTime()
    for subject in filled.flatMap(\.removable) { setRemoval(of: subject, at: nil) }
    for file in new { update(file.instance) { $0.fileID == file.id ? nil : $0 } }
    for copy in back { lift(copy, at: now) }
    let successors = Dictionary(new.map { ($0.instance, $0.id) }) { $1 }
    var compared: [FileCopy] = []
    for copy in gone {
      let instance = copy.file.instanceToken
      let rival = draft.rival(of: copy)
      let successor = successors[instance] ?? rival?.file.fileID
      // A lost file was stored again.
      if successor == copy.file.fileID { continue }
      update(instance) { $0.fileID == copy.file.fileID ? nil : $0 }
      // The only copy of an instance needs no digest, so a removal reads no shadows.
      if successor != nil || !written(of: instance).isEmpty { compared.append(copy) }
      let isReplaced = successor != nil && rival.map { $0.storedAt > copy.storedAt } != false
      add(
        InstanceTombstone(
          instanceToken: instance, fileID: copy.file.fileID,
          departure: isReplaced ? .replaced : departure, atMilliseconds: now.milliseconds,
          replacedBy: isReplaced ? node : []),
        to: copy.object.lineage.series)
    }
    await addVersions(of: compared.map(\.file.instanceToken), from: compared)
    let named = Set(targets)
    for lineage in emptied where lineage.subjects.contains(where: named.contains) {
      setRemoval(of: .series(lineage.series), at: now)
      if lineage.subjects.dropLast().contains(where: named.contains) {
        setRemoval(of: .study(lineage.study), at: now)
      }
    }
    save()
  }

  /// Makes the commit fail if files of this series, or its whole study, are removed meanwhile.
  package func depend(on place: Lineage) {
    for subject in place.removable { draft.depend(on: Self.firstRow(of: subject)) }
  }

  /// Deletes the tombstone of a copy that returns. The corrections since its departure are taken
  /// back with it, so a person may upload them again.
  private func lift(_ copy: FileCopy, at now: Timestamp) {
    let instance = copy.file.instanceToken
    let left = written(of: instance).first { $0.fileID == copy.file.fileID }?.atMilliseconds
    update(instance) { tombstone in
      if tombstone.fileID == copy.file.fileID { return nil }
      var result = tombstone
      if tombstone.departure == .replaced, tombstone.atMilliseconds > left ?? .max {
        result.departure = .removed
        result.replacedBy = []
        result.atMilliseconds = now.milliseconds
      }
      return result
    }
  }

  /// Returns the DICOM files that the draft removes, and those that it restores.
  private func toggledCopies() -> (gone: [FileCopy], back: [FileCopy]) {
    var gone: [FileCopy] = []
    var back: [FileCopy] = []
    for row in draft.changes where row.name.kind == .object {
      guard let object = draft.found.object(of: row.name) else { continue }
      let after = Set(row.facts.removed)
      let toggled = after.symmetricDifference(draft.before(row.name).facts.removed)
      for copy in draft.found.files(of: object)
      where toggled.contains(copy.file.number) && !copy.file.instanceToken.isEmpty {
        if after.contains(copy.file.number) { gone.append(copy) } else { back.append(copy) }
      }
    }
    return (gone, back)
  }
}

extension FileCopy {
  /// When the file was first stored, by the masters' clock.
  package var storedAt: Timestamp {
    let delay = object.record.fileDelays.dropFirst(Int(file.number)).first ?? 0
    return Timestamp(milliseconds: object.record.storedAtMilliseconds) + .milliseconds(delay)
  }

  /// The token of the file's instance, or its id if it has none.
  var instanceName: [UInt8] { file.instanceToken.isEmpty ? file.fileID : file.instanceToken }
}
