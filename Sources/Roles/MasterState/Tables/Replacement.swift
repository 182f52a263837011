import Base
import Keys
import Messages
import RPC
import SQLite

/// An object that takes the place of others (docs/design/archive.md, section 8).
///
/// The initializer only reads. It refuses the object unless files, removals, series and collection
/// stay as they are.
struct Replacement: StateTable, CheckedUpload {
  let database: Database
  private let record: ObjectRecord
  private let id: ObjectID
  /// The versions of the new object's row. Invariant: not empty, the oldest first.
  private let versions: [SealedRow]
  private var old: [ObjectEntry] = []
  /// The former place of each file of the new object, in the order of its record. Invariant: there
  /// is one for each file.
  private var origins: [Origin] = []

  private struct Origin {
    let entry: ObjectEntry
    let file: ObjectFile
    let storedAt: Timestamp
  }

  private static let changed = RPCError(.rowChanged, "the replaced objects have changed")
  /// The room for the attributes that a file gains with a new pseudonymised form.
  private static let renewedHeaderBytes: UInt64 = 32 << 10

  var series: SeriesID? { old[0].series }
  private var rows: RowTable { rowTable(of: record.site) }
  private var present: SealedRow { versions[versions.count - 1] }
  private var storedAt: Timestamp { origins.map(\.storedAt).min() ?? .earliest }

  /// Checks an upload that replaces objects, and throws the refusal if it does not apply.
  ///
  /// - Parameter upload: has passed ``RecordRules``.
  init(_ upload: CommitUpload, at time: Timestamp, in database: Database) throws {
    self.database = database
    record = upload.record ?? ObjectRecord()
    versions = upload.commit?.rows ?? []
    id = try RecordRules.objectID(record.objectID)
    guard try objectTable.entry(id) == nil else { throw Self.changed }
    for replaced in upload.replaces {
      guard let entry = try objectTable.entry(named: replaced.id),
        let row = try rows.present(RowName(.object, replaced.id)), row.version == replaced.version
      else { throw Self.changed }
      try require(
        versions.allSatisfy { SeriesID($0.stated.parent) == entry.series }
          && row.stated.collection == present.stated.collection && entry.tokens == record.tokens,
        "keep series, collection and tokens")
      try require(
        !database.hasRow("rejections WHERE object = ?", [.integer(entry.number)]),
        "replace no rejection note")
      old.append(entry)
    }
    try require(upload.replaces.contains { $0.version >= present.version }, "add no version")
    let records = try old.map(objectTable.record)
    try matchFiles(records)
    try checkNeed(records, at: time)
    try keyTable.requireOpen(
      record.pictures.indexKeys.union(versions.flatMap { $0.keys(at: record.site) }))
  }

  private func require(_ holds: Bool, _ rule: String) throws {
    if !holds { throw RPCError(.invalidArgument, "an object that is written anew must \(rule)") }
  }

  private mutating func matchFiles(_ records: [ObjectRecord]) throws {
    guard old.reduce(0, { $0 + $1.keptFiles }) == record.files.count else { throw Self.changed }
    var kept: [[UInt8]: Origin] = [:]
    for (entry, stored) in zip(old, records) {
      for file in try fileTable.files(of: entry) where file.isKept {
        let delay = stored.fileDelays.dropFirst(Int(file.number)).first ?? 0
        kept[file.fileID] = Origin(
          entry: entry, file: file,
          storedAt: entry.storedAt + Duration.milliseconds(delay))
      }
    }
    for file in record.files {
      guard let origin = kept.removeValue(forKey: file.fileID), origin.file.salt == file.salt,
        origin.file.instanceToken == file.instanceToken
      else { throw Self.changed }
      origins.append(origin)
    }
    let removed = zip(record.files, origins).filter { !$1.file.isVisible }.map(\.0.number)
    try require(removed == present.stated.removed, "keep the removals")
  }

  private func checkNeed(_ records: [ObjectRecord], at time: Timestamp) throws {
    // No quota counts the upload. Another version of zstd may need a few more bytes.
    let bytes = records.reduce(0) { $0 + $1.sealedBytes }
    // The mark lets this happen once, so a stolen owner cannot replace a renewed archive.
    if old.count == 1, !old[0].id.hasFormMark, id.hasFormMark,
      try database.level() >= ClusterLevel.ofTypedRows
    {
      let room = 2 * bytes + UInt64(record.fileCount) * Self.renewedHeaderBytes
      return try require(record.sealedBytes <= room, "at most double")
    }
    try require(record.sealedBytes <= bytes + bytes / 8, "not grow")
    if old.count == 1 {
      return try require(record.fileCount < records[0].fileCount, "free some space")
    }
    try require(
      storedAt >= RewriteCandidates.oldestMerged(at: time) && versions.count == 1
        && present.stated.removed.isEmpty, "merge only recent objects without removed files")
    let labels = try record.files.compactMap {
      try rows.present(RowName(.labels, $0.fileID))?.answerBytes
    }
    try require(labels.reduce(0, +) <= RowLimits.fileLabelBytes, "fit a message with its labels")
  }

  func date(_ record: inout ObjectRecord) {
    let first = storedAt.milliseconds
    record.storedAtMilliseconds = first
    record.fileDelays = origins.map { UInt32(clamping: $0.storedAt.milliseconds - first) }
  }

  func apply() throws -> Applied {
    assert(
      origins.count == record.files.count,
      "\(origins.count) origins for \(record.files.count) files")
    for (file, origin) in zip(record.files, origins) where !origin.file.isVisible {
      try database.query(
        """
        INSERT INTO removals
        SELECT o.number, ?4, removed_at, removed_after, 0, 0 FROM removals r, objects o
        WHERE object = ?1 AND r.number = ?2 AND object_id = ?3
        """,
        [
          .integer(origin.entry.number), .number(origin.file.number), .id(id),
          .number(file.number),
        ])
      if try replacedFiles.contains(origin.file.number, of: origin.entry.id) {
        try replacedFiles.add(file.number, of: id)
      }
    }
    for row in versions { try rows.write(row, at: storedAt) }
    if old.count == 1 { try copyTimesOfVersions() }
    for entry in old {
      try pictureTable.replace(pictureTable.pictures(of: entry), by: [], of: entry)
      // `ObjectTable.refresh` deletes an object without files.
      try fileTable.deleteFiles(of: entry)
    }
    return Applied(
      outcome: LogOutcome(commit: CommitReply()), changed: Set(old.map(\.id) + [id]))
  }

  /// Copies the times of the old row's versions to the new row, so that each version is found and
  /// expires like the one that it copies.
  private func copyTimesOfVersions() throws {
    try database.query(
      """
      UPDATE rows SET written_at = o.written_at, replaced_after = o.replaced_after,
        replaced_at = iif(rows.replaced_at > 0, max(1, o.replaced_at), 0)
      FROM (SELECT * FROM rows WHERE site = ?1 AND kind = ?2 AND id = ?3) o
      WHERE rows.site = ?1 AND rows.kind = ?2 AND rows.id = ?4 AND rows.version = o.version
      """,
      [
        .text(record.site), .number(RowKind.object.rawValue), .id(old[0].id), .id(id),
      ])
  }
}
