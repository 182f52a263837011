import Base
import ImagePipeline
import Messages
import SQLite
import Similarity

/// The catalogue in an SQLite database in memory.
///
/// One FTS5 index has the words and the facets of all series, and its row ids are their positions
/// in a list. So any filter is an intersection of sorted lists, which ends when a page is full.
final class SQLiteCatalogue: Catalogue {
  private let database: Database
  /// The series whose rows in `series` and `search` are outdated.
  private var changed: Set<Int64> = []
  /// The studies that have gained or lost a report.
  private var changedStudies: Set<Int64> = []
  private var lastNumber: Int64 = 0

  /// These limits bound the work for one change, and the size of an entry.
  private static let (maximumVariants, maximumReports) = (10_000, 8)
  /// Further series of a study have only the reports of their own files.
  private static let seriesWithReports = 256

  init() throws {
    database = try Database.inMemory()
    try database.execute(
      """
      -- name and study are hashes. facets, words and reports are what `search` has indexed.
      -- counted is the SeriesFilter of FilterTally. names is what fragments are compared with.
      CREATE TABLE series (
        number INTEGER PRIMARY KEY, name INTEGER NOT NULL UNIQUE, study INTEGER NOT NULL,
        position INTEGER, central BLOB, entry BLOB, facets TEXT, words TEXT, reports TEXT,
        counted BLOB, names TEXT);
      CREATE INDEX series_by_study ON series (study);
      -- Files of a series with the same variant have the same facets and labels. A pack is one
      -- row, with the number of its visible files and the record of CataloguePack.
      CREATE TABLE files (
        id BLOB NOT NULL UNIQUE, series INTEGER NOT NULL, instance INTEGER NOT NULL,
        slices INTEGER NOT NULL, bytes INTEGER NOT NULL, variant INTEGER NOT NULL,
        report INTEGER NOT NULL, count INTEGER NOT NULL, pack BLOB NOT NULL, image BLOB NOT NULL);
      CREATE INDEX files_by_series ON files (series, instance, id, slices);
      CREATE INDEX packs_by_series ON files (series) WHERE pack != x'';
      CREATE TABLE named (id BLOB PRIMARY KEY, row INTEGER NOT NULL) WITHOUT ROWID;
      -- Each slice of a study may carry the same report. It is stored once.
      CREATE TABLE reports (
        hash INTEGER PRIMARY KEY, study INTEGER NOT NULL, files INTEGER NOT NULL, text TEXT);
      CREATE INDEX reports_by_study ON reports (study);
      CREATE INDEX unused_reports ON reports (files) WHERE files = 0;
      CREATE VIRTUAL TABLE search USING fts5 (
        facets, words, content = '', columnsize = 0,
        tokenize = 'porter unicode61 remove_diacritics 2');
      """)
  }

  // MARK: Changes

  func insert(_ file: CatalogueFile) throws -> UInt32 {
    // All changes share one transaction, because a commit in memory visits every page.
    try database.begin()
    let (name, study) = (Self.hash(file.seriesName), Self.hash(file.studyName))
    let known = try database.first("SELECT number FROM series WHERE name = ?", [.integer(name)]) {
      $0.integer(0)
    }
    if known == nil {
      guard lastNumber < UInt32.max else {
        throw DatabaseError(code: 0, description: "the numbers of series are used up")
      }
      lastNumber += 1
      try database.query(
        "INSERT INTO series (number, name, study) VALUES (?, ?, ?)",
        [.integer(lastNumber), .integer(name), .integer(study)])
    }
    let series = known ?? lastNumber
    var (image, report) = (file.image, Int64(0))
    if let text = file.tags.labels[Label.report] {
      image.tags?.labels.removeAll { $0.key == Label.report }
      report = Self.hash(file.studyName + [text])
      try database.query(
        "INSERT OR IGNORE INTO reports VALUES (?, ?, 0, ?)",
        [.integer(report), .integer(study), .text(text)])
      try count(report: report, by: 1)
    }
    image.tags?.slicePositions = []
    let visible = file.pack?.visible
    // A pack has only the sum of its files' sizes.
    let bytes = visible.map {
      file.tags.fileBytes * UInt64($0.count) / UInt64(max(1, file.tags.instanceNumbers.count))
    }
    try database.query(
      "INSERT INTO files VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
      [
        .blob(image.imageID), .integer(series),
        .integer(Int64(visible?.first?.instance ?? file.tags.dicom?.instanceNumber ?? 0)),
        .integer(Int64(file.slices)), .integer(Int64(clamping: bytes ?? file.tags.fileBytes)),
        .integer(visible == nil ? Self.hash(Facet.all(of: image)) : Self.hash(image.imageID)),
        .integer(report), .integer(Int64(visible?.count ?? 1)),
        .blob(file.pack?.record.encoded() ?? []), .blob(image.encoded()),
      ])
    for named in file.pack?.named ?? [] {
      try database.query(
        "INSERT OR REPLACE INTO named SELECT ?, rowid FROM files WHERE id = ?",
        [.blob(named.imageID), .blob(image.imageID)])
    }
    changed.insert(series)
    return UInt32(series)
  }

