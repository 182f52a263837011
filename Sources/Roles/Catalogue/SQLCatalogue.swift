import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import SQLite
import SiteMessages
import Words

/// The catalogue in SQL tables, with a row for each object and each series
/// (docs/design/site.md#the-index).
///
/// Calls may block, and one thread makes all of them. After an error it must be discarded.
final class SQLCatalogue {
  let engine: any IndexEngine
  /// The series whose rows are outdated.
  private var changed: Set<Int64> = []
  private var studies: ChangedStudies
  let reports: StudyReports
  /// The number of times that rows of series were updated.
  private(set) var revision = 0

  /// The most variants of objects that a series' row considers. This bounds the work for one
  /// change.
  private static let maximumVariants = 10_000

  init(_ engine: any IndexEngine) {
    self.engine = engine
    studies = ChangedStudies(engine)
    reports = StudyReports(engine)
  }

  // MARK: Changes

  /// Adds an object that is not in the catalogue. Returns the number of its series.
  ///
  /// - Parameter view: nil if its record does not open. The object is then a series of its own.
  func insert(_ object: CatalogueObject, _ view: CaseView?, lastSeries: inout UInt32) throws
    -> UInt32
  {
    let name = engine.hash([
      object.common.site, view?.lineage.series.description ?? "? \(object.id)",
    ])
    let study = view.map(studyHash) ?? name
    let series = try number(ofSeries: name, in: study, lastSeries: &lastSeries)
    let hashes = try view.map { try reports.add($0, in: study) } ?? ""
    let layout = object.layout
    let common = view?.summary.common ?? FileMetadata()
    let slices = view?.record.pictures.isEmpty == false ? max(1, common.frames) : 0
    // A record has only the sum of its files' sizes.
    let bytes =
      common.fileBytes * UInt64(layout.visibleCount) / UInt64(max(1, layout.instanceNumbers.count))
    let source = StudySource(object.common)
    try studies.insert(study, gaining: source, inSeries: series)
    let numbers = [
      series, Int64(layout.instanceNumbers.first ?? 0), Int64(slices), Int64(clamping: bytes),
      variant(of: object), object.isOwn ? 1 : 0,
      Int64(clamping: object.common.storedAtMilliseconds), source.rank,
    ]
    let blobs = [
      object.id.bytes, layout.encodedPlaces, layout.encodedFiles, object.common.encoded(),
      object.encodedLabels, source.values.encoded(),
    ]
    try engine.run(
      """
      INSERT INTO objects (
        series, instance, slices, bytes, variant, own, stored_at, source_rank, id, places, files,
        entry, labels, source_values, reports)
      VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
      """, numbers.map(DatabaseValue.integer) + blobs.map(DatabaseValue.blob) + [.text(hashes)])
    for ids in Self.lists(of: layout) {
      try engine.run(
        """
        INSERT INTO named SELECT column1, objects.rowid
        FROM objects, (VALUES \(Self.places(ids, "(?)"))) ids WHERE id = ? ON CONFLICT DO NOTHING
        """, ids + [.blob(object.id.bytes)])
    }
    changed.insert(series)
    return UInt32(series)
  }

  func studyHash(_ view: CaseView) -> Int64 {
    engine.hash([view.record.site, view.lineage.study.description])
  }

  /// Returns the number of a series. Adds the series if it is new, and moves it if it has another
  /// study.
  private func number(ofSeries name: Int64, in study: Int64, lastSeries: inout UInt32) throws
    -> Int64
  {
    let known = try engine.first(
      "SELECT number, study FROM series WHERE name = ?", [.integer(name)]
    ) { (number: $0.integer(0), study: $0.integer(1)) }
    if let known {
      if known.study != study {
        studies.insert(known.study)
        studies.insert(study)
        try engine.run(
          "UPDATE series SET study = ? WHERE name = ?", [.integer(study), .integer(name)])
      }
      return known.number
    }
    guard lastSeries < UInt32.max else {
      throw DatabaseError(code: 0, description: "the numbers of series are used up")
    }
    lastSeries += 1
    try engine.run(
      "INSERT INTO series (number, name, study, study_values) VALUES (?, ?, ?, ?)",
      [.integer(Int64(lastSeries)), .integer(name), .integer(study), .blob([])])
    return Int64(lastSeries)
  }

