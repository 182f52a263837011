import Base
import Dicom
import ImageCipher
import Imaging
import Messages
import RPC
import SiteMessages
import SiteRules

/// A stored file whose metadata have been decrypted and verified, and whose content can now be
/// read. ``CaseView/open(_:)`` creates it.
public final class OpenedFile: Sendable {
  public let id: FileID
  /// The file's metadata with its labels. They are the original ones at the file's own site, and
  /// pseudonymised elsewhere.
  public let metadata: FileMetadata
  /// The length of the file's encrypted content.
  public let sealedBytes: UInt64
  let description: PlainDescription
  /// The file in the shadows up to its pixels, if the description has that.
  private let storedHeader: [UInt8]
  private let keys: ObjectKeys
  /// The index of the file in its object, from 0.
  public let number: UInt32
  private let salt: [UInt8]

  init(_ file: ObjectFile, id: FileID, keys: ObjectKeys, labels: [Label]) throws(PipelineError) {
    guard let sealed = file.sealed else { throw .objectUnreadable }
    var description = PlainDescription(
      shared: try PartCipher(describing: file, under: keys.shared)
        .open(sealed.sealedMetadata, "the metadata"))
    try description.shared.check(isOfOneFile: true)
    storedHeader = exchange(&description.shared.header, with: [])
    if let own = keys.own {
      let cipher = PartCipher(describing: file, under: own)
      description.identity = try cipher.open(sealed.sealedIdentity, "the identity") as FileIdentity
      description.remainder = try cipher.open(remainder: sealed.sealedRemainder)
      try description.metadata.check(isOfOneFile: true)
    }
    var metadata = description.metadata
    metadata.labels = labels
    self.id = id
    self.metadata = metadata
    self.description = description
    self.keys = keys
    sealedBytes = file.sealedBytes
    number = file.number
    salt = file.salt
  }

  /// The part of the file's description that only its own site can decrypt, with the original
  /// metadata and digests. It is nil at other sites.
  public var identity: FileIdentity? { description.identity }

  private var contentBytes: Int {
    Int(description.shared.fileBytes) + Int(description.shared.attachedBytes)
  }

  private var cipher: StripeCipher {
    StripeCipher(key: keys.contentKey(number: number, salt: salt), fileBytes: contentBytes)
  }

  /// The key that encrypts what a cache keeps of the file. It is derived from the file's salt, 16
  /// bytes in the object's record. Erasing the file deletes the salt, and so destroys this key too.
  public var cacheKey: SecretBytes {
    (keys.own ?? keys.shared).derived(for: "SFMedIR/cache/1 \(number) \(salt.hex)")
  }

  /// Whether the file's encryption keys depend on its content: their salt (16 bytes in the object's
  /// record) is derived from the file's SHA-256. Only such a file may be copied into a new object,
  /// because the daemon that copies it then cannot replace its content unnoticed.
  public var isBoundToSalt: Bool { identity?.saltSeed.isEmpty == false && identity?.salt == salt }

  /// Whether the shadows hold anything but the file that the metadata describe.
  private var needsWork: Bool { description.needsRemainder || description.shared.attachedBytes > 0 }

  /// Whether the file must be read in parts, because it has more than `wholeFileBytes` bytes. For a
  /// file whose original is rebuilt in memory from its pseudonymised form, the limit is 512 MiB
  /// instead.
  public func isLarge(for wholeFileBytes: Int) -> Bool {
    // An original is rebuilt in memory.
    contentBytes > (needsWork ? 512 << 20 : wholeFileBytes)
  }

  /// Returns the memory that reading the file needs: for the encrypted content, its plain form, and
  /// the original of a pseudonymised file. `wholeFileBytes` is the largest size that is read as a
  /// whole.
  public func memoryBytes(for wholeFileBytes: Int) -> Int {
    isLarge(for: wholeFileBytes)
      ? LargeFile.memoryBytes : (needsWork ? 3 : 2) * max(contentBytes, Int(metadata.fileBytes))
  }

  /// The permit for those who keep the archive, and give the file to no caller: an owner's jobs,
  /// checks for damage, and a restore. They must reach withheld files too.
  package var custodyPermit: Permit {
    var known = Gate.Case(metadata, isWithheld: false)
    known.file = id
    guard case .success(let permit) = Gate.decide(known, for: .care) else {
      preconditionFailure("the gate has refused the file \(id) for care")
    }
    return permit
  }

  private func require(_ permit: Permit) throws(PipelineError) {
    guard permit.file == id else { throw .foreignRecord("the permit is not for the file \(id)") }
  }

  /// Decrypts and verifies the file. A file that is too large for memory (``isLarge(for:)``) is not
  /// read yet; the result then reads it from `source` in parts.
  ///
  /// - Parameters:
  ///   - permit: the gate's permit, which must name this file.
  ///   - sealed: the encrypted content, or nil to read it from `source`.
  ///   - source: a function that reads ranges of the encrypted content.
  ///   - wholeFileBytes: the size up to which a file is read into memory as a whole.
  ///   - trustsOwner: whether it suffices to verify the MAC that the owner's daemon has computed at
  ///     the upload. Verifying the file's SHA-256 takes longer.
  package func content(
    permit: Permit, sealed: [UInt8]? = nil, from source: @escaping SealedSource,
    wholeFileBytes: Int,
    trustsOwner: Bool = false
  ) async throws -> PlainFile {
    try require(permit)
    let stored = try stored(at: sealed.map(Self.source) ?? source)
    guard !isLarge(for: wholeFileBytes) else {
      if needsWork { throw PipelineError.malformedRecord("a file of this size has no remainder") }
      return .large(stored)
    }
    let bytes = if let sealed { sealed } else { try await sealedContent(from: source) }
    // The size of the file does not bound the work on a remainder.
    return .whole(
      try await compute(sizeBytes: description.needsRemainder ? .max : contentBytes) {
        try self.decrypt(bytes, verifying: trustsOwner ? .mac : .digest)
      })
  }

