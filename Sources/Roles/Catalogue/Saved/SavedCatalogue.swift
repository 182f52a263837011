import Base
import Keys
import Messages
import SQLite
import Similarity
import Words

/// The catalogue of a checkpoint, opened in its file so that objects can be removed from it. Only
/// the pages that they occupied are written. Calls block.
///
/// As an engine it has only the tables: the text index and the pictures are in other files.
final class SavedCatalogue: IndexEngine {
  let seed: [UInt8]
  let words: WordReader
  private let access: SealedFile.Access
  private let paged: PagedDatabase

  init(_ manifest: IndexFolder.Manifest, in file: SealedFile, words: WordReader) throws {
    seed = manifest.seed
    self.words = words
    access = try file.open(writes: true)
    paged = try PagedDatabase(in: access, pages: manifest.cataloguePages)
  }

  /// Removes the objects durably, and updates the manifest's counts.
  func remove(_ ids: [ObjectID], updating manifest: inout IndexFolder.Manifest) throws {
    let catalogue = SQLCatalogue(self)
    try paged.database.begin()
    for id in ids {
      guard let entry = try entry(of: id) else { continue }
      try catalogue.remove(id, entry, from: &manifest.progress.counts)
      try manifest.progress.labels.set([:], of: id, isNew: false, in: self)
    }
    try catalogue.summariseChanges()
    try paged.database.commit()
    manifest.cataloguePages = try first("PRAGMA page_count", []) { Int($0.integer(0)) } ?? 0
    try access.file.synchronizeData()
  }

  func query(_ sql: String, _ values: [DatabaseValue], _ row: (any SQLRow) -> Void) throws {
    try paged.database.query(sql, values) { row($0) }
  }

  func index(_ position: Int64, _ texts: () throws -> SeriesTexts) {}
  func unindex(_ position: Int64, _ texts: () throws -> SeriesTexts) {}
  func removePictures(of object: ObjectID, isKnown: Bool) {}

  // MARK: Refused calls

  private static let refusal = DatabaseError(
    code: 0, description: "a saved catalogue can only lose objects")

  func matching(_ condition: Condition, in positions: ClosedRange<Int64>, limit: Int) throws -> (
    sql: String, values: [DatabaseValue]
  ) {
    throw Self.refusal
  }

  func listed(
    _ condition: Condition, on dates: ClosedRange<Int64>, after last: ListKey?, limit: Int
  )
    throws -> [ListedSeries]
  {
    throw Self.refusal
  }

  func numbers(meeting condition: Condition) throws -> SeriesSet { throw Self.refusal }
  func insert(_ pictures: [DescriptorSet.Entry]) throws -> Bool { throw Self.refusal }
  func pictures(of object: ObjectID) throws -> [DescriptorSet.Entry] { throw Self.refusal }
  var candidates: CandidateSource { { _ in throw Self.refusal } }
}

extension IndexFolder {
  /// Removes objects from the checkpoint, if there is one. After an error the checkpoint must be
  /// replaced.
  ///
  /// - Parameter engine: the index in memory, which shares segments with the checkpoint.
  func remove(_ changed: Set<ObjectID>, using engine: EmbeddedEngine, schema: String, keys: KeyRing)
    throws
  {
    guard let (old, files) = try read(schema: schema, keys: keys) else { return }
    var manifest = old
    let catalogue = try SavedCatalogue(old, in: files[0], words: engine.words)
    let known = try changed.sorted().filter { try catalogue.entry(of: $0) != nil }
    let segments = try zip(old.segments, files.dropFirst()).compactMap {
      try engine.store.purged($0, in: $1, of: changed, in: self)
    }
    manifest.segments = segments.map(\.0)
    if !known.isEmpty || old.texts?.hasDeletedTerms == true { manifest.texts = nil }
    if !known.isEmpty {
      try withdrawManifest()
      try catalogue.remove(known, updating: &manifest)
    }
    let kept = [files[0]] + segments.map(\.1) + files.suffix(manifest.texts == nil ? 0 : 1)
    try write(manifest, with: kept, schema: schema, keys: keys)
  }
}