  func remove(_ id: ImageID) throws {
    let found = try database.first(
      "SELECT series, report, rowid FROM files WHERE id = ?", [.blob(id.bytes)]
    ) { (series: $0.integer(0), report: $0.integer(1), row: $0.integer(2)) }
    guard let found else { return }
    try database.begin()
    for named in try pack(inRow: found.row)?.named ?? [] {
      try database.query(
        "DELETE FROM named WHERE id = ? AND row = ?", [.blob(named.imageID), .integer(found.row)])
    }
    try database.query("DELETE FROM files WHERE id = ?", [.blob(id.bytes)])
    changed.insert(found.series)
    if found.report != 0 { try count(report: found.report, by: -1) }
  }

  /// A report belongs to all series of its study, as long as one file has it.
  private func count(report: Int64, by step: Int64) throws {
    try database.query(
      "UPDATE reports SET files = files + ? WHERE hash = ?", [.integer(step), .integer(report)])
    changedStudies.formUnion(
      try database.all(
        "SELECT study FROM reports WHERE hash = ? AND files = ?",
        [.integer(report), .integer(max(step, 0))]
      ) { $0.integer(0) })
  }

  func commit() throws {
    guard !changed.isEmpty else { return }
    for study in changedStudies { changed.formUnion(try seriesSharingReports(in: study)) }
    // FTS5 starts a new segment whenever a row id falls, so both passes are sorted.
    var old: [Int64] = []
    for number in changed {
      old += try database.all(
        "SELECT position FROM series WHERE number = ? AND position > 0", [.integer(number)]
      ) { $0.integer(0) }
    }
    for position in old.sorted() { try index(position, command: "'delete'") }
    for position in try changed.compactMap(summarise).sorted() {
      try index(position, command: "NULL")
    }
    try database.query("DELETE FROM reports WHERE files = 0")
    try database.commit()
    (changed, changedStudies) = ([], [])
  }

  private func seriesSharingReports(in study: Int64) throws -> [Int64] {
    try database.all(
      "SELECT number FROM series WHERE study = ? ORDER BY number LIMIT \(Self.seriesWithReports)",
      [.integer(study)]
    ) { $0.integer(0) }
  }

  /// The hashes of the reports of a series: first those of its own files, then those of its study.
  private func reports(ofSeries number: Int64, own: [Int64]) throws -> [String] {
    let others = try database.all(
      """
      SELECT hash, study FROM series JOIN reports USING (study) WHERE number = ? AND files > 0
      LIMIT \(Self.maximumReports)
      """, [.integer(number)]
    ) { (hash: $0.integer(0), study: $0.integer(1)) }
    let shares = try others.first.map { try seriesSharingReports(in: $0.study).contains(number) }
    var seen: Set<Int64> = [0]
    return (own + (shares == true ? others.map(\.hash) : [])).filter { seen.insert($0).inserted }
      .prefix(Self.maximumReports).map(String.init)
  }