  private static func source(of sealed: [UInt8]) -> SealedSource {
    { range in BulkReader(count: range.count) { Array(sealed[range]) } }
  }

  private func remainder(in stored: @autoclosure () throws -> LargeFile) async throws -> [UInt8] {
    guard let attached = AttachedRemainder(key: description.remainder) else {
      return description.remainder
    }
    let range = Int(description.shared.fileBytes)..<contentBytes
    return try await attached.open(stored().bytes(range))
  }

  /// Decrypts a file's encrypted content, and verifies its SHA-256. Returns the original file at
  /// its own site, and the file as it is stored, usually pseudonymised, at other sites. This takes
  /// time in proportion to the file's size, so do not call it on an event loop.
  package func decrypt(_ sealed: [UInt8], permit: Permit) throws(PipelineError) -> [UInt8] {
    try require(permit)
    return try decrypt(sealed, verifying: .all)
  }

  /// The check of a decrypted file. `all` also covers its form for other sites.
  private enum Proof { case mac, digest, all }

  private func decrypt(_ sealed: [UInt8], verifying proof: Proof) throws(PipelineError) -> [UInt8] {
    var file = try storedContent(sealed)
    let attached = Array(file.suffix(Int(description.shared.attachedBytes)))
    if !attached.isEmpty { file.removeLast(attached.count) }
    guard description.needsRemainder else {
      guard holds(proof, for: file, digest: description.shared.fileDigest) else {
        throw .digestMismatch
      }
      return file
    }
    guard proof != .all || sha256(file) == description.shared.fileDigest else {
      throw .digestMismatch
    }
    let stated = description.remainder
    let remainder = try AttachedRemainder(key: stated)?.open(attached) ?? stated
    guard let original = Remainder.apply(remainder, to: file),
      holds(proof, for: original, digest: metadata.fileDigest)
    else { throw .malformedRecord("its remainder does not give the original file") }
    return original
  }

  private func holds(_ proof: Proof, for file: [UInt8], digest: [UInt8]) -> Bool {
    if proof == .mac, let identity, constantTimeEqual(identity.mac(of: file), identity.fileMac) {
      return true
    }
    return sha256(file) == digest
  }

  /// Tests that the file can be decrypted, given the beginning of its encrypted content. Decrypts
  /// the whole file if `sealed` is complete and the file has at most 8 MiB, and otherwise the first
  /// stripe. A file of many gigabytes passes untested. Do not call it on an event loop.
  public func verify(beginning sealed: [UInt8]) throws(PipelineError) {
    if sealed.count == sealedBytes, contentBytes <= 8 << 20 {
      _ = try decrypt(sealed, verifying: .all)
      return
    }
    let cipher = cipher
    // The table of a file of many gigabytes is longer than a sample.
    guard cipher.tableBytes <= 32 << 10 else { return }
    do throws(ImageCipherError) {
      guard sealed.count > cipher.tableBytes else { throw .wrongTable }
      let offsets = try cipher.offsets(
        table: Array(sealed.prefix(cipher.tableBytes)), sealedBytes: Int(clamping: sealedBytes))
      guard offsets[1] <= sealed.count else { throw .wrongTable }
      _ = try cipher.open(Array(sealed[offsets[0]..<offsets[1]]), stripe: 0)
    } catch { throw PipelineError(error) }
  }

  /// Reads the file's whole encrypted content from `source`.
  public func sealedContent(from source: @escaping SealedSource) async throws -> [UInt8] {
    let count = try stored(at: source).sealedBytes
    return try await source(0..<count).next(count)
  }

  /// The content as the shadows hold it, with an attached remainder.
  func storedContent(_ sealed: [UInt8]) throws(PipelineError) -> [UInt8] {
    do { return try cipher.open(sealed) } catch { throw PipelineError(error) }
  }

  /// Returns the start of the DICOM file, up to its pixels or a little further: that of the
  /// original at the file's own site, and that of the stored, usually pseudonymised file at other
  /// sites.
  ///
  /// The bytes come from the file's encrypted description if they are there. Otherwise they are
  /// read from `store`, and what is missing there from `source`.
  package func header(
    permit: Permit, from source: @escaping SealedSource, store: (any StripeStore)? = nil
  )
    async throws -> [UInt8]
  {
    try require(permit)
    if description.needsRemainder {
      let remainder = try await remainder(in: stored(at: source, store: store))
      let header = try await compute(sizeBytes: 16 * remainder.count) {
        Remainder.header(remainder)
      }
      guard let header else { throw PipelineError.malformedRecord("its remainder is damaged") }
      return header
    }
    guard storedHeader.isEmpty else { return storedHeader }
    return try await stored(at: source, store: store)
      .header(within: Int(description.shared.fileBytes))
  }

  /// Whether ``header(permit:from:store:)`` needs nothing but the file's description.
  public var describesHeader: Bool {
    description.needsRemainder
      ? AttachedRemainder(key: description.remainder) == nil : !storedHeader.isEmpty
  }

  private func stored(at source: @escaping SealedSource, store: (any StripeStore)? = nil)
    throws(PipelineError) -> LargeFile
  {
    let cipher = cipher
    guard sealedBytes <= cipher.maximumSealedBytes, sealedBytes > 0 else {
      throw .malformedRecord("it claims \(sealedBytes) encrypted bytes")
    }
    var file = LargeFile(
      cipher: cipher, sealedBytes: Int(sealedBytes), digest: description.shared.fileDigest,
      source: source)
    file.store = store
    return file
  }
}
