import Base
import Enrollment
import ImageCipher
import Messages

/// A record whose seals have been verified. Owner and tags are authentic.
public struct OpenedRecord: Sendable {
  public let owner: String
  public let tags: ImageTags
  public let sealedBytes: UInt64
  let dataKey: SecretBytes
}

/// Decrypts records and images from the masters. Nothing in a record is trusted before its seal is
/// verified.
public struct ImageOpener: Sendable {
  private let keys: KeyRing

  public init(keys: KeyRing) { self.keys = keys }

  /// Decrypts the tags of an image. This is fast enough for an event loop.
  ///
  /// The wrapped key is bound to the id and the owner's collection, and the tags to that key.
  /// So a master can neither exchange records nor assign an image to another owner.
  public func open(_ record: ImageRecord) throws(PipelineError) -> OpenedRecord {
    guard let imageID = ImageID(record.imageID) else {
      throw .malformedRecord("it has an image id of \(record.imageID.count) bytes")
    }
    let dataKey = try dataKey(of: record, imageID)
    let tags = try tags(of: record, dataKey)
    return OpenedRecord(
      owner: record.owner, tags: tags, sealedBytes: record.sealedBytes, dataKey: dataKey)
  }

  /// Decrypts the original file. This takes time in proportion to its size, so do not call it on an
  /// event loop.
  public func file(
    from sealed: [UInt8], of record: OpenedRecord
  ) throws(PipelineError) -> [UInt8] {
    let file: [UInt8]
    do throws(ImageCipherError) {
      file = try QMS1.decrypt(sealed, key: record.dataKey)
    } catch .sealBroken {
      throw .sealBroken("the encrypted image")
    } catch {
      throw .malformedRecord("\(error)")
    }
    guard sha256(file) == record.tags.fileDigest else { throw .digestMismatch }
    return file
  }

  /// Size of the encrypted form of the largest accepted file.
  public static func maximumSealedBytes(maximumImageBytes: Int) -> Int {
    QMS1.containerBytes(plaintextBytes: maximumImageBytes)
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

  /// Lists add up the sizes of files. This limit prevents an overflow.
  private static let maximumFileBytes: UInt64 = 1 << 40

  private func tags(
    of record: ImageRecord, _ dataKey: SecretBytes
  ) throws(PipelineError) -> ImageTags {
    let bytes = try Self.opening("the tags") { () throws(SealedRecordError) in
      try SealedTags.open(record.sealedTags, dataKey: dataKey)
    }
    let tags: ImageTags
    do throws(WireError) {
      tags = try ImageTags(decoding: bytes)
    } catch {
      throw .malformedRecord("its tags: \(error)")
    }
    guard tags.fileDigest.count == 32 else {
      throw .malformedRecord("its tags have a digest of \(tags.fileDigest.count) bytes")
    }
    guard tags.fileBytes <= Self.maximumFileBytes else {
      throw .malformedRecord("its tags claim a file of \(tags.fileBytes) bytes")
    }
    do throws(PipelineError) {
      try TagLimits.checkFileName(tags.fileName)
      try TagLimits.check(tags.tags)
    } catch {
      throw .malformedRecord("its tags: \(error)")
    }
    return tags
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

extension DescriptorOpener {
  public convenience init(_ ring: KeyRing) {
    self.init { ring.key(.image(CollectionName(owner: $0, name: $1)), version: $2) }
  }
}
