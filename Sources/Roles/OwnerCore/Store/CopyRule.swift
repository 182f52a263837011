import Base
import DicomWeb
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Decides about arriving files of one series. It reads what `VersionRule` and the tombstones need
/// to know (docs/operate/corrections.md).
struct CopyRule {
  enum Verdict {
    /// The stored copy stays, and the upload has succeeded.
    case keep(FileCopy)
    case store(replacing: FileCopy?)
  }

  /// How a file compares with the last removed copy of its instance.
  private enum Comparison {
    /// There is no such copy, or the file could replace it.
    case acceptable
    /// The removed copy has all that the file has.
    case lesser
    case refused(RPCError)
    case unreadable(FileCopy)
  }

  private let draft: Draft
  private let ledger: TombstoneLedger
  private let sender: Sender
  /// The series and the study that the files name.
  private let place: Lineage
  /// The metadata of any one of the files.
  private let metadata: FileMetadata

  /// Reads the stored copies and the tombstones of the files, which the draft has looked up.
  init(for files: [PreparedFile], from sender: Sender, in draft: Draft) async throws {
    self.draft = draft
    self.sender = sender
    ledger = TombstoneLedger(draft)
    let metadata = files[0].labelledMetadata
    self.metadata = metadata
    place = draft.naming.lineage(of: metadata)
    let unstored = files.filter {
      !draft.found.copies($0.id.bytes).contains(where: draft.isVisible)
    }
    let instances = unstored.compactMap(\.instanceToken?.bytes)
    let subjects = instances.isEmpty ? [] : place.removable
    try await ledger.load(instances, in: subjects)
    try await draft.loadImported { former in
      TombstoneLedger.names(
        of: unstored.flatMap { [$0.id(by: former).bytes, $0.instance(by: former)] },
        in: former.lineage(of: metadata).removable)
    }
    let known = unstored.map(\.instanceName).filter { !draft.found.copies($0).isEmpty }
    let removed = try await ledger.findKeptCopies(of: known, in: subjects)
    let compared = instances.compactMap(comparedCopy)
    try await ledger.files.open(compared)
    for copy in compared where copy.opened != nil && !ledger.files.has(copy) {
      // The listing leaves out a file that was removed or restored since the lookup.
      let again = try Draft(at: draft.owner, draft.context)
      try await again.load([copy.object.id.bytes], .samples)
      guard again.before(copy.object.row).version == draft.before(copy.object.row).version else {
        throw RPCError(.rowChanged, "the copies of an instance have changed")
      }
      break
    }
    await ledger.addVersions(of: instances, from: removed)
  }

  /// Decides whether to store the file or to keep the stored copy. Throws if the file is refused or
  /// dropped.
  func verdict(on file: PreparedFile) async throws -> Verdict {
    if let same = draft.found.copies(file.id.bytes).first(where: draft.isVisible) {
      return draft.lost.contains(file.id) ? .store(replacing: same) : .keep(same)
    }
    let instance = file.instanceToken?.bytes ?? []
    let match = draft.found.match(instance)
    if match.erased || draft.found.match(file.id.bytes).erased || wasErasedFormerly(file) {
      throw RPCError(.instanceErased, "officers have erased this file")
    }
    if match.rejected { throw RPCError(.instanceRejected, "a rejection note names this instance") }
    if let stored = draft.found.copies(instance).first(where: draft.isVisible) {
      do { return try await verdict(on: file, beside: stored) } catch {
        if draft.context.isFromGateway, RPCError(answering: error).reason == .instanceReplaced {
          try await draft.doubtPerson(of: stored, becauseOf: file)
        }
        throw error
      }
    }
    // Another picture is not what a person has removed, so its sender must keep it.
    let comparison = try await compareWithRemovedCopy(file)
    if case .refused(let refusal) = comparison, refusal.reason == .instanceConflict {
      throw refusal
    }
    do { try await checkRemovals(of: file) } catch {
      guard RPCError(answering: error).reason == .instanceRemoved else { throw error }
      // The stored copy may have been removed to make room for this one.
      if case .unreadable(let copy) = comparison {
        throw RPCError(
          .invalidArgument,
          "the removed file \(copy.file.fileID.hex) has the same instance UID, and cannot be read"
            + " now; try again, or \(Self.uploadAdvice)")
      }
      guard case .refused = comparison else { throw error }
    }
    switch comparison {
    case .acceptable, .unreadable: return .store(replacing: nil)
    case .refused(let refusal): throw refusal
    case .lesser:
      throw RPCError(.lossyCorrection, "a better copy of this instance is removed; restore that")
    }
  }

