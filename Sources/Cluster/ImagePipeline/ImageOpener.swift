import Base
import Dicom
import Enrollment
import ImageCipher
import Keys
import Messages
import RPC

/// A record whose seals have been verified. Owner and tags are authentic.
public struct OpenedRecord: Sendable {
  public let owner: String
  let contents: RecordContents
  public let sealedBytes: UInt64
  let dataKey: SecretBytes

  /// The original tags at the owner's site, and the pseudonymised ones elsewhere.
  public var tags: ImageTags { contents.tags }
  /// Nil at other sites.
  public var identity: ImageIdentity? { contents.identity }

  var cipher: StripeCipher {
    StripeCipher(
      key: dataKey, fileBytes: Int(contents.shared.fileBytes) + Int(contents.shared.attachedBytes))
  }

  /// Whether the shadows hold anything but the file that the tags describe.
  var needsWork: Bool { contents.needsRemainder || contents.shared.attachedBytes > 0 }

  /// Whether its file is read in parts by a daemon with this limit for whole files.
  public func isLarge(for wholeFileBytes: Int) -> Bool {
    // An original is rebuilt in memory.
    cipher.fileBytes > (needsWork ? 512 << 20 : wholeFileBytes)
  }

  /// The memory for the encrypted image, its plain form, and the original of a pseudonymised file.
  public func memoryBytes(for wholeFileBytes: Int) -> Int {
    isLarge(for: wholeFileBytes)
      ? LargeFile.memoryBytes : (needsWork ? 3 : 2) * max(cipher.fileBytes, Int(tags.fileBytes))
  }
}

/// Decrypts records and images from the masters. Nothing in a record is trusted before its seal is
/// verified.
public struct ImageOpener: Sendable {
  private let keys: KeyRing

  public init(keys: KeyRing) { self.keys = keys }

  /// Fetches newer keys if the record needs them.
  public init(for record: ImageRecord, keys source: KeySource) async {
    var needs: Set<KeyNeed> = [.key(.image(record.collectionName), version: record.imageKeyVersion)]
    if let key = record.siteKey { needs.insert(.key(key.name, version: key.version)) }
    keys = (try? await source.ring(meeting: needs)) ?? source.ring
  }

  /// Decrypts the tags of an image. This is fast enough for an event loop.
  ///
  /// The wrapped key is bound to the id and the owner's collection, and the tags to that key.
  /// So a master can neither exchange records nor assign an image to another owner.
  public func open(_ record: ImageRecord) throws(PipelineError) -> OpenedRecord {
    guard let imageID = ImageID(record.storedID) else {
      throw .malformedRecord("it has an image id of \(record.storedID.count) bytes")
    }
    let dataKey = try dataKey(of: record, imageID)
    let isPack = record.fileCount > 0
    var contents = RecordContents(shared: try Self.tags(record.sealedTags, dataKey, isPack: isPack))
    // A dishonest owner could fill the catalogues of other sites with texts.
    contents.shared.head = []
    (contents.shared.labels, contents.shared.fileLabels) = (
      contents.shared.sharedLabels, contents.shared.sharedFileLabels
    )
    try addIdentity(of: record, imageID, to: &contents)
    let opened = OpenedRecord(
      owner: record.owner, contents: contents, sealedBytes: record.sealedBytes, dataKey: dataKey)
    guard let file = record.packedFile else { return opened }
    guard file.imageID == record.imageID else { throw .malformedRecord("it names another file") }
    return try Self.open(file, in: opened)
  }

  /// The keys of a file are bound to its pack, its number and its id.
  private static func open(_ file: PackedFile, in pack: OpenedRecord) throws(PipelineError)
    -> OpenedRecord
  {
    guard let id = ImageID(file.imageID) else { throw .malformedRecord("its file has no id") }
    guard let sealed = file.sealed else { throw .packUnreadable }
    let dataKey = pack.dataKey.key(of: file)
    var contents = RecordContents(shared: try tags(sealed.sealedTags, dataKey, isPack: false))
    contents.head = exchange(&contents.shared.head, with: [])
    contents.shared.labels = pack.contents.shared.labels(ofFile: file.number)
    contents.shared.labels = contents.shared.sharedLabels
    if let secret = pack.identity?.packKey {
      let key = SecretBytes(secret).key(of: file)
      try contents.open(
        sealed.sealedIdentity, sealed.sealedRemainder, of: id, under: key, isPack: false)
      contents.identity?.tags?.labels = pack.tags.labels(ofFile: file.number)
    }
    return OpenedRecord(
      owner: pack.owner, contents: contents, sealedBytes: file.sealedBytes, dataKey: dataKey)
  }

  /// The files that come with a pack, by their ids. Those that cannot be opened are missing.
  func files(of pack: ImageRecord) throws(PipelineError) -> [[UInt8]: OpenedRecord] {
    let opened = try open(pack)
    let files = pack.files.compactMap { file in
      (try? Self.open(file, in: opened)).map { (file.imageID, $0) }
    }
    return Dictionary(files) { $1 }
  }

