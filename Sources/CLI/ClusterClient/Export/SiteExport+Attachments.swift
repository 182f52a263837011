import Base
import Cases
import Messages
import SiteMessages
import Terminal

/// Reads attachments.csv, and finds the studies that must not leave before their protections.
extension SiteExport {
  /// A removed or replaced file that a hold or a data set keeps.
  package struct RemovedFile {
    package let item: UploadItem
    package let digest: [UInt8]
    package let instanceUID: String
  }

  mutating func readAttachments() throws {
    guard Runtime.disk.exists("\(folder)/\(AttachmentTable.fileName)") else { return }
    try read(AttachmentTable.fileName, AttachmentTable.columns) { export, row in
      let item = try AttachmentTable.item(in: row)
      export.attachments.append(item)
      if case .removedFile(let copy)? = item.value { try export.add(copy, in: row) }
    }
  }

  private mutating func add(_ copy: CarriedCopy, in row: Row) throws {
    let digest = try row.hex("sha256", bytes: 32)
    studyKeys[digest] = copy.studyUid.isEmpty ? digest.hex : copy.studyUid
    do {
      var file = try item(at: copy.path, namedIn: row.origin)
      file.name = copy.fileName
      file.expectedDigest = digest
      file.labels = copy.labels
      // A replaced copy must not give its study back to a former patient.
      file.namesFormerPatient = true
      file.awaitsProtections = true
      removed.append(RemovedFile(item: file, digest: digest, instanceUID: copy.instanceUid))
    } catch let error as DiskError {
      missing.append(CommandFailure(error, during: row.origin))
    }
  }

  /// Notes the study of a row of the manifest, also if its file is missing.
  mutating func noteStudy(of row: Row) {
    guard !attachments.isEmpty || !withheldDigests.isEmpty,
      let digest = [UInt8](hex: row["sha256"])
    else { return }
    studyKeys[digest] = [row["study_uid"], row["patient"], row["case"]].first { !$0.isEmpty }
  }

  /// Marks the files of protected studies, and sets the labels of removed files apart.
  mutating func planProtections() {
    let named = attachments.filter(\.isProtection).flatMap(\.subjects) + withheldDigests
    let keys = studyKeys
    let protected = Set(named.compactMap { keys[$0] })
    func marked(_ files: [UploadItem]) -> [UploadItem] {
      files.map { file in
        var result = file
        let key = keys[file.expectedDigest ?? []]
        result.awaitsProtections = key.map(protected.contains) ?? false
        return result
      }
    }
    items = marked(items)
    uncorrected = marked(uncorrected)
    notes = marked(notes)
    let gone = Set(removed.map { CaseName.digest($0.digest) })
    labelsOfRemovedFiles = labels.filter { gone.contains($0.target) }
    labels.removeAll { gone.contains($0.target) }
  }
}
