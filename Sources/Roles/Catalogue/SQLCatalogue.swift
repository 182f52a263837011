import Base
import Dicom
import ImagePipeline
import Messages
import SQLite

/// What is known about the stored files, with a row for each series (docs/design/catalogue.md).
///
/// Calls may block, and one thread makes all of them. After an error it must be discarded.
final class SQLCatalogue {
  let engine: any IndexEngine
  /// The series whose rows are outdated.
  private var changed: Set<Int64> = []
  /// The studies that have gained or lost a report.
  private var changedStudies: Set<Int64> = []

  /// These limits bound the work for one change, and the size of an entry.
  private static let (maximumVariants, maximumReports) = (10_000, 8)
  /// Further series of a study have only the reports of their own files.
  private static let seriesWithReports = 256

  init(_ engine: any IndexEngine) { self.engine = engine }

  // MARK: Changes

  /// Adds a file that is not in the catalogue. Returns the number of its series.
  func insert(_ file: CatalogueFile, lastSeries: inout UInt32) throws -> UInt32 {
    let (name, study) = (engine.hash(file.seriesName), engine.hash(file.studyName))
    let known = try engine.first("SELECT number FROM series WHERE name = ?", [.integer(name)]) {
      $0.integer(0)
    }
    if known == nil {
      guard lastSeries < UInt32.max else {
        throw DatabaseError(code: 0, description: "the numbers of series are used up")
      }
      lastSeries += 1
      try engine.run(
        "INSERT INTO series (number, name, study) VALUES (?, ?, ?)",
        [.integer(Int64(lastSeries)), .integer(name), .integer(study)])
    }
    let series = known ?? Int64(lastSeries)
    var (image, report) = (file.image, Int64(0))
    if let text = file.tags.labels[Label.report] {
      image.tags?.labels.removeAll { $0.key == Label.report }
      report = engine.hash(file.studyName + [text])
      try engine.run(
        "INSERT INTO reports VALUES (?, ?, 0, ?) ON CONFLICT DO NOTHING",
        [.integer(report), .integer(study), .text(text)])
      try count(report: report, by: 1)
    }
    let visible = file.pack?.visible
    // A pack has only the sum of its files' sizes.
    let bytes = visible.map {
      file.tags.fileBytes * UInt64($0.count) / UInt64(max(1, file.tags.instanceNumbers.count))
    }
    let variant =
      visible == nil
      ? Facet.all(of: image).flatMap { [$0.kind.rawValue, $0.value] } : ["\(file.id)"]
    try engine.run(
      """
      INSERT INTO files (
        id, series, instance, slices, bytes, variant, report, count, place, pack, image)
      VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
      """,
      [
        .blob(image.objectID), .integer(series),
        .integer(Int64(visible?.first?.instance ?? file.tags.dicom?.instanceNumber ?? 0)),
        .integer(Int64(file.slices)), .integer(Int64(clamping: bytes ?? file.tags.fileBytes)),
        .integer(engine.hash(variant)),
        .integer(report), .integer(Int64(visible?.count ?? 1)),
        .blob(file.pack == nil ? SlicePlaces([file.tags.filePlace]).encoded() : []),
        .blob(file.pack?.record.encoded() ?? []), .blob(image.encoded()),
      ])
    for ids in Self.lists(of: file.pack) {
      try engine.run(
        """
        INSERT INTO named SELECT column1, rowid FROM files, (VALUES \(Self.places(ids, "(?)"))) ids
        WHERE id = ? ON CONFLICT (id) DO UPDATE SET file = excluded.file
        """, ids + [.blob(image.objectID)])
    }
    changed.insert(series)
    return UInt32(series)
  }

  /// The ids of a pack's named files, in lists for one statement each.
  private static func lists(of pack: CataloguePack?) -> [[DatabaseValue]] {
    let ids = Set(pack?.named.map(\.objectID) ?? []).map(DatabaseValue.blob)
    return stride(from: 0, to: ids.count, by: 32).map { Array(ids[$0...].prefix(32)) }
  }

  private static func places(_ values: [DatabaseValue], _ place: String) -> String {
    values.map { _ in place }.joined(separator: ", ")
  }