  /// The entries for a list: that of a single file, or those of the files that come with a pack.
  public func entries(for record: ImageRecord) -> [OwnImage] {
    var whole = entry(for: record)
    whole.position = record.listPosition
    guard record.isPack else { return [whole] }
    let pack = try? open(record)
    return record.files.map { file in
      var image = whole
      (image.imageID, image.sealedBytes, image.tags) = (file.imageID, file.sealedBytes, nil)
      image.removedAtMilliseconds = file.removedAtMilliseconds
      image.position = ImageRecord(files: [file], packID: record.imageID).listPosition
      guard let pack else { return image }
      do throws(PipelineError) { image.tags = try Self.open(file, in: pack).tags } catch {
        image.note(error)
      }
      return image
    }
  }

  /// The record for a list. A failure is reported in the entry, so that the rest of the list stays
  /// usable.
  public func entry(for record: ImageRecord) -> OwnImage {
    var image = OwnImage(
      imageID: record.imageID, owner: record.owner, sealedBytes: record.sealedBytes,
      storedAtMilliseconds: record.storedAtMilliseconds, collection: record.collection,
      withheld: record.withheld, removedAtMilliseconds: record.removedAtMilliseconds)
    do { image.tags = try open(record).tags } catch { image.note(error) }
    return image
  }

  /// Decrypts a file, or prepares to read a large one in parts.
  ///
  /// - Parameter sealed: the encrypted image, if it has come with its record.
  public func file(
    of record: OpenedRecord, sealed: [UInt8]? = nil, from source: @escaping SealedSource,
    wholeFileBytes: Int
  ) async throws -> PlainFile {
    let cipher = record.cipher
    guard record.sealedBytes <= cipher.maximumSealedBytes, record.sealedBytes > 0 else {
      throw PipelineError.malformedRecord("it claims \(record.sealedBytes) encrypted bytes")
    }
    let count = Int(record.sealedBytes)
    guard !record.isLarge(for: wholeFileBytes) else {
      if record.needsWork {
        throw PipelineError.malformedRecord("a file of this size has no remainder")
      }
      return .large(
        LargeFile(
          cipher: cipher, sealedBytes: count, digest: record.contents.shared.fileDigest,
          source: source))
    }
    let image = if let sealed { sealed } else { try await source(0..<count).next(count) }
    // The size of the file does not bound the work on a remainder.
    return .whole(
      try await compute(sizeBytes: record.contents.needsRemainder ? .max : cipher.fileBytes) {
        try file(from: image, of: record)
      })
  }

  /// Decrypts the file that the record's tags describe. This takes time in proportion to its size,
  /// so do not call it on an event loop.
  public func file(
    from sealed: [UInt8], of record: OpenedRecord
  ) throws(PipelineError) -> [UInt8] {
    var file: [UInt8]
    do { file = try record.cipher.open(sealed) } catch { throw PipelineError(error) }
    let attached = Array(file.suffix(Int(record.contents.shared.attachedBytes)))
    if !attached.isEmpty { file.removeLast(attached.count) }
    guard sha256(file) == record.contents.shared.fileDigest else { throw .digestMismatch }
    guard record.contents.needsRemainder else { return file }
    let stated = record.contents.remainder
    let remainder = try AttachedRemainder(key: stated)?.open(attached) ?? stated
    guard let original = Remainder.apply(remainder, to: file),
      sha256(original) == record.tags.fileDigest
    else { throw .malformedRecord("its remainder does not give the original file") }
    return original
  }

  /// The DICOM file that the record's tags describe, up to its pixels or a little further.
  ///
  /// It comes from the remainder or the description in a pack. Without these, the first stripes are
  /// read.
  public static func head(of record: OpenedRecord, from source: @escaping SealedSource) async throws
    -> [UInt8]
  {
    let (contents, cipher) = (record.contents, record.cipher)
    guard record.sealedBytes <= cipher.maximumSealedBytes else {
      throw PipelineError.malformedRecord("it claims \(record.sealedBytes) encrypted bytes")
    }
    let (fileBytes, stored) = (
      Int(contents.shared.fileBytes),
      LargeFile(cipher: cipher, sealedBytes: Int(record.sealedBytes), digest: [], source: source)
    )
    if contents.needsRemainder {
      var remainder = contents.remainder
      if let attached = AttachedRemainder(key: remainder) {
        remainder = try await attached.open(stored.bytes(fileBytes..<cipher.fileBytes))
      }
      let head = try await compute(sizeBytes: 16 * remainder.count) { [remainder] in
        Remainder.head(remainder)
      }
      guard let head else { throw PipelineError.malformedRecord("its remainder is damaged") }
      return head
    }
    var (head, end) = (contents.head, StripeCipher.stripeBytes)
    guard head.isEmpty else { return head }
    while head.count < min(fileBytes, maximumHeadBytes) {
      head += try await stored.bytes(head.count..<min(end, fileBytes))
      if let count = DicomObject.headBytes(of: head) { return Array(head.prefix(count)) }
      end *= 4
    }
    return head
  }

