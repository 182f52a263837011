import Base
import Keys
import Messages

/// An object joined with its rows: the one place that says what its files are, who their patient
/// is, and which labels and consent apply (docs/design/archive.md, section 3).
///
/// All values are authentic, with two exceptions. Only ``open(_:)`` verifies the ids in an object
/// of several files. With a ``flaw``, study and patient may be only what the master says.
///
/// This is a class because a copy of all its arrays is slow.
public final class CaseView: Sendable {
  public let record: ObjectRecord
  public let id: ObjectID
  public let lineage: Lineage
  /// Original at the own site, and pseudonymised elsewhere.
  public let summary: ObjectSummary
  /// The numbers of the files that are removed or gone.
  public let hidden: Set<UInt32>
  private let joined: JoinedRows
  private let isPseudonymisedView: Bool
  /// The keys open only pseudonymised files, and these are none. They count as withheld and hidden.
  private let isLeftOut: Bool
  /// The study's Patient ID as a label, if the files state none.
  private let patientLabels: [Label]

  /// Opens the record. This is fast enough for an event loop.
  public init(_ record: ObjectRecord, keys ring: KeyRing) throws(PipelineError) {
    guard let id = ObjectID(record.objectID) else {
      throw .malformedRecord("it has an id of \(record.objectID.count) bytes")
    }
    let joined = try JoinedRows(record, keys: ring)
    var summary = try Self.summary(of: record, joined.keys)
    isPseudonymisedView = ring.opensOnlyPseudonymised
    isLeftOut = ring.opensOnlyPseudonymised && !Self.suitsResearch(summary.common, joined)
    if isLeftOut { summary.common = FileMetadata() }
    self.summary = summary
    self.record = record
    self.id = id
    self.joined = joined
    lineage = joined.lineage
    let isUnstated = !joined.patient.isEmpty && summary.common?.patientIDs.isEmpty == true
    patientLabels = isUnstated ? [Label(key: Label.patient, value: joined.patient)] : []
    let numbers = joined.object.removed + record.files.filter(\.isGone).map(\.number)
    hidden = isLeftOut ? Set(0..<record.fileCount) : Set(numbers.filter { $0 < record.fileCount })
  }

  /// The rules for other sites. If the pixels may show text or a face, an owner's rule must have
  /// admitted the object to a collection (docs/formats/pseudonym.md).
  private static func suitsResearch(_ files: FileMetadata?, _ joined: JoinedRows) -> Bool {
    guard let files, files.pseudonymised, files.staysAtSite.isEmpty, !joined.isWithheld else {
      return false
    }
    return joined.isShared || !files.burntInText && !files.mayShowFace
  }

  /// Fetches newer keys first if the record needs them.
  public convenience init(_ record: ObjectRecord, keys source: KeySource)
    async throws(PipelineError)
  {
    try self.init(record, keys: await source.ring(opening: record.rows, at: record.site))
  }

  private static func summary(of record: ObjectRecord, _ keys: ObjectKeys) throws(PipelineError)
    -> ObjectSummary
  {
    var summary: ObjectSummary = try PartCipher(summaryUnder: keys.own ?? keys.shared)
      .open(keys.own == nil ? record.sharedSummary : record.sealedSummary, "the summary")
    let count = summary.instanceNumbers.count
    guard let common = summary.common, (1...ObjectLimits.files).contains(count),
      count == record.fileCount, record.files.allSatisfy({ $0.number < count }),
      record.pictures.allSatisfy({ $0.file < count }),
      count > 1 || record.files.allSatisfy({ $0.isGone || $0.fileID == summary.fileID })
    else { throw .malformedRecord("its summary describes other files") }
    try common.check(isOfOneFile: count == 1)
    // A dishonest owner could fill the catalogues of other sites with texts.
    summary.common?.header = []
    if keys.own == nil { summary.common?.labels = [] }
    return summary
  }

  // MARK: Consent and state

  /// The patient has objected, or that cannot be ruled out because a row is damaged.
  public var isWithheld: Bool { joined.isWithheld || isLeftOut }