  /// Throws if a removal or a correction keeps out a file whose instance has no visible copy.
  private func checkRemovals(of file: PreparedFile) async throws {
    let isKnown = tombstones(of: file).contains { $0.all.contains { $0.version != nil } }
    try checkTombstones(of: file, as: isKnown ? try await read(file) : nil, present: nil)
    for (at, subject) in place.removable.enumerated().reversed() where file.instanceToken != nil {
      guard
        let time = ledger.removal(of: subject)
          ?? draft.importedRemoval(of: { $0.lineage(of: metadata).removable[at] }),
        sender.isBound(byRemovalAt: time, now: Runtime.clock.wallTime())
      else { continue }
      throw removal(of: "its \(subject.level == .study ? "study" : "series") \(subject.bytes.hex)")
    }
  }

  /// Whether a former cluster has erased the file, or its instance while no copy of that is here.
  private func wasErasedFormerly(_ file: PreparedFile) -> Bool {
    draft.formerNamings.contains { former in
      let admission = draft.importedAdmission { $0.lineage(of: metadata).study }
      let isStored = draft.found.copies(file.instanceName).contains(where: draft.isVisible)
      return [file.id(by: former).bytes, isStored ? [] : file.instance(by: former)].contains {
        draft.importedErasure(of: $0).erasure > admission
      }
    }
  }

  /// Compares a file of a gateway or of the web with the last removed copy of its instance.
  /// Otherwise a rejection note would make room for forged pixels.
  private func compareWithRemovedCopy(_ file: PreparedFile) async throws -> Comparison {
    guard let removed = comparedCopy(of: file.instanceToken?.bytes ?? []),
      removed.file.fileID != file.id.bytes
    else { return .acceptable }
    guard ledger.files.has(removed) else { return .unreadable(removed) }
    let new = try await read(file)
    let old = try await ledger.files.read(removed, withTrailer: new.hasTrailer)
    do {
      return try await relation(of: file, new, to: removed, old) == .lesser ? .lesser : .acceptable
    } catch let refusal as RPCError where refusal.code == .invalidArgument {
      return .refused(refusal)
    }
  }

  /// Drafts the tombstones for storing these files. The commit then fails if a removal comes first.
  func admit(_ files: [PreparedFile]) async throws {
    try await ledger.record(arriving: (files, place), from: sender.node)
    if files.contains(where: { $0.instanceToken != nil }) {
      ledger.depend(on: place)
    } else if draft.before(.series(place.series)).version == 0 {
      // There will be no tombstone, but the row of a series stays as long as its removed copies.
      draft.assumeAbsent([.series(place.series)])
    }
  }

  private func verdict(on file: PreparedFile, beside stored: FileCopy) async throws -> Verdict {
    let name = "the file \(stored.file.fileID.hex)"
    // Refuse if the stored copy cannot be read. Otherwise any copy could replace the original while
    // its slaves are unreachable.
    guard stored.file.sealed != nil else {
      throw RPCError(
        .notEnoughShadows,
        "\(name) has the same instance UID, and cannot be read now; try again, or if it is"
          + " lost, \(replacingAdvice)")
    }
    let new = try await read(file)
    // A copy that cannot be opened is of no use, and its removal can be undone.
    guard stored.opened?.identity?.metadata != nil else {
      try checkTombstones(of: file, as: new, present: { _ in VersionDigest() })
      return .store(replacing: stored)
    }
    let old = try await ledger.files.read(stored, withTrailer: new.hasTrailer)
    let present = old.version(key:)
    let found: VersionRule.Relation
    do { found = try await relation(of: file, new, to: stored, old) } catch {
      // A replaced version is dropped also in an encoding that would be refused.
      if RPCError(answering: error).reason == .lossyCorrection {
        try checkTombstones(of: file, as: new, present: present)
      }
      throw error
    }
    if found == .same || found == .lesser { return .keep(stored) }
    let own = sender.sending(file.id, after: ledger.tombstones(of: file.instanceName))
    try checkTombstones(of: file, as: new, present: present, from: own)
    guard found == .newer || own.bringsBack && !file.identity.lossy else {
      throw RPCError(.instanceReplaced, "its attributes show that \(name) is a newer version")
    }
    return .store(replacing: stored)
  }

  /// Returns the stored copy with which a new file of this instance is compared, if there is one.
  private func comparedCopy(of instance: [UInt8]) -> FileCopy? {
    let copies = draft.found.copies(instance)
    return copies.first(where: draft.isVisible)
      ?? (draft.context.hasRemovalBudget ? copies.last : nil)
  }

  private func read(_ file: PreparedFile) async throws -> VersionRule.Copy {
    VersionRule.Copy(
      file.identity, InstanceContent(try await file.original().attributes().explicit))
  }

