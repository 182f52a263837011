import Base
import Cases
import Dicom
import Keys
import Messages
import SiteMessages
import SiteRules

/// A decrypted object record, joined with its rows. This is the one place that says what the
/// object's files are, who their patient is, and which labels and consent apply
/// (docs/design/archive.md, section 3).
///
/// All values are authentic, with two exceptions. In an object of several files, a file's id is
/// verified only by ``open(_:)``. If a row could not be decrypted (``flaw``), the ids of the study
/// and the patient may be only the master's unverified claim.
///
/// This is a class because a copy of all its arrays is slow.
public final class CaseView: Sendable {
  public let record: ObjectRecord
  public let id: ObjectID
  public let lineage: Lineage
  /// What the object's files have in common, and their positions. The summary is the original one
  /// at the object's own site, and pseudonymised elsewhere.
  public let summary: ObjectSummary
  /// The numbers, within the object, of the files that must not be shown: those that are removed or
  /// erased. If the object was opened for a researcher who may not get it, the set has all its
  /// files.
  public let hidden: Set<UInt32>
  /// The numbers of the files of which a researcher does not get all pixels. Nothing that was
  /// computed from their pixels is given out, because it would confirm a guess of what is painted.
  private let altered: Set<UInt32>
  let joined: JoinedRows
  private let isPseudonymisedView: Bool
  /// Whether the keys open only pseudonymised files, and the object has none that qualify. Its
  /// files then count as withheld and hidden.
  package let isLeftOut: Bool
  /// Whether the keys open only pseudonymised files, and no pixels of the series can leave. Its
  /// files then count as withheld, but keep their metadata, so that an export can count them.
  package let isHeld: Bool
  /// The study's Patient ID as a label, if the files state none.
  let patientLabels: [Label]

  /// Decrypts and verifies a record and its rows. This is fast enough for an event loop.
  public init(_ record: ObjectRecord, keys ring: KeyRing) throws(PipelineError) {
    guard let id = ObjectID(record.objectID) else {
      throw .malformedRecord("it has an id of \(record.objectID.count) bytes")
    }
    var joined = try JoinedRows(record, keys: ring)
    var summary = try Self.summary(of: record, joined.keys)
    joined.compare(summary.common)
    isPseudonymisedView = ring.opensOnlyPseudonymised
    let isLeftOut = ring.opensOnlyPseudonymised && !joined.admitsMetadata(of: summary.common)
    self.isLeftOut = isLeftOut
    isHeld = ring.opensOnlyPseudonymised && !isLeftOut && joined.holdsPixels(of: summary.common)
    if isLeftOut { summary.common = FileMetadata() }
    let altered = ring.opensOnlyPseudonymised ? joined.altered(in: record, summary.common) : []
    if !altered.isEmpty { summary.common?.hideStoredBytes() }
    self.altered = altered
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

  /// Decrypts and verifies a record and its rows, after fetching newer keys if the record needs
  /// them.
  public convenience init(_ record: ObjectRecord, keys source: KeySource)
    async throws(PipelineError)
  {
    try self.init(record, keys: await source.ring(opening: record.rows, at: record.site))
  }

  static func summary(of record: ObjectRecord, _ keys: ObjectKeys) throws(PipelineError)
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
    // Only the summary for other sites says whether the files have a pseudonymised form at all.
    if keys.own != nil, common.hasOutdatedForm,
      let shared = try? Self.summary(of: record, ObjectKeys(shared: keys.shared)).common,
      !shared.pseudonymised
    {
      summary.common?.formRules = Pseudonymiser.rules
    }
    return summary
  }

  // MARK: Consent and state

  /// Whether the object's files must not be shared or used for research. This is so if the patient
  /// has objected, or if a row that could record an objection cannot be decrypted. It is also so if
  /// the object was opened for a researcher, and is not pseudonymised or may still identify its
  /// patient.
  public var isWithheld: Bool { joined.isWithheld || isLeftOut || isHeld }

  /// The open doubts about the object's study. Other sites get none.
  package var doubts: [StudyDoubt] { joined.doubts }

  /// How the object's files differ from their patient. Other sites do not learn that.
  package var misnaming: Misnaming { joined.misnaming }

  /// The name of the collection through which other sites can get the object now. If the object is
  /// not shared, this is the name of the site's default collection, which cannot be granted.
  public var collection: String {
    joined.isShared ? joined.object.collection : CollectionName.defaultName
  }

  /// The reason why some of the object's rows could not be decrypted, or nil. The files can still
  /// be read then, but have no labels.
  public var flaw: PipelineError? { joined.flaw }

  /// The object's decrypted rows, by name. Empty at other sites.
  public var rows: [RowName: PlainRow] { joined.plain }

  var attached: [AttachedValue] { isLeftOut ? [] : joined.attached }

  /// Whether the files wait for a pseudonymised form of the present rules.
  package var hasOutdatedForm: Bool { summary.common?.hasOutdatedForm == true }

  public var visibleFiles: Int { Int(record.fileCount) - hidden.count }

  /// The pictures that searches may compare. Researchers get none of a file that is painted or held
  /// back.
  public var visiblePictures: [SearchablePicture] {
    if hidden.isEmpty, altered.isEmpty { return record.pictures }
    return record.pictures.filter { !hidden.contains($0.file) && !altered.contains($0.file) }
  }

  /// Returns the cipher for what searches compare of the object's pictures: their descriptors,
  /// their embeddings, and the data that describe their parts.
  public func pictureCipher() -> PictureCipher { PictureCipher(joined.keys) }