  /// The collection through which the object is shared now, or else the default one.
  public var collection: String {
    joined.isShared ? joined.object.collection : CollectionName.defaultName
  }

  /// Why some rows could not be opened. The files can still be read, but have no labels.
  public var flaw: PipelineError? { joined.flaw }

  /// The rows that have opened. Other sites have none.
  public var rows: [RowName: PlainRow] { joined.plain }

  public var visibleFiles: Int { Int(record.fileCount) - hidden.count }

  public var visiblePictures: [SearchablePicture] {
    hidden.isEmpty ? record.pictures : record.pictures.filter { !hidden.contains($0.file) }
  }

  /// Opens and seals the descriptors, embeddings and regions of the object.
  public func pictureCipher() -> PictureCipher { PictureCipher(joined.keys) }

  /// Verifies what reading a file does not need: all rows, the parts for other sites, the tokens,
  /// and the pictures with their regions. The record must be the first part of an `ObjectSample`.
  public func verify(recordDigest: [UInt8], keys ring: KeyRing) throws(PipelineError) {
    if let flaw { throw flaw }
    guard recordDigest == summary.recordDigest || recordDigest.isEmpty && !hidden.isEmpty else {
      throw .malformedRecord("its ids, tokens or lengths are not those of its upload")
    }
    guard record.pictures.count >= summary.pictureCount || !hidden.isEmpty else {
      throw .malformedRecord("it has lost a picture")
    }
    try joined.verifySharedParts(of: record, RowCipher(site: record.site, keys: ring))
    _ = try Self.summary(of: record, ObjectKeys(shared: joined.keys.shared))
    let cipher = pictureCipher()
    for picture in visiblePictures {
      let regions = DescribedRegions(
        file: picture.file, frame: picture.frame, encoder: picture.encoder,
        sealedRegions: picture.sealedRegions)
      let embedding = cipher.embedding(of: picture, encoder: picture.encoder)
      guard cipher.descriptor(of: picture) != nil,
        picture.sealedEmbedding.isEmpty || embedding != nil,
        picture.sealedRegions.isEmpty || cipher.regions(regions) != nil
      else { throw .sealBroken("a picture of file \(picture.file)") }
    }
  }

  /// A row that an earlier record of this object had in a newer version, or with other content. A
  /// master has then replayed or omitted it, or was restored to an earlier time.
  public func replayedRow(since earlier: ObjectRecord) -> RowName? {
    let present = Dictionary(record.rows.map { ($0.name, $0) }) { first, _ in first }
    let files = earlier.files.filter { !hidden.contains($0.number) }.map(\.fileID)
    let relevant = Set([id.bytes] + lineage.subjects.map(\.bytes) + joined.consents + files)
    return earlier.rows.first { old in
      guard let new = present[old.name] else { return relevant.contains(old.id) }
      return new.version < old.version || new.version == old.version && new.command != old.command
    }?.name
  }

  // MARK: Labels

  /// The stored labels of patient, study and series, and those of a file, each with its level.
  public func storedLabels(of file: FileID? = nil) -> [Label] { levels(of: file).flatMap { $0 } }

  /// The stored labels, and the patient of a file without DICOM attributes, which only its study
  /// may know.
  public func exportedLabels(of file: FileID?) -> [Label] {
    labels().filter { $0.key == Label.patient && $0.level == .unspecified } + storedLabels(of: file)
  }

  /// The labels that apply to a file, or without one to the series. For each key the narrowest
  /// level counts.
  public func labels(of file: FileID? = nil) -> [Label] {
    var levels = levels(of: file)
    // A report of the whole study must not hide the text of a file that is a report itself.
    levels.insert(summary.common?.labels ?? [], at: levels.count - (file == nil ? 0 : 1))
    return levels.reduce(patientLabels) { $0.overridden(by: $1) }
  }