  private func variant(of object: CatalogueObject) -> Int64 {
    guard object.fileLabels.isEmpty else { return engine.hash([object.id.description]) }
    let common = object.common
    let facets = (Facet.all(of: common) + Facet.attributes(of: common, isOwn: object.isOwn))
      .flatMap { [$0.kind.rawValue, $0.value] }
    let labels = (common.metadata?.labels ?? []).flatMap { [$0.key, $0.value] }
    return engine.hash(facets + labels + [common.withheld.description])
  }

  /// Returns the ids of the named files, in lists for one statement each.
  private static func lists(of layout: ObjectLayout?) -> [[DatabaseValue]] {
    let ids = layout?.named.map { DatabaseValue.blob($0.id.bytes) } ?? []
    return stride(from: 0, to: ids.count, by: 32).map { Array(ids[$0...].prefix(32)) }
  }

  private static func places(_ values: [DatabaseValue], _ place: String) -> String {
    values.map { _ in place }.joined(separator: ", ")
  }

  /// Removes a record, and its object if that is in the catalogue. Returns the number of the
  /// object's series.
  @discardableResult
  func remove(_ id: ObjectID, _ entry: RecordEntry, from counts: inout IndexProgress.Counts) throws
    -> UInt32?
  {
    entry.add(to: &counts, -1)
    try engine.run("DELETE FROM records WHERE id = ?", [.blob(id.bytes)])
    let found = try engine.first(
      "SELECT series, reports, rowid FROM objects WHERE id = ?", [.blob(id.bytes)]
    ) { (series: $0.integer(0), reports: $0.text(1), row: $0.integer(2)) }
    guard let found else { return nil }
    for ids in Self.lists(of: try object(id)?.layout) {
      try engine.run(
        "DELETE FROM named WHERE id IN (\(Self.places(ids, "?"))) AND object = ?",
        ids + [.integer(found.row)])
    }
    try engine.run("DELETE FROM objects WHERE id = ?", [.blob(id.bytes)])
    changed.insert(found.series)
    try studies.insert(studyOfSeries: found.series)
    try reports.remove(found.reports)
    return UInt32(clamping: found.series)
  }

  /// Updates the rows of changed series, and returns whether there were any. Call it between a
  /// change and a read.
  @discardableResult
  func summariseChanges() throws -> Bool {
    guard !changed.isEmpty else { return false }
    for study in reports.changedStudies { changed.formUnion(try reports.series(sharingIn: study)) }
    changed.formUnion(try studies.choose())
    // FTS5 starts a new segment whenever a row id falls, so both passes are sorted.
    var old: [Int64] = []
    for number in changed {
      old += try engine.all(
        "SELECT position FROM series WHERE number = ? AND position > 0", [.integer(number)]
      ) { $0.integer(0) }
    }
    for position in old.sorted() { try engine.unindex(position) { try texts(at: position) } }
    for position in try changed.compactMap(summarise).sorted() {
      try engine.index(position) { try texts(at: position) }
    }
    try engine.run("DELETE FROM reports WHERE files = 0")
    engine.words.forgetTexts()
    revision += 1
    changed = []
    reports.changedStudies = []
    return true
  }

  /// Adds all series to an empty text index.
  func indexAll() throws {
    let positions = try engine.all("SELECT position FROM series WHERE position > 0 ORDER BY 1", [])
    {
      $0.integer(0)
    }
    for (number, position) in positions.enumerated() {
      try engine.index(position) { try texts(at: position) }
      if number.isMultiple(of: 1000) { engine.words.forgetTexts() }
    }
    engine.words.forgetTexts()
  }