  /// Does nothing if the file is not in the catalogue.
  func remove(_ id: ObjectID) throws {
    let found = try engine.first(
      "SELECT series, report, rowid FROM files WHERE id = ?", [.blob(id.bytes)]
    ) { (series: $0.integer(0), report: $0.integer(1), row: $0.integer(2)) }
    guard let found else { return }
    for ids in Self.lists(of: try pack(inRow: found.row)) {
      try engine.run(
        "DELETE FROM named WHERE id IN (\(Self.places(ids, "?"))) AND file = ?",
        ids + [.integer(found.row)])
    }
    try engine.run("DELETE FROM files WHERE id = ?", [.blob(id.bytes)])
    changed.insert(found.series)
    if found.report != 0 { try count(report: found.report, by: -1) }
  }

  /// A report belongs to all series of its study, as long as one file has it.
  private func count(report: Int64, by step: Int64) throws {
    try engine.run(
      "UPDATE reports SET files = files + ? WHERE hash = ?", [.integer(step), .integer(report)])
    changedStudies.formUnion(
      try engine.all(
        "SELECT study FROM reports WHERE hash = ? AND files = ?",
        [.integer(report), .integer(max(step, 0))]
      ) { $0.integer(0) })
  }

  /// Updates the rows of changed series, and returns whether there were any. Call it between a
  /// change and a read.
  @discardableResult
  func summariseChanges() throws -> Bool {
    guard !changed.isEmpty else { return false }
    for study in changedStudies { changed.formUnion(try seriesSharingReports(in: study)) }
    // FTS5 starts a new segment whenever a row id falls, so both passes are sorted.
    var old: [Int64] = []
    for number in changed {
      old += try engine.all(
        "SELECT position FROM series WHERE number = ? AND position > 0", [.integer(number)]
      ) { $0.integer(0) }
    }
    for position in old.sorted() { try engine.unindex(position) { try terms(at: position) } }
    for position in try changed.compactMap(summarise).sorted() {
      try engine.index(position) { try terms(at: position) }
    }
    try engine.run("DELETE FROM reports WHERE files = 0")
    (changed, changedStudies) = ([], [])
    return true
  }

  private func seriesSharingReports(in study: Int64) throws -> [Int64] {
    try engine.all(
      "SELECT number FROM series WHERE study = ? ORDER BY number LIMIT \(Self.seriesWithReports)",
      [.integer(study)]
    ) { $0.integer(0) }
  }

  /// The hashes of the reports of a series: first those of its own files, then those of its study.
  private func reports(ofSeries number: Int64, own: [Int64]) throws -> [String] {
    let others = try engine.all(
      """
      SELECT hash, study FROM series JOIN reports USING (study) WHERE number = ? AND files > 0
      ORDER BY hash LIMIT \(Self.maximumReports)
      """, [.integer(number)]
    ) { (hash: $0.integer(0), study: $0.integer(1)) }
    let shares = try others.first.map { try seriesSharingReports(in: $0.study).contains(number) }
    var seen: Set<Int64> = [0]
    return (own + (shares == true ? others.map(\.hash) : [])).filter { seen.insert($0).inserted }
      .prefix(Self.maximumReports).map(String.init)
  }

  private func terms(at position: Int64) throws -> (facets: String, words: String) {
    let texts = try engine.first(
      "SELECT facets, words, reports FROM series WHERE number = ?",
      [.integer(SeriesPosition.number(at: position))]
    ) { (facets: $0.text(0), words: $0.text(1), reports: $0.text(2)) }
    guard let texts else { return ("", "") }
    return (texts.facets, try ([texts.words] + reports(texts.reports)).joined(separator: "\n"))
  }

  /// The anatomical order of a series, and the file that stands for it.
  private func arrange(_ rows: [FileRow], _ packs: [Int64: CataloguePack]) throws -> (
    SeriesOrder, central: FileEntry
  ) {
    var files: [SeriesOrder.File] = []
    for row in rows {
      files += try packs[row.row]?.files(in: row) ?? [row.singleFile()]
    }
    let geometry = SeriesGeometry(files.map(\.place))
    let order = SeriesOrder(geometry.order.map { files[$0] })
    let named = geometry.middleFirst.map { files[$0] }.filter(\.isNamed)
    let central = named.first { $0.slices > 0 } ?? named.first
    let row = central?.row ?? rows[0].row
    return (order, try packs[row]?.namedFile(central?.number ?? 0) ?? image(inRow: row))
  }