  /// An index without content deletes a row by the same texts that have added it.
  private func index(_ position: Int64, command: String) throws {
    let texts = try database.first(
      "SELECT facets, words, reports FROM series WHERE number = ?",
      [.integer(Self.number(at: position))]
    ) { (facets: $0.text(0), words: $0.text(1), reports: $0.text(2)) }
    guard let texts else { return }
    let words = try ([texts.words] + reports(texts.reports)).joined(separator: "\n")
    try database.query(
      "INSERT INTO search (search, rowid, facets, words) VALUES (\(command), ?, ?, ?)",
      [.integer(position), .text(texts.facets), .text(words)])
  }

  /// Writes the row of a series. Returns its position, or nil if it has no file left.
  private func summarise(_ number: Int64) throws -> Int64? {
    let key = DatabaseValue.integer(number)
    let files = try database.all(
      """
      SELECT rowid, slices, bytes, variant, report, count FROM files WHERE series = ?
      ORDER BY instance, id
      """,
      [key]
    ) {
      (
        row: $0.integer(0), slices: $0.integer(1), bytes: $0.integer(2), variant: $0.integer(3),
        report: $0.integer(4), count: Int($0.integer(5))
      )
    }
    guard !files.isEmpty else {
      try database.query("DELETE FROM series WHERE number = ?", [key])
      return nil
    }
    let pictures = files.contains { $0.slices > 0 } ? files.filter { $0.slices > 0 } : files
    var (rest, place) = (pictures[...], pictures.reduce(0) { $0 + $1.count } / 2)
    while rest.count > 1, place >= rest[rest.startIndex].count { place -= rest.removeFirst().count }
    let central = rest[rest.startIndex]
    var entry = SeriesEntry(
      files: UInt64(files.reduce(0) { $0 + $1.count }),
      bytes: files.reduce(0) { $0.addingClamped(UInt64($1.bytes)) },
      slices: files.reduce(0) { $0 + UInt64($1.slices) })
    let first = try pack(inRow: central.row)?.file(near: place) ?? image(inRow: central.row)
    var terms = SeriesTerms(first)
    var variants: Set<Int64> = central.count == 1 ? [central.variant] : []
    for file in files where variants.count < Self.maximumVariants {
      guard variants.insert(file.variant).inserted else { continue }
      for image in try pack(inRow: file.row)?.variants ?? [image(inRow: file.row)] {
        terms.add(image)
      }
    }
    (entry.labels, entry.collections) = (terms.labels, Array(terms.collections.sorted().prefix(64)))
    let reports = try reports(ofSeries: number, own: files.map(\.report))
    if !reports.isEmpty { terms.facets.insert(Facet(.labelKey, Label.report)) }
    if entry.slices > 0 { terms.facets.insert(Facet(.searchable)) }
    let date = min(UInt32(first.tags?.dicom?.studyDate ?? "") ?? 0, Condition.lastDate)
    let position = Self.positions(on: date).upperBound - number
    try database.query(
      """
      UPDATE series SET position = ?, central = ?, entry = ?, facets = ?, words = ?, reports = ?,
        counted = ?, names = ?
      WHERE number = ?
      """,
      [
        .integer(position), .blob(first.imageID), .blob(entry.encoded()),
        .text(terms.facets.map(Self.token).joined(separator: " ")),
        .text(terms.texts.joined(separator: "\n")), .text(reports.joined(separator: " ")),
        .blob(FilterTally.values(of: first, labels: terms.labels).encoded()), .text(terms.names),
        key,
      ])
    return position
  }

  // MARK: Reads

  func series(meeting condition: Condition, after position: Int64, limit: Int) throws -> [SeriesRow]
  {
    var positions: [Int64] = []
    try scan(condition, after: position) {
      positions.append($0)
      return positions.count < limit
    }
    return try positions.compactMap { position in
      let number = Self.number(at: position)
      guard let row = try entry(of: number) else { return nil }
      var entry = row.entry
      entry.central = try ImageID(row.central).flatMap(file)
      return SeriesRow(number: UInt32(number), position: position, entry: entry)
    }
  }

