import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Messages
import RPC
import SQLite
import Similarity

/// The descriptors and the catalogue of all images that a user can open. Changes from the masters
/// fill both.
///
/// It has a thread of its own, because its engine blocks. An index in memory must be discarded
/// after an error. One in a database throws `IndexDatabaseFailed` and stays usable.
package actor ImageIndex {
  /// The model of the queries, and the encoder whose embeddings the index keeps, or 0.
  private let coding: Coding
  /// Nil if the index is in memory.
  package nonisolated let tables: SharedTables?
  private let queue = BlockingQueue()
  private var opened: SQLCatalogue?
  private var progress = IndexProgress()
  /// Limits the memory, because a malicious master could send any number of images.
  private static let maximumUnreadable = 1_000_000

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    queue.asUnownedSerialExecutor()
  }

  package init(coding: Coding, in database: IndexDatabase? = nil) {
    self.coding = coding
    tables = database.map { SharedTables($0, coding: coding) }
  }

  private var catalogue: SQLCatalogue {
    get throws {
      if let opened { return opened }
      let catalogue = SQLCatalogue(
        try tables.map(PostgreSQLEngine.init) ?? EmbeddedEngine())
      opened = catalogue
      return catalogue
    }
  }

  private var engine: any IndexEngine { get throws { try catalogue.engine } }

  // MARK: Changes

  /// Reads how far the database is. Other daemons may have moved it on.
  package func refresh() throws -> IndexProgress {
    if let shared = try engine as? PostgreSQLEngine { progress = try shared.load() }
    return progress
  }

  /// Applying a message twice has no effect. In a database it is one transaction.
  ///
  /// - Returns: nil if the database has changed since ``refresh()``. Nothing was applied then.
  package func apply(_ message: ObjectChanges, keys: KeyRing) throws -> IndexProgress? {
    guard let shared = try engine as? PostgreSQLEngine else {
      try change(message, keys)
      return progress
    }
    let before = progress
    guard message.startsAgain || !message.changes.isEmpty || message.position != before.position
    else { return before }
    do {
      return try shared.update(startsAgain: message.startsAgain) {
        try change(message, keys)
        try catalogue.summariseChanges()
        return progress
      }
    } catch {
      progress = before
      opened = SQLCatalogue(shared)
      throw error
    }
  }

  private func change(_ message: ObjectChanges, _ keys: KeyRing) throws {
    let endsListing = progress.follow(message)
    let openers = (ImageOpener(keys: keys), DescriptorOpener(keys))
    for change in message.changes {
      guard let id = ObjectID(change.objectID) else { continue }
      if let record = change.record { progress.noteKeys(of: record, missingIn: keys) }
      try set(change.record.flatMap { $0.objectID == change.objectID ? $0 : nil }, of: id, openers)
    }
    // A database keeps its rows during a new listing. Those that were not listed go at its end.
    var last: [UInt8] = []
    while endsListing, progress.listing > 1 {
      let ids = try engine.all(
        "SELECT id FROM images WHERE id > ? AND listing < ? ORDER BY id LIMIT 1000",
        [.blob(last), .integer(progress.listing)]
      ) { $0.blob(0) }
      guard let next = ids.last else { break }
      for id in ids.compactMap(ObjectID.init) { try set(nil, of: id, openers) }
      try catalogue.summariseChanges()
      last = next
    }
  }

  private func set(
    _ record: ObjectRecord?, of id: ObjectID, _ openers: (ImageOpener, DescriptorOpener)
  )
    throws
  {
    let (engine, key) = (try engine, DatabaseValue.blob(id.bytes))
    let digest =
      tables == nil ? nil : record.flatMap { Int64(bigEndian: sha256($0.encoded()), at: 0) }
    let old = try engine.entry(of: id)
    if let old, old.digest == digest, old.isReadable {
      return try engine.run(
        "UPDATE images SET listing = ? WHERE id = ?", [.integer(progress.listing), key])
    }
    try engine.removePictures(of: id, isKnown: old != nil)
    if old != nil || record == nil { (engine as? PostgreSQLEngine)?.noteRemoval(of: id) }
    if let old {
      old.add(to: &progress.counts, -1)
      try engine.run("DELETE FROM images WHERE id = ?", [key])
      try catalogue.remove(id)
    }
    // A record that is only sealed anew stays in its heads.
    var labels: [Label] = []
    if let record, let entry = try insert(record, id, digest ?? 0, openers, labels: &labels) {
      entry.add(to: &progress.counts, 1)
      try engine.insert(entry, of: id, listing: progress.listing)
    }
    try progress.labels.set(labels, of: id, isNew: old == nil, in: engine)
  }

  /// - Parameter labels: gets those from which heads learn.
  private func insert(
    _ record: ObjectRecord, _ id: ObjectID, _ digest: Int64,
    _ openers: (ImageOpener, DescriptorOpener), labels: inout [Label]
  ) throws -> ImageEntry? {
    let image = openers.0.entry(for: record)
    var entry = ImageEntry(digest: digest, files: record.isPack ? record.visibleFiles : 1)
    if image.tags == nil {
      guard progress.counts.unreadableRecords < Self.maximumUnreadable else {
        progress.counts.isFull = true
        return nil
      }
      entry.flags.insert(.unopened)
      entry.site = record.collectionName.site.shortened(toBytes: 63).filter { $0 != "\0" }
    }
    var file = CatalogueFile(id: id, image: image, slices: max(1, image.tags?.frames ?? 1))
    if record.isPack {
      entry.flags.insert(.pack)
      let files = Array(record.files.prefix(ObjectLimits.files))
      file.slices = UInt32(entry.files)
      file.pack = CataloguePack(
        image: image, record: ObjectRecord(fileCount: record.fileCount, files: files))
    }
    if record.pictures.isEmpty {
      (file.slices, entry.flags) = (0, entry.flags.union(.withoutPictures))
    }
    let place = SeriesPlace(
      series: try catalogue.insert(file, lastSeries: &progress.lastSeries),
      plane: Condition.number(ofPlane: image.tags?.dicom?.plane ?? ""),
      traits: Traits(image.tags?.dicom ?? DicomAttributes()).rawValue)
    let pictures = OpenedPictures(
      record, id, at: place, owner: try engine.hash([record.collectionName.owner]),
      codeSpace: coding.codeSpace, encoder: coding.encoder, opener: openers.1)
    entry.failures = pictures.failures
    guard !pictures.entries.isEmpty, try engine.insert(pictures.entries) else {
      entry.failures += pictures.entries.count
      return entry
    }
    entry.flags.insert(.searchable)
    if record.coding.model != coding.model { entry.flags.insert(.toRecode) }
    guard coding.encoder != 0 else { return entry }
    if record.coding.encoder != coding.encoder {
      entry.flags.insert(.toEmbed)
    } else if !record.withheld, record.pictures.contains(where: { !$0.sealedEmbedding.isEmpty }) {
      labels = image.tags?.labels(sharedBy: record.pictures) ?? []
    }
    return entry
  }

  private func committed() throws -> SQLCatalogue {
    let catalogue = try catalogue
    if try catalogue.summariseChanges() { try (catalogue.engine as? EmbeddedEngine)?.commit() }
    return catalogue
  }

  /// Does the work now that the next read would do first.
  package func commit() throws { _ = try committed() }

  // MARK: Reads

  /// The pictures of the series that meet the condition.
  package func pictures(meeting condition: Condition) throws -> SearchedPictures {
    let series = condition.admitsAll ? nil : try committed().engine.numbers(meeting: condition)
    return SearchedPictures(
      source: try engine.candidates,
      scope: SearchScope(
        series: series, planes: condition.planes, doubted: condition.doubted.rawValue))
  }

  /// A picture of the image, or nil if searches do not find it.
  package func picture(of id: ObjectID) throws -> DescriptorSet.Entry? {
    try engine.pictures(of: id).first
  }

  package var labelStamps: [String: LabelLedger.Stamp] { progress.labels.stamps }

  /// The key slices that have a label of this key, in the order of their ids, which are random. It
  /// stops when there are enough for a head.
  package func labelledPictures(of key: String) throws -> (LabelLedger.Stamp, [LabelledPicture])? {
    guard let stamp = labelStamps[key] else { return nil }
    var (pictures, numbers, last): ([LabelledPicture], [String: Int], [UInt8]) = ([], [:], [])
    while pictures.count < Head.maximumPictures {
      let page = try engine.all(
        "SELECT id, value FROM labels WHERE key = ? AND id > ? ORDER BY id LIMIT 500",
        [.text(key), .blob(last)]
      ) { (id: ObjectID($0.blob(0)), value: $0.text(1)) }
      guard let next = page.last?.id else { break }
      last = next.bytes
      for case (let id?, let value) in page where pictures.count < Head.maximumPictures {
        let label = numbers[value] ?? numbers.count
        numbers[value] = label
        for entry in try engine.pictures(of: id) {
          guard let embedding = entry.embedding else { continue }
          pictures.append(
            LabelledPicture(
              embedding: embedding, descriptor: entry.descriptor, patient: entry.patient,
              label: label))
        }
      }
    }
    return (stamp, pictures)
  }

  /// The latest studies come first, and series without a date last.
  /// - Parameter position: that of the last row of the previous page, or 0.
  package func series(meeting condition: Condition, after position: Int64 = 0, limit: Int) throws
    -> [SeriesRow]
  {
    try committed().series(meeting: condition, after: position, limit: limit)
  }

  package func counts(meeting condition: Condition) throws -> FilterCounts {
    try committed().counts(meeting: condition)
  }

  /// Files and packs in the order of their instance numbers, without their reports.
  package func files(ofSeries number: UInt32, from offset: Int, limit: Int) throws -> [FileEntry] {
    try committed().files(ofSeries: number, from: offset, limit: limit)
  }

  /// Those of the files that the catalogue has.
  package func files(_ ids: [ObjectID]) throws -> [FileEntry] {
    let catalogue = try committed()
    return try ids.compactMap(catalogue.file)
  }

  /// Those of the images that belong to another site.
  package func images(_ ids: [ObjectID], outside site: String) throws -> [ObjectID] {
    try files(ids).filter { Identity.site(of: $0.owner) != site }.compactMap {
      ObjectID($0.objectID)
    }
  }

  package func slice(_ id: ObjectID) throws -> CatalogueSlice? { try committed().slice(id) }

  package var hasPacks: Bool { progress.counts.packs > 0 }

  package func isPack(_ id: ObjectID) throws -> Bool {
    try hasPacks && engine.entry(of: id)?.flags.contains(.pack) == true
  }

  /// The id of the file that has a picture: the image itself, or a file of that pack.
  package func file(at frame: UInt32, of id: ObjectID) throws -> ObjectID? {
    try isPack(id) ? committed().fileID(frame, ofPack: id) : id
  }

  /// - Parameter file: its description; nil finds a key slice.
  package func slice(_ number: UInt32, ofPack id: ObjectID, file: FileEntry? = nil) throws
    -> CatalogueSlice?
  {
    try committed().slice(number, ofPack: id, file: file)
  }

  package func slices(_ ids: [ObjectID]) throws -> [CatalogueSlice?] { try ids.map(slice) }
}

extension ImageIndex {
  package init(for models: ModelSet, in database: IndexDatabase? = nil) {
    let coding = Coding(
      codeSpace: models.model.codeSpace, model: models.model.id, encoder: models.encoder?.id ?? 0)
    self.init(coding: coding, in: database)
  }

}