  public static let maximumHeadBytes = 32 << 20

  /// Does nothing at other sites, which never have the key of a default collection.
  private func addIdentity(of record: ImageRecord, _ id: ImageID, to contents: inout RecordContents)
    throws(PipelineError)
  {
    guard keys.meets(.current(.image(CollectionName(owner: record.owner)))) else { return }
    guard let name = record.siteKey else {
      // A master must not pass the pseudonymised file off as the original.
      if contents.shared.pseudonymised { throw .malformedRecord("it lacks its identity") }
      return
    }
    guard let key = keys.key(name.name, version: name.version) else {
      throw .keyMissing(name.name, version: name.version)
    }
    try contents.open(
      record.sealedIdentity, record.sealedRemainder, of: id, under: key,
      isPack: record.fileCount > 0)
  }

  private func dataKey(
    of record: ImageRecord, _ imageID: ImageID
  ) throws(PipelineError) -> SecretBytes {
    // Use the version in the wrapped key. It is authenticated; the one in the record is not.
    let version = try Self.opening("the data key") { () throws(SealedRecordError) in
      try DataKeyWrap.keyVersion(of: record.wrappedDataKey)
    }
    let name = KeyName.image(record.collectionName)
    guard let key = keys.key(name, version: version) else {
      throw .keyMissing(name, version: version)
    }
    guard
      record.imageKeyFingerprint.isEmpty
        || record.imageKeyFingerprint == keys.fingerprint(name, version: version)
    else { throw .otherKey(name, version: version) }
    return try Self.opening("the data key") { () throws(SealedRecordError) in
      try DataKeyWrap.unwrap(record.wrappedDataKey, under: key, imageID: imageID)
    }
  }

  private static func tags(_ sealed: [UInt8], _ dataKey: SecretBytes, isPack: Bool)
    throws(PipelineError) -> ImageTags
  {
    let bytes = try Self.opening("the tags") { () throws(SealedRecordError) in
      try SealedTags.open(sealed, dataKey: dataKey)
    }
    let tags: ImageTags
    do throws(WireError) {
      tags = try ImageTags(decoding: bytes)
    } catch {
      throw .malformedRecord("its tags: \(error)")
    }
    try Self.check(tags, isPack: isPack)
    return tags
  }

  fileprivate static func check(_ tags: ImageTags, isPack: Bool) throws(PipelineError) {
    let (count, named) = (tags.instanceNumbers.count, tags.fileLabels.map(\.numbers))
    guard (isPack ? 2...PackLimits.files : 0...0).contains(count), !named.contains([]),
      named.joined().count <= count
    else { throw .malformedRecord("its tags describe \(count) files of a pack") }
    guard tags.fileDigest.count == (isPack ? 0 : 32) else {
      throw .malformedRecord("its tags have a digest of \(tags.fileDigest.count) bytes")
    }
    guard tags.fileBytes <= StripeCipher.maximumFileBytes - UInt64(tags.attachedBytes),
      tags.attachedBytes <= 2 * AttachedRemainder.maximumBytes
    else {
      throw .malformedRecord("its tags claim a file of \(tags.fileBytes) bytes")
    }
    do throws(PipelineError) {
      try FileName.check(tags.fileName)
      try tags.labels.check()
      for group in tags.fileLabels { try group.labels.check() }
    } catch {
      throw .malformedRecord("its tags: \(error)")
    }
  }

  static func opening<Opened>(
    _ what: String, _ body: () throws(SealedRecordError) -> Opened
  ) throws(PipelineError) -> Opened {
    do throws(SealedRecordError) {
      return try body()
    } catch .sealBroken {
      throw .sealBroken(what)
    } catch {
      throw .malformedRecord("\(what): \(error)")
    }
  }
}

extension OwnImage {
  fileprivate mutating func note(_ error: PipelineError) {
    (problem, packIsUnreadable) = ("\(error)", error == .packUnreadable)
  }
}

extension RecordContents {
  fileprivate mutating func open(
    _ sealedIdentity: [UInt8], _ sealedRemainder: [UInt8], of id: ImageID, under key: SecretBytes,
    isPack: Bool
  ) throws(PipelineError) {
    func opened(_ sealed: [UInt8], _ part: SealedIdentity) throws(PipelineError) -> [UInt8] {
      if sealed.isEmpty { return [] }
      return try ImageOpener.opening("the identity") { () throws(SealedRecordError) in
        try part.open(sealed, of: id, under: key)
      }
    }
    let text = try opened(sealedIdentity, .description)
    guard let identity = try? ImageIdentity(decoding: text), let tags = identity.tags else {
      throw .malformedRecord("its identity has no tags")
    }
    try ImageOpener.check(tags, isPack: isPack)
    (self.identity, remainder) = (identity, try opened(sealedRemainder, .remainder))
  }
}

extension DescriptorOpener {
  public convenience init(_ ring: KeyRing) {
    self.init { ring.key(.image(CollectionName(owner: $0, name: $1)), version: $2) }
  }
}