  func numbers(meeting condition: Condition) throws -> SeriesSet {
    var numbers = SeriesSet()
    try scan(condition, after: 0) {
      numbers.insert(UInt32(Self.number(at: $0)))
      return true
    }
    return numbers
  }

  func counts(meeting condition: Condition) throws -> FilterCounts {
    let groups = try database.all(
      """
      SELECT counted, count(*) FROM (\(Self.matching) LIMIT \(FilterTally.maximumSeries)) found
      JOIN series ON number = ~found.place & \(UInt32.max) GROUP BY counted
      """, Self.arguments(of: condition, after: 0)
    ) { (values: $0.blob(0), series: $0.integer(1)) }
    var tally = FilterTally()
    for group in groups {
      tally.add(try SeriesFilter(decoding: group.values), series: UInt64(group.series))
    }
    return tally.result
  }

  func files(ofSeries number: UInt32, from offset: Int, limit: Int) throws -> [OwnImage] {
    try database.all(
      "SELECT rowid FROM files WHERE series = ? ORDER BY instance, id LIMIT ? OFFSET ?",
      [.integer(Int64(number)), .integer(Int64(limit)), .integer(Int64(offset))]
    ) { $0.integer(0) }.map(image)
  }

  func file(_ id: ImageID) throws -> OwnImage? {
    if let row = try row(of: id) { return try image(inRow: row.number) }
    return try named(id).map { $0.pack.file($0.file) }
  }

  func slice(_ id: ImageID) throws -> CatalogueSlice? {
    guard let row = try row(of: id) else {
      guard let (pack, file) = try named(id), let packID = ImageID(pack.image.imageID) else {
        return nil
      }
      return try slice(file.number, ofPack: packID, file: nil)
    }
    return try slice(image(inRow: row.number), in: row, placeInPack: 0)
  }

  func slice(_ number: UInt32, ofPack id: ImageID, file: OwnImage?) throws -> CatalogueSlice? {
    guard let row = try row(of: id), let pack = try pack(inRow: row.number),
      let place = pack.visible.firstIndex(where: { $0.number == number }),
      let image = file ?? pack.named.first(where: { $0.number == number }).map(pack.file)
    else { return nil }
    var slice = try slice(image, in: row, placeInPack: place)
    slice?.isPartial = file == nil
    return slice
  }

  func fileID(_ number: UInt32, ofPack id: ImageID) throws -> ImageID? {
    let bytes = try database.first("SELECT pack FROM files WHERE id = ?", [.blob(id.bytes)]) {
      $0.blob(0)
    }
    let file = try ImageRecord(decoding: bytes ?? []).files.first { $0.number == number }
    return ImageID(file?.imageID ?? [])
  }

  private typealias Row = (number: Int64, series: Int64)

  private func slice(_ file: OwnImage, in row: Row, placeInPack: Int) throws -> CatalogueSlice? {
    guard let series = try entry(of: row.series)?.entry else { return nil }
    let instance = file.tags?.dicom?.instanceNumber ?? 0
    var before =
      try database.first(
        """
        SELECT total(slices) FROM files WHERE series = ? AND (instance, id) < (?, ?) AND pack = x''
        """,
        [.integer(row.series), .integer(Int64(instance)), .blob(file.imageID)]
      ) { Int($0.integer(0)) } ?? 0
    let packs = try database.all(
      "SELECT rowid FROM files WHERE series = ? AND pack != x'' AND slices > 0",
      [.integer(row.series)]
    ) { $0.integer(0) }
    for other in packs where other != row.number {
      before += try pack(inRow: other)?.visible.count { $0.instance < instance } ?? 0
    }
    return CatalogueSlice(
      file: file, seriesNumber: UInt32(row.series), series: series,
      slicesBefore: UInt64(before + placeInPack))
  }

  private func row(of id: ImageID) throws -> Row? {
    try database.first("SELECT rowid, series FROM files WHERE id = ?", [.blob(id.bytes)]) {
      ($0.integer(0), $0.integer(1))
    }
  }