  private func texts(at position: Int64) throws -> SeriesTexts {
    try engine.first(
      "SELECT facets, words, reports, names FROM series WHERE number = ?",
      [.integer(SeriesPosition.number(at: position))]
    ) { row in
      let hashes = row.text(2)
      return SeriesTexts(
        facets: row.text(0), names: Self.lines(row.text(3)).first ?? "",
        descriptions: Self.lines(row.text(1)), reportsName: hashes
      ) {
        try self.reports.texts(hashes)
      }
    } ?? SeriesTexts()
  }

  private static func lines(_ text: String) -> [String] {
    text.utf8.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }
  }

  private func rows(ofSeries number: Int64) throws -> [ObjectRow] {
    try engine.all(
      """
      SELECT rowid, slices, bytes, variant, reports, places, files, stored_at FROM objects
      WHERE series = ? ORDER BY instance, id
      """, [.integer(number)]
    ) {
      let files = ObjectLayout(places: $0.blob(5), files: $0.blob(6))?.visibleFiles(
        inRow: $0.integer(0), slices: UInt32(clamping: $0.integer(1)))
      return ObjectRow(
        row: $0.integer(0), bytes: $0.integer(2), variant: $0.integer(3),
        storedAtMilliseconds: $0.integer(7), reports: $0.text(4), files: files ?? [])
    }
  }

  /// Writes the row of a series. Returns its position, or nil if it has no file left.
  private func summarise(_ number: Int64) throws -> Int64? {
    let key = DatabaseValue.integer(number)
    let rows = try rows(ofSeries: number)
    let files = rows.flatMap(\.files)
    let geometry = SeriesGeometry(files.map(\.place))
    let candidates = geometry.middleFirst.map { files[$0] }
    let middle = candidates.first { $0.slices > 0 } ?? candidates.first
    let unnamed = middle?.isNamed == false ? middle : nil
    let named = candidates.filter(\.isNamed)
    guard let central = named.first(where: { $0.slices > 0 }) ?? named.first ?? files.first,
      let centralObject = try object(inRow: central.row)
    else {
      try engine.run("DELETE FROM series WHERE number = ?", [key])
      return nil
    }
    let study = try studies.values(ofSeries: number)
    let stated = centralObject.file(central.number).entry
    let first = stated.inStudy(study)
    var terms = SeriesTerms(stated, in: study, isOwn: centralObject.isOwn)
    terms.add(centralObject)
    var variants = Set(rows.filter { $0.row == central.row }.map(\.variant))
    for row in rows where variants.count < Self.maximumVariants {
      if variants.insert(row.variant).inserted, let other = try object(inRow: row.row) {
        terms.add(other)
      }
    }
    var entry = SeriesEntry(
      files: UInt64(files.count), bytes: rows.reduce(0) { $0.addingClamped(UInt64($1.bytes)) },
      slices: files.reduce(0) { $0 + UInt64($1.slices) }, labels: terms.labels,
      collections: Array(terms.collections.sorted().prefix(64)))
    entry.study = study
    let order = SeriesOrder(geometry.order.map { files[$0] })
    let reports = try reports.hashes(ofSeries: number, own: rows.map(\.reports))
    if !reports.isEmpty { terms.facets.insert(Facet(.labelKey, Label.report)) }
    if entry.slices > 0 { terms.facets.insert(Facet(.searchable)) }
    if entry.slices > 1 { terms.facets.insert(Facet(.severalSlices)) }
    let date = min(UInt32(first.metadata?.dicom?.studyDate ?? "") ?? 0, Condition.lastDate)
    let position = SeriesPosition.all(on: date).upperBound - number
    let storedAt = rows.map(\.storedAtMilliseconds).min() ?? 0
    let listKey = ListKey(at: position, storedAt: storedAt, object: centralObject)
    let counted = FilterTally.values(of: first, isOwn: centralObject.isOwn, labels: terms.applying)
    try engine.run(
      """
      UPDATE series SET position = ?, central = ?, entry = ?, facets = ?, words = ?, reports = ?,
        counted = ?, names = ?, ordering = ?, central_file = ?, unnamed = ?, unnamed_file = ?,
        list_key = ?
      WHERE number = ?
      """,
      [
        .integer(position), .integer(central.row), .blob(entry.encoded()),
        .text(terms.facets.map(engine.token).joined(separator: " ")),
        .text(terms.texts.joined(separator: "\n")), .text(reports),
        .blob(counted), .text(terms.names),
        .blob(order.bytes), .integer(Int64(central.number)), .integer(unnamed?.row ?? 0),
        .integer(Int64(unnamed?.number ?? 0)), .blob(listKey.bytes), key,
      ])
    return position
  }

  // MARK: Reads

  /// Returns a page of the series that meet the condition. The latest studies come first, and
  /// series without a date last.
  ///
  /// - Parameter position: the position of the last row of the previous page, or 0.
  func series(meeting condition: Condition, after position: Int64, limit: Int) throws -> [SeriesRow]
  {
    guard let range = SeriesPosition.all(meeting: condition, after: position) else { return [] }
    let (sql, values) = try engine.matching(condition, in: range, limit: max(1, limit))
    let positions = try engine.all(sql, values) { $0.integer(0) }
    defer { engine.words.forgetTexts() }
    let query = condition.hasWords ? condition.words(engine.words) : nil
    return try positions.compactMap { try row(at: $0, quoting: query) }
  }

  func row(at position: Int64, quoting query: WordQuery?) throws -> SeriesRow? {
    let number = SeriesPosition.number(at: position)
    guard let row = try entry(of: number, quoting: query) else { return nil }
    var entry = row.entry
    entry.central = try file(at: row.central)?.entry
    return SeriesRow(
      number: UInt32(number), position: position, entry: entry,
      unnamedCentral: try file(at: row.unnamed))
  }

  func counts(meeting condition: Condition) throws -> FilterCounts {
    let (sql, values) = try engine.matching(
      condition, in: SeriesPosition.all(meeting: condition, after: 0) ?? 0...0,
      limit: Int(FilterTally.maximumSeries))
    let groups = try engine.all(
      """
      SELECT counted, count(*) FROM (\(sql)) found
      JOIN series ON number = (~found.place) & \(UInt32.max) GROUP BY counted
      """, values
    ) { (values: $0.blob(0), series: $0.integer(1)) }
    return try FilterTally(groups).result
  }

  /// Returns the ids of a series' objects, in the order of their first instance numbers.
  func objects(ofSeries number: UInt32) throws -> [ObjectID] {
    try engine.all(
      "SELECT id FROM objects WHERE series = ? ORDER BY instance, id", [.integer(Int64(number))]
    ) { $0.blob(0) }.compactMap { ObjectID($0) }
  }

  func findings(inSeries number: UInt32) throws -> [MarkedFinding] {
    let all = try engine.all(
      "SELECT \(CatalogueObject.columns) FROM objects WHERE series = ? AND length(labels) > 0",
      [.integer(Int64(number))]
    ) { CatalogueObject($0)?.findings.prefix(Label.maximumCount) ?? [] }
    return Array(all.joined().prefix(Label.maximumCount))
  }

  func object(_ id: ObjectID) throws -> CatalogueObject? {
    try object("WHERE id = ?", .blob(id.bytes))
  }

  /// Returns a file if a record names its id, and prefers a file of the own site.
  func file(_ id: FileID) throws -> CatalogueFile? {
    let object = try object(
      "JOIN named ON object = objects.rowid WHERE named.id = ? ORDER BY own DESC LIMIT 1",
      .blob(id.bytes))
    return object?.layout.named.first { $0.id == id }.flatMap { object?.file($0.number) }
  }

  func slice(of file: CatalogueFile, quoting query: WordQuery?) throws -> CatalogueSlice? {
    let found = try engine.first(
      """
      SELECT objects.rowid, number, ordering FROM objects JOIN series ON number = objects.series
      WHERE id = ?
      """, [.blob(file.object.bytes)]
    ) { (row: $0.integer(0), series: $0.integer(1), order: SeriesOrder(bytes: $0.blob(2))) }
    guard let found, let before = found.order.slices(before: file.number, inRow: found.row),
      let series = try entry(of: found.series, quoting: query)?.entry
    else { return nil }
    return CatalogueSlice(seriesNumber: UInt32(found.series), series: series, slicesBefore: before)
  }

  /// Returns some ids of the own site with this prefix. This reads all rows, so it is only for an
  /// outage of the masters.
  func ownIDs(startingWith prefix: IDPrefix) throws -> [[UInt8]] {
    if Subject(prefix.first)?.level == .file {
      return try engine.all(
        """
        SELECT named.id FROM named JOIN objects ON object = objects.rowid
        WHERE own = 1 AND named.id BETWEEN ? AND ? LIMIT 2
        """, [.blob(prefix.first), .blob(prefix.last)]
      ) { $0.blob(0) }
    }
    let place = engine is EmbeddedEngine ? "instr(entry, ?)" : "position(? IN entry)"
    let entries = try engine.all(
      "SELECT entry FROM objects WHERE own = 1 AND \(place) > 0 LIMIT 1000",
      [.blob(Array(prefix.first.prefix(prefix.digits.count / 2)))]
    ) { try? FileEntry(decoding: $0.blob(0)) }
    return entries.compactMap { $0 }.flatMap { [$0.patientID, $0.studyID, $0.seriesID] }.filter(
      prefix.matches)
  }

  /// Returns the facet of a patient, study or series: that of the own site if the own site has this
  /// id.
  func facet(of subject: Subject) throws -> Facet {
    let own = Facet(.ownID, subject.bytes.hex)
    let (sql, values) = try engine.matching(
      Condition(SeriesFilter()).narrowed(toAny: [own]), in: 1 ... .max, limit: 1)
    let position = try engine.first(sql, values) { $0.integer(0) }
    return position == nil ? Facet(.foreignID, subject.bytes.hex) : own
  }

  private func object(inRow row: Int64) throws -> CatalogueObject? {
    try object("WHERE rowid = ?", .integer(row))
  }

  private func object(_ selection: String, _ value: DatabaseValue) throws -> CatalogueObject? {
    try engine.first("SELECT \(CatalogueObject.columns) FROM objects \(selection)", [value]) {
      CatalogueObject($0)
    } ?? nil
  }

  /// The row of an object, or 0 for none, and the number of its file.
  private typealias FilePlace = (row: Int64, number: Int64)

  private func file(at place: FilePlace) throws -> CatalogueFile? {
    place.row == 0 ? nil : try object(inRow: place.row)?.file(UInt32(clamping: place.number))
  }

  private func entry(of number: Int64, quoting query: WordQuery?) throws -> (
    entry: SeriesEntry, central: FilePlace, unnamed: FilePlace
  )? {
    let found = try engine.first(
      """
      SELECT entry, reports, central, central_file, unnamed, unnamed_file, words FROM series
      WHERE number = ?
      """, [.integer(number)]
    ) {
      (
        entry: $0.blob(0), reports: $0.text(1), central: FilePlace($0.integer(2), $0.integer(3)),
        unnamed: FilePlace($0.integer(4), $0.integer(5)), words: $0.text(6)
      )
    }
    guard let found else { return nil }
    var entry = try SeriesEntry(decoding: found.entry)
    let stored = try reports.labels(found.reports)
    let reports = StudyReports.texts(of: stored)
    entry.add(reports: stored)
    if let query, !reports.isEmpty {
      let evidence = engine.words.evidence(
        for: query, descriptions: Self.lines(found.words), reports: reports)
      entry.clauses = evidence.statements.map { stored.marking(clause: $0.clause) }
      entry.clauseVerdicts = evidence.statements.map(\.verdict.rawValue)
      entry.searchedLiterally = evidence.isLiteral
    }
    return (entry, found.central, found.unnamed)
  }
}