  private func levels(of file: FileID?) -> [[Label]] {
    (lineage.subjects + (file.map { [.file($0)] } ?? [])).map { joined.labels[$0] ?? [] }
  }

  // MARK: Files

  /// What all files have in common, with the labels of the series.
  public var common: FileMetadata {
    var metadata = summary.common ?? FileMetadata()
    metadata.labels = labels()
    return metadata
  }

  /// What the record says about a file. If the object has several, the file's name, size, digest
  /// and instance UID are missing.
  public func metadata(of file: ObjectFile) -> FileMetadata {
    var metadata = summary.common ?? FileMetadata()
    metadata.labels = labels(of: FileID(file.fileID))
    if record.fileCount > 1 { metadata.fileBytes = 0 }
    metadata.dicom?.instanceNumber = summary.instanceNumbers.dropFirst(Int(file.number)).first ?? 0
    return metadata
  }

  /// Opens a file that has come with its description.
  public func open(_ file: ObjectFile) throws(PipelineError) -> OpenedFile {
    guard let id = FileID(file.fileID) else { throw .malformedRecord("its file has no id") }
    guard !isLeftOut else { throw .malformedRecord("it has no pseudonymised form") }
    let opened = try OpenedFile(file, id: id, keys: joined.keys, labels: labels(of: id))
    guard record.fileDelays.isEmpty || joined.keys.own == nil || opened.isBoundToSalt else {
      throw .malformedRecord("file \(file.number) was exchanged when its object was written anew")
    }
    return opened
  }

  /// The entry of a file for a list, with ``metadata(of:)``.
  public func summarisedEntry(of file: ObjectFile) -> FileEntry {
    var entry = FileEntry(of: file, in: record)
    entry.metadata = metadata(of: file)
    entry.problem = flaw?.description ?? ""
    entry.collection = collection
    entry.withheld = isWithheld
    // Most files are stored on the true day of their study.
    if isPseudonymisedView { entry.storedAtMilliseconds = 0 }
    entry.seriesID = lineage.series.bytes
    entry.studyID = lineage.study.bytes
    entry.patientID = lineage.patient.bytes
    return entry
  }

  /// The entry with all metadata. It reports a failure, so that the rest of a list stays usable.
  public func entry(of file: ObjectFile) -> FileEntry {
    var entry = summarisedEntry(of: file)
    if record.fileCount == 1, file.sealed == nil { return entry }
    do { entry.metadata = try open(file).metadata } catch {
      entry.metadata = nil
      entry.problem = "\(error)"
      entry.isUnreadable = error == .objectUnreadable
    }
    return entry
  }
}

extension FileEntry {
  /// What masters say about a file, for a record that may not open.
  public init(of file: ObjectFile, in record: ObjectRecord, problem: String = "") {
    self.init(
      fileID: file.fileID, site: record.site,
      sealedBytes: record.fileCount == 1 ? record.sealedBytes : file.sealedBytes,
      storedAtMilliseconds: record.storedAtMilliseconds.addingClamped(
        UInt64(record.fileDelays.dropFirst(Int(file.number)).first ?? 0)), problem: problem,
      removedAtMilliseconds: file.removedAtMilliseconds)
  }
}

extension KeySource {
  /// The keys, fetched again if rows need newer ones.
  public func ring(opening rows: [SealedRow], at site: String) async -> KeyRing {
    let known = ring
    let needs = known.missingKeys(for: rows, at: site).map {
      KeyNeed.key($0.name, version: $0.version)
    }
    return needs.isEmpty ? known : (try? await ring(meeting: Set(needs))) ?? ring
  }
}

extension KeyRing {
  /// The keys that a site's rows need, and that this ring lacks.
  package func missingKeys(for rows: [SealedRow], at site: String) -> Set<KeyID> {
    var missing: Set<KeyID> = []
    var last: KeyID?
    for row in rows {
      // Most rows have the same key.
      for id in row.keys(at: site) where id != exchange(&last, with: id) {
        if key(id.name, version: id.version) == nil { missing.insert(id) }
      }
    }
    return missing
  }
}
