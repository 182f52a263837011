import Base
import Enrollment
import ImagePipeline
import Keys
import Messages
import RPC
import SQLite
import Similarity
import SiteMessages
import Words

/// The index of a user's daemon: the descriptors and the catalogue of all files that it can open.
/// Changes from the masters fill both.
///
/// The actor has a thread of its own, because its calls to SQLite or PostgreSQL block. An index in
/// memory must be discarded after an error. An index in PostgreSQL throws `IndexDatabaseFailed` and
/// stays usable.
package actor CatalogueIndex {
  /// The model of the queries, and the id of `encoders`, whose embeddings the index keeps.
  private let coding: Coding
  private let encoders: EncoderTable
  private let lists: WordLists
  /// The index's tables in PostgreSQL, or nil if the index is embedded in this process.
  package nonisolated let tables: SharedTables?
  /// The folder in which an embedded index is saved, or nil if it is not saved.
  private let folder: IndexFolder?
  package nonisolated let damage = IndexDamage()
  private let queue = BlockingQueue()
  private var opened: SQLCatalogue?
  private(set) var progress = IndexProgress()
  /// Whether a change since the checkpoint was refused or did not open. The index then knows more
  /// about an object than its last change says.
  private var hasDistrustedChange = false
  /// Whether the text index has terms of erased series, which must not reach the disk again.
  private var hasErasedTerms = false
  /// Whether ``load(keys:)`` had to build the text index, which a new checkpoint would spare.
  package private(set) var hasRebuiltTexts = false
  /// The most unreadable records in the index. This limits the memory, because a malicious master
  /// could send any number of records.
  private static let maximumUnreadable = 1_000_000

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    queue.asUnownedSerialExecutor()
  }

  package init(
    coding: Coding, lists: WordLists = .builtIn, in database: IndexDatabase? = nil,
    savedIn folder: IndexFolder? = nil, encoders: EncoderTable = EncoderTable()
  ) {
    self.encoders = encoders
    self.folder = folder
    self.lists = lists
    self.coding = coding
    tables = database.map { SharedTables($0, coding: coding, lists: lists) }
  }

  private var catalogue: SQLCatalogue {
    get throws {
      if let opened { return opened }
      let catalogue = SQLCatalogue(
        try tables.map { PostgreSQLEngine($0, lists) }
          ?? EmbeddedEngine(lists, PictureStore(in: folder, damage: damage)))
      opened = catalogue
      return catalogue
    }
  }

  private var engine: any IndexEngine { get throws { try catalogue.engine } }

  // MARK: Changes

  /// Returns the index's counts of files, and its position in the masters' stream of changes. If
  /// the index is in PostgreSQL, both are read from there first, because other daemons may have
  /// applied further changes.
  package func refresh() throws -> IndexProgress {
    if let shared = try engine as? PostgreSQLEngine { progress = try shared.load() }
    return progress
  }

  /// Applies a message of the masters' stream of changes to the index. Applying a message twice has
  /// no effect. In a database, a message is one transaction. `keys` decrypt its records, and
  /// `watch` is told if it has a row in an older version than the masters have sent before.
  /// `reports` has the texts of its long reports by their keys.
  ///
  /// - Returns: the new progress, or nil if another daemon has changed the index in PostgreSQL
  ///   since ``refresh()``. Nothing was applied then.
  package func apply(
    _ message: ObjectChanges, keys: KeyRing, watch: ReplayWatch = ReplayWatch(),
    reports: [[UInt8]: String] = [:]
  ) throws -> IndexProgress? {
    try catalogue.reports.longTexts = reports
    defer { opened?.reports.longTexts = [:] }
    guard let shared = try engine as? PostgreSQLEngine else {
      try change(message, keys, watch)
      return progress
    }
    let before = progress
    guard message.startsAgain || !message.changes.isEmpty || message.position != before.position
    else { return before }
    do {
      return try shared.update(startsAgain: message.startsAgain) {
        try change(message, keys, watch)
        try catalogue.summariseChanges()
        return progress
      }
    } catch {
      progress = before
      opened = SQLCatalogue(shared)
      throw error
    }
  }

  private func change(_ message: ObjectChanges, _ keys: KeyRing, _ watch: ReplayWatch) throws {
    let endsListing = progress.follow(message)
    for change in message.changes {
      guard let id = ObjectID(change.objectID) else { continue }
      if let record = change.record { progress.noteKeys(of: record, missingIn: keys) }
      try set(
        change.record.flatMap { $0.objectID == change.objectID ? $0 : nil }, of: id, keys, watch)
    }
    // A database keeps its rows during a new listing. Those that were not listed go at its end.
    var last: [UInt8] = []
    while endsListing, progress.listing > 1 {
      let ids = try engine.all(
        "SELECT id FROM records WHERE id > ? AND listing < ? ORDER BY id LIMIT 1000",
        [.blob(last), .integer(progress.listing)]
      ) { $0.blob(0) }
      guard let next = ids.last else { break }
      for id in ids.compactMap(ObjectID.init) { try set(nil, of: id, keys, watch) }
      try catalogue.summariseChanges()
      last = next
    }
  }

  private func set(_ record: ObjectRecord?, of id: ObjectID, _ keys: KeyRing, _ watch: ReplayWatch)
    throws
  {
    let engine = try engine
    let key = DatabaseValue.blob(id.bytes)
    let digest =
      tables == nil ? nil : record.flatMap { Int64(bigEndian: sha256($0.encoded()), at: 0) }
    let old = try engine.entry(of: id)
    if let old, old.digest == digest, old.isReadable {
      return try engine.run(
        "UPDATE records SET listing = ? WHERE id = ?", [.integer(progress.listing), key])
    }
    let opened = record.map { OpenedRecord($0, id: id, keys: keys) }
    if let object = opened?.object, !object.isOwn {
      progress.noteGrant(of: object.common, in: keys)
    }
    // A new listing may come from restored masters, so the versions before it do not bind.
    let binding = old?.listing == progress.listing ? old?.versions : nil
    if let former = old?.versions ?? watch.formerVersions[id],
      let row = try opened?.view?.replayedRow(since: ObjectRecord(decoding: former))
    {
      watch.report(row, binding == nil)
      if binding != nil {
        hasDistrustedChange = true
        return
      }
    }
    if old != nil, !labelStamps.isEmpty, let patient = opened?.object.common.patientID,
      try catalogue.object(id)?.common.patientID ?? patient != patient
    {
      progress.labels.regroup()
    }
    // The object's labels may now belong to the head of another encoder.
    if encoders.all.count > 1, old?.flags.contains(.toEmbed) == true, !labelStamps.isEmpty,
      try engine.pictures(of: id).contains(where: { $0.embedding != nil })
    {
      progress.labels.regroup()
    }
    try engine.removePictures(of: id, isKnown: old != nil)
    if old != nil || record == nil { (engine as? PostgreSQLEngine)?.noteRemoval(of: id) }
    let before = progress.counts
    let series = try old.flatMap { try catalogue.remove(id, $0, from: &progress.counts) }
    defer { progress.noteChange(to: opened, inSeries: series, since: before) }
    var labels: [UInt16: [Label]] = [:]
    if let opened, var entry = try insert(opened, digest: digest ?? 0, labels: &labels) {
      // A damaged record must neither raise the known versions nor make the index forget them.
      if entry.flags.contains(.unopened) || entry.versions.isEmpty {
        entry.versions = binding ?? []
        if !entry.versions.isEmpty { hasDistrustedChange = true }
      }
      entry.add(to: &progress.counts, 1)
      try engine.insert(entry, of: id)
    }
    try progress.labels.set(labels, of: id, isNew: old == nil, in: engine)
  }

  /// Adds a record's object and pictures to the index. Returns its row for the table `records`, or
  /// nil if the record is left out.
  ///
  /// - Parameter labels: receives the labels from which heads learn, by the number of their file.
  private func insert(_ opened: OpenedRecord, digest: Int64, labels: inout [UInt16: [Label]]) throws
    -> RecordEntry?
  {
    if let files = opened.leftOutFiles {
      // The count shows that the index is complete, and the versions reveal a replay.
      return RecordEntry(
        digest: 0, listing: progress.listing, files: files, flags: .withoutPictures,
        versions: opened.view.flatMap { $0.flaw == nil ? $0.versions.encoded() : nil } ?? [])
    }
    let object = opened.object
    var entry = RecordEntry(
      digest: digest, listing: progress.listing, files: object.layout.visibleCount)
    guard entry.files > 0 else { return nil }
    if !object.common.problem.isEmpty {
      guard progress.counts.unreadableRecords < Self.maximumUnreadable else {
        progress.counts.isFull = true
        return nil
      }
      entry.flags.insert(.unopened)
      entry.site = object.common.site.shortened(toBytes: 63).filter { $0 != "\0" }
    }
    let series = try catalogue.insert(object, opened.view, lastSeries: &progress.lastSeries)
    guard let view = opened.view else {
      entry.failures = opened.pictureCount
      return entry
    }
    entry.versions = view.versions.encoded()
    if view.isWithheld { entry.flags.insert(.withheld) }
    if view.isWithheld, view.flaw == nil { entry.withheldStudy = try catalogue.studyHash(view) }
    if view.visiblePictures.isEmpty { entry.flags.insert(.withoutPictures) }
    let dicom = object.common.metadata?.dicom ?? DicomAttributes()
    let place = PictureProperties(
      series: series, plane: Condition.number(ofPlane: dicom.plane), traits: Traits(dicom).rawValue)
    let patient = try engine.hash([view.record.site, view.lineage.patient.description])
    let pictures = OpenedPictures(view, at: place, patient: patient, coding: coding, encoders)
    entry.failures = pictures.failures
    guard !pictures.entries.isEmpty, try engine.insert(pictures.entries) else {
      entry.failures += pictures.entries.count
      return entry
    }
    entry.flags.insert(.searchable)
    if view.record.coding.model != coding.model { entry.flags.insert(.toRecode) }
    if encoders.awaitsEmbeddings(view, isOwn: object.isOwn) { entry.flags.insert(.toEmbed) }
    for picture in pictures.entries where picture.embedding != nil && view.teachesHeads {
      labels[picture.file] = object.layout.id(of: UInt32(picture.file)).map {
        object.labels(of: $0)
      }
    }
    return entry
  }

  /// Returns, for each object in a message from the masters, the encoded version numbers of its
  /// rows as this index knows them. A new index that replaces this one gets the result, so that it
  /// notices if masters send a row in an older version than before.
  package func versions(ofObjectsIn message: ObjectChanges) throws -> [ObjectID: [UInt8]] {
    try message.changes.compactMap { ObjectID($0.objectID) }.reduce(into: [:]) {
      $0[$1] = try engine.entry(of: $1)?.versions
    }
  }

  /// Returns whether the index has each row of these records of one object, in the same version.
  package func hasRows(of records: [ObjectRecord], of id: ObjectID) throws -> Bool {
    guard let entry = try engine.entry(of: id) else { return false }
    let known = try ObjectRecord(decoding: entry.versions).rows.map { ($0.name, $0.version) }
    let versions = Dictionary(known) { $1 }
    return records.flatMap(\.rows).allSatisfy { versions[$0.name] == $0.version }
  }

  func committed() throws -> SQLCatalogue {
    let catalogue = try catalogue
    if try catalogue.summariseChanges() { try (catalogue.engine as? EmbeddedEngine)?.commit() }
    return catalogue
  }

  /// Updates the catalogue's description of each series whose objects have changed. The next read
  /// of the catalogue would otherwise do this first.
  package func commit() throws { _ = try committed() }

  // MARK: Checkpoints

  /// Replaces the index with the copy (the checkpoint) that was saved in its folder. Throws if that
  /// copy is damaged, or has records of another site whose grant has ended.
  ///
  /// - Returns: the saved counts, and the position in the masters' changes that was given to
  ///   ``save(at:keys:purges:)``; or nil if there is no checkpoint.
  package func load(keys: KeyRing) throws -> (progress: IndexProgress, mark: ObjectChanges)? {
    guard let saved = try folder?.read(schema: IndexSchema.name(coding, lists), keys: keys) else {
      return nil
    }
    guard !saved.0.progress.hasOpenedMore(than: keys) else {
      throw RPCError(.failedPrecondition, "a grant has ended")
    }
    let mark = try ObjectChanges(decoding: saved.0.mark)
    let engine = try EmbeddedEngine(lists, PictureStore(in: folder, damage: damage), from: saved)
    let loaded = SQLCatalogue(engine)
    if saved.0.texts == nil {
      try loaded.indexAll()
      try engine.commit()
      hasRebuiltTexts = true
    }
    opened = loaded
    progress = saved.0.progress
    return (progress, mark)
  }

  /// Saves an encrypted copy of the index (a checkpoint) to its folder. Does nothing if the index
  /// is in PostgreSQL or has no folder. The caller must apply no change until this returns.
  ///
  /// - Parameters:
  ///   - mark: the position in the masters' changes, which ``load(keys:)`` returns later.
  ///   - keys: the keys that seal the checkpoint.
  ///   - purges: whether to compact the index of the text search first, so that the copy has no
  ///     words of deleted series and reports.
  package func save(at mark: ObjectChanges, keys: KeyRing, purges: Bool = false) async throws {
    guard let folder, let engine = try committed().engine as? EmbeddedEngine else { return }
    if purges || hasErasedTerms { try engine.texts.forgetDeletedTerms() }
    var (manifest, files) = try await engine.save(in: folder, on: self)
    manifest.progress = progress
    manifest.mark = mark.encoded()
    try folder.write(manifest, with: files, schema: IndexSchema.name(coding, lists), keys: keys)
    hasDistrustedChange = false
    hasErasedTerms = false
    hasRebuiltTexts = false
  }

  /// Removes the objects that have changed since the checkpoint from its files, and writes nothing
  /// else. The caller keeps their last changes, which a start then applies as new objects.
  ///
  /// - Returns: false if only a new checkpoint can do that.
  package func removeFromCheckpoint(_ changed: Set<ObjectID>, keys: KeyRing) throws -> Bool {
    guard let folder, !hasDistrustedChange, let engine = try engine as? EmbeddedEngine else {
      return false
    }
    hasErasedTerms = true
    try folder.remove(changed, using: engine, schema: IndexSchema.name(coding, lists), keys: keys)
    return true
  }

  /// Rewrites the index's files of pictures (segments) that still hold removed pictures. Other
  /// calls can run between two segments. Does nothing if the index is in PostgreSQL.
  ///
  /// - Parameter onlyLost: whether to leave the segments whose removed pictures are stored again.
  package func compact(onlyLost: Bool) async throws {
    guard let store = try (engine as? EmbeddedEngine)?.store else { return }
    for number in onlyLost ? store.segmentsWithLostPictures : store.segmentsWithRemovals {
      try Task.checkCancellation()
      try store.compact(number)
      await Task.yield()
    }
  }

  // MARK: Reads

  /// Returns the pictures that a search may compare: those of the series that meet the condition.
  package func pictures(meeting condition: Condition) throws -> SearchedPictures {
    let series = condition.admitsAll ? nil : try committed().engine.numbers(meeting: condition)
    return SearchedPictures(
      source: try engine.candidates,
      scope: SearchScope(
        series: series, planes: condition.planes,
        penalisedTraits: condition.penalisedTraits.rawValue, encoders: condition.encoders))
  }

  /// Returns the descriptors and embeddings of an object's searchable pictures.
  package func pictures(of id: ObjectID) throws -> [DescriptorSet.Entry] {
    try engine.pictures(of: id)
  }

  /// Returns the boxes that people have drawn on frames of these series, at most 64 for each
  /// series. `numbers` are the catalogue's numbers of the series.
  package func findings(inSeries numbers: [UInt32]) throws -> [[MarkedFinding]] {
    try numbers.map(catalogue.findings)
  }

  /// A version stamp for each label key from which a head can be fitted, such as `diagnosis`. A
  /// stamp changes when labels with its key change, and the key's head must then be fitted again.
  package var labelStamps: [String: LabelLedger.Stamp] { progress.labels.stamps }

  /// Returns the examples from which a head for a label key is fitted: the pictures that have an
  /// embedding of the encoder in `slot`, and such a label. Objects are read in the order of their
  /// random ids, until `Head.maximumPictures` is reached.
  ///
  /// - Returns: the version of the key's labels, the pictures, and the label value of each class;
  ///   or nil if ``labelStamps`` lacks the key.
  package func labelledPictures(of key: String, slot: UInt8 = 0) throws -> (
    stamp: LabelLedger.Stamp, pictures: [LabelledPicture], values: [String]
  )? {
    guard let stamp = labelStamps[key] else { return nil }
    var pictures: [LabelledPicture] = []
    var numbers: [Int64: Int] = [:]
    var values: [String] = []
    var last: [UInt8] = []
    while pictures.count < Head.maximumPictures {
      let page = try engine.all(
        "SELECT id, classes FROM labels WHERE key = ? AND id > ? ORDER BY id LIMIT 500",
        [.text(key), .blob(last)]
      ) { (id: ObjectID($0.blob(0)), classes: FileClasses(bytes: $0.blob(1))) }
      guard let next = page.last?.id else { break }
      last = next.bytes
      for case (let id?, let classes) in page where pictures.count < Head.maximumPictures {
        for entry in try engine.pictures(of: id) where entry.place.encoder == slot {
          guard let embedding = entry.embedding, let value = classes.ofFile[entry.file] else {
            continue
          }
          let label = numbers[value] ?? numbers.count
          if numbers.updateValue(label, forKey: value) == nil {
            let file = try catalogue.object(id)?.file(UInt32(entry.file))
            values.append(file?.entry.metadata?.labels[key] ?? "")
          }
          pictures.append(
            LabelledPicture(
              embedding: embedding, descriptor: entry.descriptor, patient: entry.patient,
              label: label))
        }
      }
    }
    // The order decides the folds. Equal pictures must give equal heads, in any objects.
    let order = pictures.map { Checksum.crc32c($0.descriptor.bytes) }
    return (stamp, zip(order, pictures).sorted { $0.0 < $1.0 }.map(\.1), values)
  }

  /// Returns a page of the series that meet the condition. The latest studies come first, and
  /// series without a date last.
  ///
  /// - Parameter position: the ``SeriesRow/position`` of the last series of the previous page, or 0
  ///   for the first page.
  package func series(meeting condition: Condition, after position: Int64 = 0, limit: Int) throws
    -> [SeriesRow]
  {
    try committed().series(meeting: condition, after: position, limit: limit)
  }

  /// Returns how many of the series that meet the condition have each value of an attribute, each
  /// site and each label. Only the latest 50,000 such series are counted, and only the 12 most
  /// frequent values of each property are returned.
  package func counts(meeting condition: Condition) throws -> FilterCounts {
    try committed().counts(meeting: condition)
  }

  /// Returns a condition that also requires a series to belong to one of these patients, studies
  /// and series.
  package func narrowed(_ condition: Condition, to subjects: [Subject]) throws -> Condition {
    condition.narrowed(toAny: try Set(subjects).map(committed().facet))
  }

  /// Returns the ids of a series' objects, in the order of their first instance numbers.
  package func objects(ofSeries number: UInt32) throws -> [ObjectID] {
    try catalogue.objects(ofSeries: number)
  }

  package func objects(_ ids: [ObjectID]) throws -> [CatalogueObject?] {
    try ids.map(catalogue.object)
  }

  /// Returns the catalogue's file for each id, or nil for an unknown id. A stored file can be
  /// unknown too, because the masters send the ids of only some files of an object. If several
  /// sites have an id, the own site's file is preferred.
  package func files(_ ids: [FileID]) throws -> [CatalogueFile?] { try ids.map(catalogue.file) }

  /// Returns ids of the own site's patients, studies, series or files that begin with the prefix:
  /// at most two file ids, or the other ids of up to 1,000 objects, possibly repeated. This is
  /// slow, and is meant for an outage of the masters.
  package func ownIDs(startingWith prefix: IDPrefix) throws -> [[UInt8]] {
    try catalogue.ownIDs(startingWith: prefix)
  }

  /// Returns the series of each file and the file's place in it, or nil if the catalogue no longer
  /// has the file.
  ///
  /// - Parameter text: the words of a text search, or an empty string. The description of each
  ///   series then quotes the parts of its texts, such as its report, in which these words occur.
  package func slices(of files: [CatalogueFile], quoting text: String = "") throws
    -> [CatalogueSlice?]
  {
    let words = try engine.words
    defer { words.forgetTexts() }
    let query = text.isEmpty ? nil : words.query(text)
    return try files.map { try committed().slice(of: $0, quoting: query) }
  }

  /// Returns whether an object that was fetched from the masters (`view`) must be withheld from use
  /// according to the index, for example because its patient has objected.
  ///
  /// That is so in three cases:
  /// - The index has marked this object as withheld.
  /// - The index has marked an undamaged object of the same study as withheld.
  /// - The index's record of the object is damaged, and `view` has a row in an older version than
  ///   the index has seen.
  package func contradictsConsent(of view: CaseView) throws -> Bool {
    if let known = try engine.entry(of: view.id) {
      if known.flags.contains(.withheld) { return true }
      if known.flags.contains(.unopened),
        try view.replayedRow(since: ObjectRecord(decoding: known.versions)) != nil
      {
        return true
      }
    }
    let study = try catalogue.studyHash(view)
    return try engine.first(
      "SELECT 1 FROM records WHERE withheld_study = ? AND withheld_study <> 0 LIMIT 1",
      [.integer(study)]
    ) { _ in true } ?? false
  }
}
