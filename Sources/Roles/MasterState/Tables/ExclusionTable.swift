import Base
import Messages
import RPC
import SQLite

/// The table of the files and DICOM instances that must not be stored again, or used for training.
package struct ExclusionTable: StateTable {
  package let database: Database

  func reject(_ instances: [[UInt8]], by note: ObjectEntry) throws {
    for token in instances {
      try database.query(
        "INSERT OR IGNORE INTO rejections VALUES (?, ?, ?)",
        [.text(note.site), .blob(token), .integer(note.number)])
    }
  }

  /// Returns whether the study with the id `study` has a rejection note, a DICOM file that
  /// withdraws instances, for the instance with this token (the keyed hash of its SOP Instance
  /// UID). Removed notes do not count.
  package func isRejected(_ token: InstanceToken, in study: StudyID, at site: String) throws -> Bool
  {
    try database.hasRow(
      """
      rejections r CROSS JOIN objects o ON o.number = object
      WHERE r.site = ? AND instance = ? AND study = ? AND visible > 0
      """, [.text(site), .blob(token.bytes), .id(study)])
  }

  /// Bars a file that was just erased. From level 2 on, its id and its instance stay allowed if a
  /// visible copy remains, because that copy belongs to another patient. So does an instance whose
  /// corrected copy is removed, or is lost by a restore.
  func keepTombstones(of copy: FileTable.Copy, by scope: ErasureScope) throws {
    let site = scope.order.site
    let file = copy.file
    for name in [file.fileID, scope.isFormer(copy) ? [] : file.instanceToken] where !name.isEmpty {
      if scope.keepsNames {
        if try fileTable.has(name, at: site) { continue }
        try erasedNames(of: site).add([name], by: scope.order)
      }
      try database.query(
        "INSERT OR IGNORE INTO tombstones VALUES (?, ?, ?)",
        [.text(site), .blob(name), .integer(name == file.instanceToken ? 1 : 0)])
    }
    try noteChange(of: file.fileID, at: site)
  }

  /// Returns whether officers have erased something, and no copy of it is visible.
  ///
  /// - Parameters:
  ///   - name: An id of any level, or the token (keyed hash) of a SOP Instance UID.
  ///   - study: The study of `name`. If officers have admitted it, earlier erasures do not count.
  package func isErased(_ name: [UInt8], in study: StudyID? = nil, at site: String) throws -> Bool {
    let found = """
      (SELECT 1 FROM tombstones WHERE site = ?1 AND name = ?2
        UNION ALL SELECT 1 FROM erased_names WHERE site = ?1 AND name = ?2 AND NOT admits)
      """
    guard try database.hasRow(found, [.text(site), .blob(name)]) else { return false }
    let names = erasedNames(of: site)
    let own = try names.entry(name)
    // An admitted study of an erased patient begins a new patient.
    let wider = try Subject(name)?.level == .patient && !isInstance(name, at: site) ? nil : study
    let admission = try wider.map { try names.entry($0.bytes).admission } ?? 0
    return try max(own.admission, admission) <= own.erasure && !fileTable.has(name, at: site)
  }

  private func isInstance(_ name: [UInt8], at site: String) throws -> Bool {
    try database.hasRow("tombstones WHERE site = ? AND name = ?", [.text(site), .blob(name)])
  }

  /// Throws `InstanceErased` if officers have erased one of the record's files.
  ///
  /// - Parameter commit: The rows that come with the record.
  func refuseErasedFiles(of record: ObjectRecord, with commit: RowCommit) throws {
    let series = commit.rows.first { $0.kind == .object && $0.id == record.objectID }?.stated.parent
    let facts =
      try commit.rows.first { $0.kind == .series && $0.id == series }?.stated
      ?? rowTable(of: record.site).facts(.series, series ?? [])
    for file in record.files
    where try isErased(file.fileID, in: StudyID(facts.parent), at: record.site) {
      throw RPCError(.instanceErased, "officers have erased this file")
    }
  }

  /// Returns whether a file or a patient's data must not be used for training, because officers
  /// have erased the file or the patient's consent is withheld.
  ///
  /// - Parameter name: A file id, or a token (keyed hash) of a SOP Instance UID or of a Patient ID.
  package func isExcluded(_ name: [UInt8], at site: String) throws -> Bool {
    try database.hasRow("tombstones WHERE site = ? AND name = ?", [.text(site), .blob(name)])
      || rowTable(of: site).facts(.consent, name).withheld
      || fileTable.copies(named: name, at: site).contains {
        try objectTable.entry($0.objectID)?.isWithheld == true
      }
  }

  /// Writes the objections and holds that a restore has missed, unless the state has later
  /// versions.
  func keep(objections: CommitRows, at time: Timestamp) throws -> Applied {
    let rows = rowTable(of: objections.site)
    var changed: Set<ObjectID> = []
    for row in objections.commit?.rows ?? []
    where try row.protects && row.version < 1 << 30 && row.version > rows.version(of: row.name) {
      try rows.write(row, at: time)
      changed.formUnion(try nameTable(of: objections.site).objects(below: row.id).map(\.objectID))
    }
    return Applied(outcome: LogOutcome(), changed: changed)
  }

  /// Returns a hash that changes whenever the site's set of files that are excluded from training
  /// may have changed (see ``isExcluded(_:at:)``).
  package func version(at site: String) throws -> [UInt8] {
    sha256(try database.consensus("exclusions of \(site)"))
  }

  /// Gives the site's exclusions a new version. The version is a hash, because a counter would
  /// repeat its values after masters are restored.
  func noteChange(of id: [UInt8], at site: String) throws {
    try database.setConsensus("exclusions of \(site)", sha256(version(at: site) + id))
  }
}
