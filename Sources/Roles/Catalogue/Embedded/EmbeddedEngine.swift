import Base
import SQLite
import Similarity
import Words

extension Database.Row: SQLRow {}

/// The engine of an index in this process: an SQLite database in memory, and a ``PictureStore``.
/// After an error it is discarded.
final class EmbeddedEngine: IndexEngine {
  private let database: Database
  let texts: TextIndex
  private let listing: EmbeddedListing
  let store: PictureStore
  let words: WordReader
  let seed: [UInt8]

  /// Creates an empty engine, or loads a checkpoint. If that has no text index, the caller must
  /// index all series.
  ///
  /// - Parameter saved: a checkpoint with its files, or nil for an empty index.
  init(
    _ lists: WordLists, _ store: PictureStore,
    from saved: (IndexFolder.Manifest, [SealedFile])? = nil
  ) throws {
    self.store = store
    words = WordReader(lists)
    seed = saved?.0.seed ?? Runtime.entropy.bytes(16)
    database = try Database.inMemory()
    try database.attachInMemory(as: TextIndex.databaseName)
    if let (manifest, files) = saved {
      let copy = try DatabaseCopy(
        of: database, in: files[0].open(), loadedPages: manifest.cataloguePages)
      while try copy.step() {}
      for (segment, file) in zip(manifest.segments, files.dropFirst()) {
        try store.load(segment, from: file)
      }
    } else {
      try database.execute(
        IndexSchema.text(replacing: [
          "OBJECT_ROW": "rowid INTEGER PRIMARY KEY", "NO_ROW": "WITHOUT ROWID",
        ]))
    }
    if let pages = saved?.0.texts?.pages, let file = saved?.1.last {
      let copy = try DatabaseCopy(
        of: database, named: TextIndex.databaseName, in: file.open(), loadedPages: pages)
      while try copy.step() {}
    } else {
      try database.execute(TextIndex.schema)
    }
    listing = EmbeddedListing(in: database)
    texts = try TextIndex(in: database, words: words)
    texts.hasDeletedTerms = saved?.0.texts?.hasDeletedTerms ?? false
    // Changes share one transaction, because a commit in memory visits every page.
    try database.begin()
  }

  /// Writes the files of a checkpoint. The actor's reads go on meanwhile, but nothing may change.
  func save(in folder: IndexFolder, on actor: isolated any Actor) async throws -> (
    IndexFolder.Manifest, [SealedFile]
  ) {
    var manifest = IndexFolder.Manifest(seed: seed)
    let segments = try store.save(in: folder, to: &manifest)
    try database.commit()
    defer { try? database.begin() }
    let catalogue = SealedFile(kind: "catalogue", in: folder)
    manifest.cataloguePages = try await copy("main", to: catalogue, on: actor)
    let terms = SealedFile(kind: "words", in: folder)
    manifest.texts = .init(
      pages: try await copy(TextIndex.databaseName, to: terms, on: actor),
      hasDeletedTerms: texts.hasDeletedTerms)
    return (manifest, [catalogue] + segments + [terms])
  }

  /// Writes one of the two databases to a new file, and returns the number of its pages.
  private func copy(_ name: String, to file: SealedFile, on actor: isolated any Actor) async throws
    -> Int
  {
    let pages = try database.first("PRAGMA \(name).page_count", []) { Int($0.integer(0)) } ?? 0
    let access = try file.create(expectingBytes: pages * Database.memoryPageBytes)
    let copy = try DatabaseCopy(of: database, named: name, in: access)
    while try copy.step() { await Task.yield() }
    try await blocking { try access.file.synchronizeData() }
    return copy.pageCount
  }

  /// Commits the running transaction, so that FTS5 merges its changes, and begins the next one.
  func commit() throws {
    try database.commit()
    try database.begin()
  }

  func query(_ sql: String, _ values: [DatabaseValue], _ row: (any SQLRow) -> Void) throws {
    try database.query(sql, values) { row($0) }
  }

  // MARK: Series

  func index(_ position: Int64, _ texts: () throws -> SeriesTexts) throws {
    listing.noteChange(at: position)
    try self.texts.insert(texts(), at: position)
  }

  func unindex(_ position: Int64, _ texts: () throws -> SeriesTexts) throws {
    listing.noteChange(at: position)
    try self.texts.remove(texts(), at: position)
  }

  func matching(_ condition: Condition, in positions: ClosedRange<Int64>, limit: Int) throws -> (
    sql: String, values: [DatabaseValue]
  ) {
    let found = try search(for: condition).first(limit, in: positions)
    return (
      "SELECT value AS place FROM json_each(?)",
      [.text("[\(found.map(String.init).joined(separator: ","))]")]
    )
  }

  func listed(
    _ condition: Condition, on dates: ClosedRange<Int64>, after last: ListKey?, limit: Int
  )
    throws -> [ListedSeries]
  {
    try listing.first(limit, on: dates, after: last) { search(for: condition) }
  }

  func numbers(meeting condition: Condition) throws -> SeriesSet {
    try SeriesPosition.all(meeting: condition, after: 0).map(search(for: condition).all)
      ?? SeriesSet()
  }

  private func search(for condition: Condition) -> TextSearch {
    TextSearch(
      in: texts, facets: condition.groups.map { $0.map(token) },
      everything: token(Facet(.everything)),
      fragments: condition.fragments, words: condition.words(words))
  }

  // MARK: Pictures

  func insert(_ pictures: [DescriptorSet.Entry]) -> Bool { store.insert(pictures) }

  func removePictures(of object: ObjectID, isKnown: Bool) {
    if isKnown { store.remove(object) }
  }

  func pictures(of object: ObjectID) -> [DescriptorSet.Entry] { store.pictures(of: object) }

  var candidates: CandidateSource { store.candidates }
}