  /// Returns the tombstones of the file's instance in this cluster and in each former one.
  private func tombstones(of file: PreparedFile) -> [(naming: SiteNaming, all: [InstanceTombstone])]
  {
    let own = ledger.tombstones(of: file.instanceName)
    return [(naming: draft.naming, all: own)]
      + draft.formerNamings.map {
        (naming: $0, all: draft.importedTombstones(of: file.instance(by: $0), hasOwn: !own.isEmpty))
      }
  }

  /// Throws if a tombstone keeps the file out.
  ///
  /// - Parameters:
  ///   - present: returns the version of the visible copy under a key.
  ///   - own: the sender of this file, if it differs from that of the upload.
  private func checkTombstones(
    of file: PreparedFile, as copy: VersionRule.Copy?, present: (([UInt8]) -> VersionDigest)?,
    from own: Sender? = nil
  ) throws {
    for (index, found) in tombstones(of: file).enumerated() where !found.all.isEmpty {
      let key = found.naming.versionKey
      guard
        let tombstone = (own ?? sender).obstacle(
          among: found.all, to: file.id(by: found.naming), of: copy?.version(key: key),
          present: present?(key), now: Runtime.clock.wallTime())
      else { continue }
      let name = "the file \(tombstone.fileID.hex)" + (index == 0 ? "" : " of a former cluster")
      guard tombstone.departure == .replaced else { throw removal(of: name) }
      throw RPCError(.instanceReplaced, "a correction has replaced this version, \(name)")
    }
  }

  private func removal(of name: String) -> RPCError {
    let time = draft.context.isFromGateway ? "" : " after this upload had begun"
    return RPCError(.instanceRemoved, "a person has removed \(name)\(time)")
  }

  /// Relates a file to a stored copy of its instance. Throws if the file must be refused.
  private func relation(
    of file: PreparedFile, _ new: VersionRule.Copy, to stored: FileCopy, _ old: VersionRule.Copy
  ) async throws -> VersionRule.Relation {
    guard old.identity.metadata?.dicom?.instanceUid == file.metadata.dicom?.instanceUid else {
      throw RPCError(.internalError, "the master has listed another instance")
    }
    var pictures: VersionRule.Pictures?
    if VersionRule.needsPictures(new.identity, old.identity) {
      let shape = file.metadata
      pictures = try await file.original().pictures(
        comparedWith: ledger.files.content(of: stored), frames: shape.frames,
        side: max(shape.width, shape.height), isRescaled: new.content.isRescaled(from: old.content),
        by: draft.owner.readers, for: draft.context.caller)
    }
    do throws(VersionRule.Refusal) {
      return try VersionRule.relation(of: new, to: old, pictures: pictures)
    } catch {
      throw refusal(error, by: stored.file.fileID, isRemoved: !draft.isVisible(stored))
    }
  }

  private static let uploadAdvice = "store this copy with 'sfmedir upload'"

  /// How a person puts a file in the place of the stored one. A retry by a gateway or the web would
  /// be compared with the removed file.
  private var replacingAdvice: String {
    "remove that file " + (draft.context.hasRemovalBudget ? "and \(Self.uploadAdvice)" : "first")
  }

  private func refusal(_ cause: VersionRule.Refusal, by file: [UInt8], isRemoved: Bool) -> RPCError
  {
    let name = "the \(isRemoved ? "removed " : "")file \(file.hex)"
    let advice = isRemoved ? Self.uploadAdvice : replacingAdvice
    return switch cause {
    case .conflict(let difference):
      RPCError(
        .instanceConflict,
        "\(name) has the same instance UID, but \(difference); correct the UID, or \(advice)")
    case .lossyCorrection:
      RPCError(
        .lossyCorrection,
        "this copy and \(name) differ, and the newer one is lossy or damaged; send a corrected"
          + " lossless copy, or \(advice)")
    case .divergence:
      RPCError(
        .lossyCorrection,
        "this copy adds attributes to \(name), but lacks private ones of it; send a complete copy,"
          + " or \(advice)")
    }
  }
}

extension PreparedFile {
  /// The token of the file's instance, or its id if it has none.
  fileprivate var instanceName: [UInt8] { instanceToken?.bytes ?? id.bytes }

  fileprivate func id(by naming: SiteNaming) -> FileID {
    naming.fileID(fileDigest: metadata.fileDigest)
  }

  /// Returns the token of the file's instance, which is empty if it has none.
  fileprivate func instance(by naming: SiteNaming) -> [UInt8] {
    naming.token(.instance, metadata.dicom?.instanceUid ?? "")
  }
}
