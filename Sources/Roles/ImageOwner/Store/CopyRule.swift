import Base
import ImagePipeline
import Messages
import RPC

/// Decides between an arriving file and the stored copy of its instance (docs/design/studies.md).
struct CopyRule {
  enum Verdict {
    /// The stored copy stays, and the upload has succeeded.
    case keep(FileCopy)
    case store(replacing: FileCopy?)
  }

  let draft: Draft

  /// Decides whether to store the file or to keep the stored copy. Throws if the file is refused or
  /// dropped.
  func verdict(on file: PreparedFile) throws -> Verdict {
    if let same = draft.found.copies(file.id.bytes).first(where: draft.isVisible) {
      return draft.lost.contains(file.id) ? .store(replacing: same) : .keep(same)
    }
    let instance = file.instanceToken?.bytes ?? []
    let match = draft.found.match(instance)
    if match.erased || draft.found.match(file.id.bytes).erased {
      throw RPCError(.instanceErased, "officers have erased this file")
    }
    if match.rejected { throw RPCError(.instanceRejected, "a rejection note names this instance") }
    let copies = draft.found.copies(instance)
    guard let stored = copies.first(where: draft.isVisible) else {
      // A removed copy counts too. Otherwise a rejection note would make room for forged pixels.
      if draft.context.hasRemovalBudget,
        !copies.contains(where: { $0.file.fileID == file.id.bytes })
      {
        for removed in copies where try !supersedes(file, removed, isRemoved: true) {
          throw RPCError(
            .lossyCorrection, "a better copy of this instance is removed; restore that")
        }
      }
      return .store(replacing: nil)
    }
    return try supersedes(file, stored, isRemoved: false)
      ? .store(replacing: stored) : .keep(stored)
  }

  /// Whether a new copy of an instance takes the place of the stored one.
  private func supersedes(_ file: PreparedFile, _ stored: FileCopy, isRemoved: Bool) throws -> Bool
  {
    // Refuse if the stored copy cannot be read. Otherwise any copy could replace the original while
    // its slaves are unreachable.
    guard stored.file.sealed != nil || isRemoved else {
      throw RPCError(
        .notEnoughShadows,
        "the file \(stored.file.fileID.hex) has the same instance UID, and cannot be read now;"
          + " try again, or remove it if it is lost")
    }
    // A copy that cannot be opened is of no use, and its removal can be undone.
    guard let old = stored.opened?.identity, let before = old.metadata else { return true }
    guard before.dicom?.instanceUid == file.metadata.dicom?.instanceUid else {
      throw RPCError(.internalError, "the master has listed another instance")
    }
    let new = file.identity
    let isCorrected = new.subjectDigest != old.subjectDigest
    if new.contentDigest == old.contentDigest { return isCorrected || isRemoved }
    let isShorter = file.metadata.fileBytes < before.fileBytes
    let isLesser = (new.lossy && !old.lossy) || (new.isDamaged && (!old.isDamaged || isShorter))
    let isWorse = isLesser || (!file.metadata.noCase.isEmpty && before.noCase.isEmpty)
    let name = "the \(isRemoved ? "removed " : "")file \(stored.file.fileID.hex)"
    let advice = isRemoved ? "store it with 'sfmedir upload'" : "remove that file first"
    if let difference = new.conflict(with: old, isLesser: isLesser) {
      throw RPCError(
        .instanceConflict,
        "\(name) has the same instance UID, but \(difference); correct the UID, or \(advice)")
    }
    guard isWorse, isCorrected else { return !isWorse }
    // Either choice would lose something, so a person must decide.
    throw RPCError(
      .lossyCorrection,
      "this lossy or damaged copy changes the description of \(name); send a lossless copy, or"
        + " \(advice)")
  }
}

extension FileIdentity {
  fileprivate var isDamaged: Bool { metadata?.damage != "" }

  /// Returns why a copy with other content may be another instance. Returns nil for a better or a
  /// worse copy of the same picture, and for a new version of a document.
  fileprivate func conflict(with old: FileIdentity, isLesser: Bool) -> String? {
    let before = old.metadata?.dicom ?? DicomAttributes()
    let after = metadata?.dicom ?? DicomAttributes()
    func differs(_ value: KeyPath<DicomAttributes, String>) -> Bool {
      // A damaged copy may have lost the value.
      let values = [before[keyPath: value], after[keyPath: value]]
      return values[0] != values[1] && !((isDamaged || old.isDamaged) && values.contains(""))
    }
    if differs(\.studyUid) { return "other content in another study" }
    if differs(\.classUid) { return "another class" }
    if differs(\.seriesUid) { return "other content in another series" }
    if !lossy, !old.lossy, metadata?.width == 0, old.metadata?.width == 0 { return nil }
    // A lesser copy never replaces the stored one.
    if differs(\.patientID), !isLesser { return "other pixels and another patient" }
    if isDamaged || old.isDamaged { return nil }
    let shapes = [self, old].map { identity in
      identity.metadata.map {
        [$0.width, $0.height, $0.frames, $0.dicom?.instanceNumber]
      }
    }
    let isInPlace = metadata?.filePlace.position == old.metadata?.filePlace.position
    return shapes[0] == shapes[1] && isInPlace && lossy != old.lossy ? nil : "other pixels"
  }
}