  /// Writes the row of a series. Returns its position, or nil if it has no file left.
  private func summarise(_ number: Int64) throws -> Int64? {
    let key = DatabaseValue.integer(number)
    let files = try engine.all(
      """
      SELECT rowid, slices, bytes, variant, report, count, instance, place FROM files
      WHERE series = ? ORDER BY instance, id
      """,
      [key]
    ) {
      FileRow(
        row: $0.integer(0), slices: $0.integer(1), bytes: $0.integer(2), variant: $0.integer(3),
        report: $0.integer(4), count: Int($0.integer(5)), instance: UInt32(clamping: $0.integer(6)),
        place: $0.blob(7)
      )
    }
    guard !files.isEmpty else {
      try engine.run("DELETE FROM series WHERE number = ?", [key])
      return nil
    }
    var packs: [Int64: CataloguePack] = [:]
    for file in files where file.isPack { packs[file.row] = try pack(inRow: file.row) }
    let (order, first) = try arrange(files, packs)
    var entry = SeriesEntry(
      files: UInt64(files.reduce(0) { $0 + $1.count }),
      bytes: files.reduce(0) { $0.addingClamped(UInt64($1.bytes)) },
      slices: files.reduce(0) { $0 + UInt64($1.slices) })
    var terms = SeriesTerms(first)
    var variants: Set<Int64> = files.count == 1 && !files[0].isPack ? [files[0].variant] : []
    for file in files where variants.count < Self.maximumVariants {
      guard variants.insert(file.variant).inserted else { continue }
      for image in try packs[file.row]?.variants ?? [image(inRow: file.row)] {
        terms.add(image)
      }
    }
    (entry.labels, entry.collections) = (terms.labels, Array(terms.collections.sorted().prefix(64)))
    let reports = try reports(ofSeries: number, own: files.map(\.report))
    if !reports.isEmpty { terms.facets.insert(Facet(.labelKey, Label.report)) }
    if entry.slices > 0 { terms.facets.insert(Facet(.searchable)) }
    let date = min(UInt32(first.tags?.dicom?.studyDate ?? "") ?? 0, Condition.lastDate)
    let position = SeriesPosition.all(on: date).upperBound - number
    try engine.run(
      """
      UPDATE series SET position = ?, central = ?, entry = ?, facets = ?, words = ?, reports = ?,
        counted = ?, names = ?, ordering = ?
      WHERE number = ?
      """,
      [
        .integer(position), .blob(first.objectID), .blob(entry.encoded()),
        .text(terms.facets.map(engine.token).joined(separator: " ")),
        .text(terms.texts.joined(separator: "\n")), .text(reports.joined(separator: " ")),
        .blob(FilterTally.values(of: first, labels: terms.labels).encoded()), .text(terms.names),
        .blob(order.bytes),
        key,
      ])
    return position
  }

  // MARK: Reads

  /// The latest studies come first, and series without a date last.
  /// - Parameter position: that of the last row of the previous page, or 0.
  func series(meeting condition: Condition, after position: Int64, limit: Int) throws -> [SeriesRow]
  {
    guard let range = SeriesPosition.all(meeting: condition, after: position) else { return [] }
    let (sql, values) = engine.matching(condition, in: range)
    let positions = try engine.all("\(sql) LIMIT ?", values + [.integer(Int64(max(1, limit)))]) {
      $0.integer(0)
    }
    return try positions.compactMap { position in
      let number = SeriesPosition.number(at: position)
      guard let row = try entry(of: number) else { return nil }
      var entry = row.entry
      entry.central = try ObjectID(row.central).flatMap(file)
      return SeriesRow(number: UInt32(number), position: position, entry: entry)
    }
  }

  func counts(meeting condition: Condition) throws -> FilterCounts {
    let (sql, values) = engine.matching(
      condition, in: SeriesPosition.all(meeting: condition, after: 0) ?? 0...0)
    let groups = try engine.all(
      """
      SELECT counted, count(*) FROM (\(sql) LIMIT \(FilterTally.maximumSeries)) found
      JOIN series ON number = (~found.place) & \(UInt32.max) GROUP BY counted
      """, values
    ) { (values: $0.blob(0), series: $0.integer(1)) }
    var tally = FilterTally()
    for group in groups {
      tally.add(try SeriesFilter(decoding: group.values), series: UInt64(group.series))
    }
    return tally.result
  }

  /// Files and packs, in the order of their first instance numbers.
  func files(ofSeries number: UInt32, from offset: Int, limit: Int) throws -> [FileEntry] {
    try engine.all(
      "SELECT rowid FROM files WHERE series = ? ORDER BY instance, id LIMIT ? OFFSET ?",
      [.integer(Int64(number)), .integer(Int64(limit)), .integer(Int64(offset))]
    ) { $0.integer(0) }.map(image)
  }

