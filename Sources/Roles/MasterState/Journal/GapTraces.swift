import Base
import Keys
import Messages
import SQLite

/// What a restore can learn about lost blocks from the facts that are left.
extension StateBuilder {
  /// A series to which some facts refer, although others that belong to them are missing.
  package struct BrokenSeries: Hashable, Sendable {
    package let site: String
    package let series: SeriesID
    /// Whether an object is missing. Otherwise only rows are, without which it does not open.
    package let lacksObject: Bool
  }

  /// Returns the series that have lost an object or a row. Call it after the last step.
  package func brokenSeries(_ staged: StagedFacts) throws -> Set<BrokenSeries> {
    var found: Set<BrokenSeries> = []
    func note(_ id: [UInt8], at site: String, lacksObject: Bool) {
      guard let series = SeriesID(id), Subject(id)?.level == .series else { return }
      found.insert(BrokenSeries(site: site, series: series, lacksObject: lacksObject))
    }
    let object = RowKind.object.rawValue
    let series = RowKind.series.rawValue
    try database.query(
      """
      SELECT site, parent, 1 FROM rows WHERE kind = \(object)
        AND NOT EXISTS (SELECT 1 FROM objects WHERE object_id = rows.id)
      UNION SELECT site, name, 1 FROM (
        SELECT site, id AS name FROM rows WHERE kind IN (\(series), \(RowKind.labels.rawValue))
        UNION SELECT site, parent FROM rows WHERE kind = \(RowKind.labels.rawValue)) named
        WHERE NOT EXISTS (SELECT 1 FROM objects WHERE site = named.site AND series = named.name)
      UNION SELECT site, series, 0 FROM objects o WHERE patient = x'' OR NOT EXISTS (
        SELECT 1 FROM rows WHERE site = o.site AND kind = \(object) AND id = object_id)
      """
    ) { note($0.blob(1), at: $0.text(0), lacksObject: $0.integer(2) != 0) }
    // An object is left out if the places of its shadows are lost.
    try staged.database.query(
      "SELECT fact FROM facts WHERE kind = ?", [.number(FactKind.object.rawValue)]
    ) { (row) throws(DatabaseError) in
      guard case .object(let fact) = (try? Fact(decoding: row.blob(0)))?.value,
        let record = fact.record,
        try !database.hasRow("objects WHERE object_id = ?", [.blob(record.objectID)])
      else { return }
      note(fact.seriesID, at: record.site, lacksObject: true)
    }
    return found
  }

  /// Returns an object's record as its owner would get it, with the staged features.
  package func record(of entry: ObjectEntry, _ staged: StagedFacts) throws -> ObjectRecord? {
    guard var record = try reader(for: .owner(site: entry.site)).record(entry.id) else {
      return nil
    }
    let key = FactKey(kind: .features, id: entry.id.bytes)
    let fact: Fact? = try staged.database.message(
      "SELECT fact FROM facts WHERE key = ?", [.blob(key.encoded())])
    if case .features(let features) = fact?.value, try featureTable.outline(of: entry) != nil {
      features.attach(to: &record.pictures)
    }
    return record
  }

  /// Replaces the search data of an object by pictures that name no model, so that its owner
  /// computes them again. ``finish(_:as:keeping:keys:)`` writes this change to the journal.
  package func resetPictures(of entry: ObjectEntry, to indices: [PictureIndex], keys: KeyRing)
    throws
  {
    let code = MaskedCode(
      codeSpace: "lost", indexKeyVersion: keys.current(.index)?.version ?? 0, bits: 64)
    try pictureTable.replace(
      pictureTable.pictures(of: entry),
      by: indices.map { SearchablePicture(file: $0.file, frame: $0.frame, code: code) }, of: entry)
    try objectTable.refresh([entry.id])
  }

  /// Returns the present row of a series' study, if the state has both rows.
  package func study(of series: SeriesID, at site: String) throws -> SealedRow? {
    let rows = rowTable(of: site)
    return try rows.present(RowName(.study, rows.facts(.series, series.bytes).parent))
  }
}