  /// Checks an object's record for damage that reading a file would not reveal, and throws if it
  /// finds any. It decrypts all rows of the object, the encrypted copies for other sites, and the
  /// descriptors and embeddings of its pictures.
  ///
  /// The record must be complete, as in a master's `ObjectSample`; other answers omit parts of it.
  ///
  /// - Parameter recordDigest: the digest of the record's ids and lengths, from the same
  ///   `ObjectSample`. It must equal the digest that was encrypted with the object at its upload.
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

  /// Compares the object's rows with those in `earlier`, a previous record of the same object.
  /// Returns the name of a row that is now missing, has an older version, or has the same version
  /// from another command. Returns nil if there is no such row.
  ///
  /// Such a row shows that a master has replayed or omitted it, or was restored to an earlier time.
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

  /// Returns the stored labels of patient, study and series, and of `file` if it is given.
  func levels(of file: FileID?) -> [[Label]] {
    (lineage.subjects + (file.map { [.file($0)] } ?? [])).map { joined.labels[$0] ?? [] }
  }

  // MARK: Files

  /// The metadata that all files of the object have in common, with the labels of the series.
  public var common: FileMetadata {
    var metadata = summary.common ?? FileMetadata()
    metadata.labels = labels()
    return metadata
  }

  /// Returns a file's metadata as far as the record has them. If the object has several files, the
  /// file's name, size, digest and instance UID are missing.
  public func metadata(of file: ObjectFile) -> FileMetadata {
    var metadata = summary.common ?? FileMetadata()
    metadata.labels = labels(of: FileID(file.fileID))
    if record.fileCount > 1 { metadata.fileBytes = 0 }
    metadata.dicom?.instanceNumber = summary.instanceNumbers.dropFirst(Int(file.number)).first ?? 0
    return metadata
  }

  /// Decrypts and verifies the metadata of one of the object's files, so that its content can be
  /// read. The record must have been fetched with the encrypted description of that file.
  public func open(_ file: ObjectFile) throws(PipelineError) -> OpenedFile {
    guard let id = FileID(file.fileID) else { throw .malformedRecord("its file has no id") }
    guard !isLeftOut else { throw .malformedRecord("it has no pseudonymised form") }
    let opened = try OpenedFile(file, id: id, keys: joined.keys, labels: labels(of: id))
    guard record.fileDelays.isEmpty || joined.keys.own == nil || opened.isBoundToSalt else {
      throw .malformedRecord("file \(file.number) was exchanged when its object was written anew")
    }
    return opened
  }

  /// Returns the description of a file for a listing, with only the metadata that the object's
  /// record has. If the object has several files, the file's name, size, digest and instance UID
  /// are missing.
  public func summarisedEntry(of file: ObjectFile) -> FileEntry {
    var entry = FileEntry(of: file, in: record)
    entry.metadata = metadata(of: file)
    entry.problem = flaw?.description ?? ""
    entry.attributes = values(DerivedAttributes.self).first?.attributes ?? []
    entry.collection = collection
    entry.withheld = isWithheld
    entry.isHeld = isHeld
    if altered.contains(file.number) { entry.sealedBytes = 0 }
    if !isPseudonymisedView {
      entry.doubts = joined.doubts
      entry.misnaming = joined.misnaming
    }
    // Most files are stored on the true day of their study.
    if isPseudonymisedView { entry.storedAtMilliseconds = 0 }
    entry.seriesID = lineage.series.bytes
    entry.studyID = lineage.study.bytes
    entry.patientID = lineage.patient.bytes
    return entry
  }

  /// The entry that all files of the object share, with the row of their patient.
  public var entryOfPatient: FileEntry {
    var entry = summarisedEntry(of: ObjectFile())
    entry.patient = values(PatientRecord.self).first
    return entry
  }

  /// Returns the list entry of a file with all its metadata. If they cannot be decrypted, the entry
  /// reports the problem, so that the rest of a list stays usable.
  public func entry(of file: ObjectFile) -> FileEntry {
    var entry = summarisedEntry(of: file)
    if record.fileCount == 1, file.sealed == nil { return entry }
    do { entry.metadata = try open(file).metadata } catch {
      entry.metadata = nil
      entry.problem = "\(error)"
      entry.isUnreadable = error == .objectUnreadable
    }
    if altered.contains(file.number) { entry.metadata?.hideStoredBytes() }
    return entry
  }
}

extension FileMetadata {
  /// Removes the digest and the size of a stored file that leaves painted. Both would confirm a
  /// guess of what is painted out.
  package mutating func hideStoredBytes() {
    fileDigest = []
    fileBytes = 0
  }
}

extension FileEntry {
  /// Creates a list entry from only what the masters know about a file, without decrypting its
  /// record. `problem` says why the file's metadata could not be decrypted, or is empty.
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
  /// Returns the node's keys for decrypting a site's rows. Fetches the keys again first if the rows
  /// need newer ones, and ignores a failure of that.
  public func ring(opening rows: [SealedRow], at site: String) async -> KeyRing {
    let known = ring
    let needs = known.missingKeys(for: rows, at: site).map {
      KeyNeed.key($0.name, version: $0.version)
    }
    return needs.isEmpty ? known : (try? await ring(meeting: Set(needs))) ?? ring
  }
}

extension KeyRing {
  /// Returns the keys that a site's rows need, and that this ring lacks.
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