  /// Of the files in a pack, it knows only those that its record names.
  func file(_ id: ObjectID) throws -> FileEntry? {
    if let row = try row(of: id) { return try image(inRow: row.number) }
    return try named(id).map { $0.pack.file($0.file) }
  }

  func slice(_ id: ObjectID) throws -> CatalogueSlice? {
    guard let row = try row(of: id) else {
      guard let (pack, file) = try named(id), let packID = ObjectID(pack.image.objectID) else {
        return nil
      }
      return try slice(file.number, ofPack: packID, file: nil)
    }
    return try slice(image(inRow: row.number), in: row, numberInPack: 0)
  }

  /// - Parameter file: its description; nil finds it among those that the record names.
  func slice(_ number: UInt32, ofPack id: ObjectID, file: FileEntry?) throws -> CatalogueSlice? {
    guard let row = try row(of: id), let pack = try pack(inRow: row.number),
      let image = file ?? pack.namedFile(number)
    else { return nil }
    var slice = try slice(image, in: row, numberInPack: number)
    slice?.isPartial = file == nil
    return slice
  }

  func fileID(_ number: UInt32, ofPack id: ObjectID) throws -> ObjectID? {
    let bytes = try engine.first("SELECT pack FROM files WHERE id = ?", [.blob(id.bytes)]) {
      $0.blob(0)
    }
    let file = try ObjectRecord(decoding: bytes ?? []).files.first { $0.number == number }
    return ObjectID(file?.objectID ?? [])
  }

  private typealias Row = (number: Int64, series: Int64)

  private func slice(_ file: FileEntry, in row: Row, numberInPack: UInt32) throws -> CatalogueSlice?
  {
    let order = try engine.first(
      "SELECT ordering FROM series WHERE number = ?", [.integer(row.series)]
    ) { SeriesOrder(bytes: $0.blob(0)) }
    guard let before = order?.slices(before: numberInPack, inRow: row.number),
      let series = try entry(of: row.series)?.entry
    else { return nil }
    return CatalogueSlice(
      file: file, seriesNumber: UInt32(row.series), series: series, slicesBefore: before)
  }

  private func row(of id: ObjectID) throws -> Row? {
    try engine.first("SELECT rowid, series FROM files WHERE id = ?", [.blob(id.bytes)]) {
      ($0.integer(0), $0.integer(1))
    }
  }

  private func named(_ id: ObjectID) throws -> (pack: CataloguePack, file: ObjectFile)? {
    let row = try engine.first("SELECT file FROM named WHERE id = ?", [.blob(id.bytes)]) {
      $0.integer(0)
    }
    guard let pack = try row.flatMap(pack(inRow:)) else { return nil }
    return pack.named.first { $0.objectID == id.bytes }.map { (pack, $0) }
  }

  /// Nil if the row has a single file.
  private func pack(inRow row: Int64) throws -> CataloguePack? {
    try engine.first(
      "SELECT image, pack FROM files WHERE rowid = ? AND length(pack) > 0", [.integer(row)]
    ) {
      ($0.blob(0), $0.blob(1))
    }.map { try CataloguePack(image: FileEntry(decoding: $0), record: ObjectRecord(decoding: $1)) }
  }

  private func entry(of number: Int64) throws -> (entry: SeriesEntry, central: [UInt8])? {
    let found = try engine.first(
      "SELECT entry, central, reports FROM series WHERE number = ?", [.integer(number)]
    ) { (entry: $0.blob(0), central: $0.blob(1), reports: $0.text(2)) }
    guard let found else { return nil }
    var entry = try SeriesEntry(decoding: found.entry)
    let text = try reports(found.reports).joined(separator: "\n\n")
    if !text.isEmpty { entry.labels.append(Label(key: Label.report, value: text, ofStudy: true)) }
    return (entry, found.central)
  }

  private func image(inRow row: Int64) throws -> FileEntry {
    let bytes = try engine.first("SELECT image FROM files WHERE rowid = ?", [.integer(row)]) {
      $0.blob(0)
    }
    return try FileEntry(decoding: bytes ?? [])
  }

  private func reports(_ hashes: String) throws -> [String] {
    try hashes.split(separator: " ").compactMap {
      try engine.first("SELECT text FROM reports WHERE hash = ?", [.integer(Int64($0) ?? 0)]) {
        $0.text(0)
      }
    }
  }
}