  private func named(_ id: ImageID) throws -> (pack: CataloguePack, file: PackedFile)? {
    let row = try database.first("SELECT row FROM named WHERE id = ?", [.blob(id.bytes)]) {
      $0.integer(0)
    }
    guard let pack = try row.flatMap(pack(inRow:)) else { return nil }
    return pack.named.first { $0.imageID == id.bytes }.map { (pack, $0) }
  }

  /// Nil if the row has a single file.
  private func pack(inRow row: Int64) throws -> CataloguePack? {
    try database.first(
      "SELECT image, pack FROM files WHERE rowid = ? AND pack != x''", [.integer(row)]
    ) {
      ($0.blob(0), $0.blob(1))
    }.map { try CataloguePack(image: OwnImage(decoding: $0), record: ImageRecord(decoding: $1)) }
  }

  private func scan(_ condition: Condition, after position: Int64, _ visit: (Int64) -> Bool) throws
  {
    try database.scan(Self.matching, Self.arguments(of: condition, after: position)) {
      visit($0.integer(0))
    }
  }

  private static let matching = """
    SELECT rowid AS place FROM search WHERE search MATCH ?1 AND rowid BETWEEN ?2 AND ?3
    AND (?4 = '[]' OR NOT EXISTS (
      SELECT 1 FROM series, json_each(?4)
      WHERE number = ~search.rowid & \(UInt32.max) AND NOT instr(names, value)))
    ORDER BY rowid
    """

  /// For ``matching``.
  private static func arguments(of condition: Condition, after position: Int64) -> [DatabaseValue] {
    let hasTerms = !condition.groups.isEmpty || !condition.words.isEmpty
    let groups = hasTerms ? condition.groups : [[Facet(.everything)]]
    // Quotes make each word a plain phrase, whatever it contains.
    let terms =
      groups.map { "(\($0.map(Self.token).joined(separator: " OR ")))" }
      + condition.words.map { "words : \"\($0.replacing("\"", with: "\"\""))\"" }
    let dates = condition.dates ?? 0...Condition.lastDate
    return [
      .text(terms.joined(separator: " AND ")),
      .integer(max(position + 1, Self.positions(on: dates.upperBound).lowerBound)),
      .integer(Self.positions(on: dates.lowerBound).upperBound),
      .text(JSONValue(condition.fragments).text),
    ]
  }

  private func entry(of number: Int64) throws -> (entry: SeriesEntry, central: [UInt8])? {
    let found = try database.first(
      "SELECT entry, central, reports FROM series WHERE number = ?", [.integer(number)]
    ) { (entry: $0.blob(0), central: $0.blob(1), reports: $0.text(2)) }
    guard let found else { return nil }
    var entry = try SeriesEntry(decoding: found.entry)
    let text = try reports(found.reports).joined(separator: "\n\n")
    if !text.isEmpty { entry.labels.append(Label(key: Label.report, value: text, ofStudy: true)) }
    return (entry, found.central)
  }

  private func image(inRow row: Int64) throws -> OwnImage {
    let bytes = try database.first("SELECT image FROM files WHERE rowid = ?", [.integer(row)]) {
      $0.blob(0)
    }
    return try OwnImage(decoding: bytes ?? [])
  }

  private func reports(_ hashes: String) throws -> [String] {
    try hashes.split(separator: " ").compactMap {
      try database.first("SELECT text FROM reports WHERE hash = ?", [.integer(Int64($0) ?? 0)]) {
        $0.text(0)
      }
    }
  }

  // MARK: Keys

  /// The upper 32 bits of a position fall with the date, and the lower ones with the number.
  private static func positions(on date: UInt32) -> ClosedRange<Int64> {
    let first = Int64(Condition.lastDate + 1 - date) << 32
    return first...first + Int64(UInt32.max)
  }

  private static func number(at position: Int64) -> Int64 { ~position & Int64(UInt32.max) }

  /// The hash has a secret seed, so an owner cannot make two values collide.
  private static func hash(_ value: some Hashable) -> Int64 { Int64(value.hashValue) }

  /// Ends with a digit, so that the stemmer leaves it alone.
  private static func token(_ facet: Facet) -> String {
    String(UInt64(bitPattern: hash(facet)), radix: 36) + "0"
  }
}
