import Base
import Messages
import SQLite

/// Finds the objects of one site by ids and by tokens. A token is a keyed hash of a Patient ID, an
/// accession number, or the UID of a series or an instance.
///
/// The SQL table has one row for each pair of an id or token and a series, so that a series of many
/// objects stays cheap.
package struct NameTable: StateTable {
  package let database: Database
  let site: String

  /// An object, or one file in it, that a lookup has found by an id or by a token (the keyed hash
  /// of a DICOM identifier).
  package struct Match: Sendable {
    package let objectID: ObjectID
    /// The number of the matched file in its object, or nil if all files of the object match.
    package var file: UInt32?
  }

  /// Returns the site's objects and files that belong to `name`. The name is the id of a patient,
  /// study, series, file or object, or a token: the keyed hash of a Patient ID, an accession
  /// number, or the UID of a series or an instance.
  ///
  /// - Parameter samples: If true, returns only one copy of a file, or one object of each study. A
  ///   copy that is not removed, or an object with such a file, is preferred.
  package func matches(of name: [UInt8], samples: Bool = false) throws -> [Match] {
    let copies = try fileTable.copies(named: name, at: site)
    if let best = copies.first(where: \.file.isVisible) ?? copies.last {
      return (samples ? [best] : copies).map { Match(objectID: $0.objectID, file: $0.file.number) }
    }
    if let entry = try objectTable.entry(named: name), entry.site == site {
      return [Match(objectID: entry.id)]
    }
    return try objects(below: name, samples: samples)
  }

  /// The objects of a patient, a study, a series, a consent or a token of their records.
  func objects(below name: [UInt8], samples: Bool = false) throws -> [Match] {
    let groups = try database.all(
      "SELECT series, study, files FROM names WHERE site = ? AND name = ?"
        + " ORDER BY files = 0, series",
      [.text(site), .blob(name)]
    ) { (series: $0.blob(0), study: $0.blob(1), hasFiles: $0.integer(2) > 0) }
    var studies: Set<[UInt8]> = []
    return try groups.filter { !samples || studies.insert($0.study).inserted }.flatMap { group in
      try database.objectIDs(
        """
        SELECT object_id FROM objects INDEXED BY objects_by_series
        WHERE site = ?1 AND series = ?2 AND visible >= ?4
          AND (?3 IN (series, study, patient) OR instr(consents, ?3) OR instr(tokens, ?3)) LIMIT ?5
        """,
        [
          .text(site), .blob(group.series), .blob(name),
          .integer(samples && group.hasFiles ? 1 : 0), .integer(samples ? 1 : -1),
        ]
      ).map { Match(objectID: $0) }
    }
  }

  /// Returns how many of the site's patients, studies, series and files belong to an id, or to a
  /// token (the keyed hash of a DICOM identifier, such as an accession number). Removed files do
  /// not count.
  package func counts(of name: [UInt8]) throws -> SubjectCounts {
    var files = try fileTable.has(name, at: site) ? 1 : 0
    if let entry = try objectTable.entry(named: name), entry.site == site {
      files = entry.visibleFiles
    }
    if files > 0 { return SubjectCounts(patients: 1, studies: 1, series: 1, files: UInt64(files)) }
    return try database.first(
      """
      SELECT count(DISTINCT patient), count(DISTINCT study), count(*), sum(files) FROM names
      WHERE site = ? AND name = ? AND files > 0
      """, [.text(site), .blob(name)]
    ) {
      SubjectCounts(
        patients: UInt64($0.integer(0)), studies: UInt64($0.integer(1)),
        series: UInt64($0.integer(2)), files: UInt64($0.integer(3)))
    } ?? SubjectCounts()
  }

  /// Returns the first patients of the objects under an id or a token, also of removed ones.
  package func patients(under name: [UInt8], limit: Int) throws -> [[UInt8]] {
    func first(_ count: Int) throws -> [[UInt8]] {
      try database.all(
        "SELECT DISTINCT patient FROM names WHERE site = ? AND name = ? LIMIT ?",
        [.text(site), .blob(name), .number(count)]
      ) { $0.blob(0) }
    }
    // The id of a patient has no other one, which saves the scan of all its series.
    let one = try first(1)
    return one.isEmpty || one == [name] ? one : try first(limit)
  }

  /// Returns the id of the site's next patient in the order of ids, or nil after the last one. Pass
  /// nil to get the first.
  package func patient(after id: PatientID?) throws -> PatientID? {
    try database.first(
      "SELECT name FROM names WHERE site = ? AND name > ? AND name = patient ORDER BY 1 LIMIT 1",
      [.text(site), .id(id)]
    ) { $0.blob(0) }.flatMap { PatientID($0) }
  }

  /// Returns the objects of a patient, series by series. For nil, returns the objects whose patient
  /// is unknown, because a damaged journal has lacked the row of their series or study.
  package func objects(of patient: PatientID?) throws -> [ObjectID] {
    if let patient { return try objects(below: patient.bytes).map(\.objectID) }
    return try database.objectIDs(
      "SELECT object_id FROM objects WHERE site = ? AND patient = x'' ORDER BY series, number",
      [.text(site)])
  }

  /// Returns up to 100 ids of patients, studies and series with this prefix. Ids are keyed hashes,
  /// so honest owners never reach that limit.
  func subjects(startingWith prefix: IDPrefix) throws -> [[UInt8]] {
    try database.all(
      """
      SELECT DISTINCT name FROM names
      WHERE site = ? AND name BETWEEN ? AND ? AND name IN (series, study, patient) LIMIT 100
      """, [.text(site), .blob(prefix.first), .blob(prefix.last)]
    ) { $0.blob(0) }
  }

  /// Adds or subtracts an object, also in the cluster's numbers of patients, studies and series.
  func count(_ entry: ObjectEntry, by step: Int64) throws {
    let ids: [[UInt8]?] = [entry.series?.bytes, entry.study?.bytes, entry.patient?.bytes]
    let lineage = ids.map { $0 ?? [] }
    if step > 0 { try countSubjectsWithoutFiles(of: entry, by: step) }
    for name in Set(lineage + entry.consents.map(\.bytes) + entry.tokens) {
      let key = [.text(site), .blob(name)] + lineage.map(DatabaseValue.blob)
      try database.query(
        """
        INSERT INTO names VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT
        DO UPDATE SET objects = objects + excluded.objects, files = files + excluded.files
        """, key + [.integer(step), .integer(step * Int64(entry.visibleFiles))])
      if step > 0 { continue }
      try database.query(
        """
        DELETE FROM names
        WHERE site = ? AND name = ? AND series = ? AND study = ? AND patient = ? AND objects = 0
        """, key)
    }
    if step < 0 { try countSubjectsWithoutFiles(of: entry, by: step) }
  }

  private func countSubjectsWithoutFiles(of entry: ObjectEntry, by step: Int64) throws {
    if entry.visibleFiles == 0 { return }
    let ids: [DatabaseValue] = [.id(entry.patient), .id(entry.study), .id(entry.series)]
    for (level, id) in zip(SubjectLevel.all, ids) {
      let rows = "names WHERE site = ? AND name = ? AND \(level.name) = name AND files > 0"
      if try database.hasRow(rows, [.text(site), id]) { continue }
      try database.addToMeta(level.name, step)
    }
  }
}
