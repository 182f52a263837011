import Base
import Dicom
import Enrollment
import ImageCipher
import Keys
import Messages
import PictureReading
import RPC
import Similarity

/// A file to upload, before encryption.
public struct PlainImage: Sendable {
  /// Of a spooled file only the first ones.
  package let bytes: [UInt8]
  let spooled: SpooledFile?
  /// SHA-256 of the file.
  public let digest: [UInt8]
  /// Whether sealing inflates the file. That may take seconds even if the file is small.
  public let isDeflated: Bool
  /// The name without folders. May be empty.
  public let fileName: String
  public let labels: [Label]

  /// Throws ``PipelineError/unusableLabels(_:)``.
  /// - Parameter path: name or path of the file. Only the last component is stored.
  public init(
    bytes: [UInt8], path: String, labels: [Label]
  ) throws(PipelineError) {
    try self.init(bytes, nil, path: path, labels: labels)
  }

  public init(_ spooled: SpooledFile, path: String, labels: [Label]) throws(PipelineError) {
    try self.init(spooled.head, spooled, path: path, labels: labels)
  }

  public var file: PlainFile { spooled.map { .large($0.file) } ?? .whole(bytes) }

  private init(_ bytes: [UInt8], _ spooled: SpooledFile?, path: String, labels: [Label])
    throws(PipelineError)
  {
    fileName = try FileName.last(in: path)
    try labels.check()
    self.labels = [Label]().changed(by: labels.map { Label(key: $0.key, value: $0.value) })
    (self.bytes, self.spooled) = (bytes, spooled)
    digest = spooled?.file.digest ?? sha256(bytes)
    isDeflated = (try? DicomObject(prefix: bytes))?.transferSyntax == TransferSyntax.deflated
  }
}

/// The result of encryption, which leaves the owner: the record for the masters and the encrypted
/// image.
public struct SealedImage: Sendable {
  public var record: ImageRecord
  /// The encrypted image. Empty if the file is spooled.
  let pieces: [[UInt8]]
  let spooled: SpooledFile?
  /// The tags in plain text, for the owner's reply to the client.
  public let tags: ImageTags
  /// Warnings about the picture, for the person who uploads it.
  public let remarks: [PictureRemark]
  public let effects: StudyEffects

  /// Empty if the file is spooled.
  public var bytes: [UInt8] { pieces.flatMap { $0 } }

  /// Passes on the encrypted image.
  public func forEachPiece(_ take: ([UInt8]) async throws -> Void) async throws {
    for piece in pieces { try await take(piece) }
    guard let file = spooled?.file else { return }
    let reader = file.source(0..<file.sealedBytes)
    while reader.remaining > 0 { try await take(reader.next(StripeCipher.stripeBytes)) }
  }
}

/// Encrypts files, and creates the records that masters and slaves may see.
public struct ImageSealer: Sendable {
  let owner: String
  let model: HashModel
  let keys: KeyRing
  let pseudonymises: Bool
  let entropy: any Entropy

  /// - Parameter owner: the owner's node name.
  public init(
    owner: String, model: HashModel, keys: KeyRing, pseudonymises: Bool = true,
    entropy: any Entropy = Runtime.entropy
  ) {
    self.owner = owner
    self.keys = keys
    self.entropy = entropy
    self.model = model
    self.pseudonymises = pseudonymises
  }

  /// What a reader must find out before ``seal(_:_:into:)``.
  public var job: ReadJob { ReadJob(.indexed, model: model) }

  /// Masks the hash codes and encrypts everything. This is CPU-bound, so do not call it on an event
  /// loop.
  public func seal(_ file: PlainImage, _ reading: Reading, into collection: String)
    throws(PipelineError) -> SealedImage
  {
    let naming = try ImageNaming(owner: owner, keys: keys)
    let imageID = naming.imageID(fileDigest: file.digest)
    let prepared = try PreparedFile(
      file, reading, naming: naming, pseudonymises: pseudonymises, entropy: entropy)
    let dataKey = file.spooled?.dataKey ?? SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy)
    let found = reading.pictures.filter { $0.description != nil }
    var record = try record(
      imageID, prepared.contents, dataKey, pictures: found,
      in: collection)
    record.tokens = prepared.tokens
    var pieces: [[UInt8]] = []
    if let spooled = file.spooled {
      (record.sealedBytes, record.sealedTag) = (UInt64(spooled.file.sealedBytes), spooled.sealedTag)
    } else {
      let cipher = StripeCipher(key: dataKey, fileBytes: prepared.bytes.count)
      pieces = [cipher.seal(prepared.bytes, entropy: entropy)]
      record.describe(pieces)
    }
    // The middle frame speaks for the file.
    let middle = found.last { $0.frame <= reading.frameCount / 2 }
    return SealedImage(
      record: record, pieces: pieces, spooled: file.spooled, tags: prepared.contents.tags,
      remarks: middle?.description?.remarks ?? [], effects: prepared.effects)
  }

  /// A record without its study's tokens and without the length of its image.
  func record(
    _ id: ImageID, _ contents: RecordContents, _ dataKey: SecretBytes,
    pictures: [Reading.Picture], in collection: String
  ) throws(PipelineError) -> ImageRecord {
    let name = KeyName.image(CollectionName(owner: owner, name: collection))
    guard let current = keys.current(name) else { throw .keyMissing(name, version: 0) }
    let naming = try ImageNaming(owner: owner, keys: keys)
    let tokens = SubjectTokens(of: contents.tags, imageID: id, naming: naming)
    var record = ImageRecord(
      imageID: id.bytes, owner: owner,
      wrappedDataKey: DataKeyWrap.wrap(
        dataKey, under: current.key, keyVersion: current.version, imageID: id, entropy: entropy),
      imageKeyVersion: current.version,
      imageKeyFingerprint: KeyRing.fingerprint(of: current.key), collection: collection,
      patientToken: tokens.withholding, aliasToken: tokens.alias)
    for found in pictures {
      guard let description = found.description else { continue }
      var picture = PlainPicture(frame: found.frame)
      try picture.describe(
        as: description, by: model, tokens: tokens.patient + tokens.study, keys: keys)
      record.pictures.append(picture.sealed(in: id, owner: owner, under: current, entropy: entropy))
    }
    try contents.seal(into: &record, id, dataKey: dataKey, keys: keys, entropy: entropy)
    return record
  }

}

extension ImageRecord {
  /// Notes the length and the end of the encrypted image.
  mutating func describe(_ pieces: [[UInt8]]) {
    let last = pieces[pieces.count - 1]
    sealedBytes = UInt64(pieces.reduce(0) { $0 + $1.count })
    sealedTag = Array(last[(last.count - QMS1.tagBytes)...])
  }
}

extension PictureDescription {
  /// Warnings about the picture, for a person.
  public var remarks: [PictureRemark] {
    isNearlyConstant ? [.nearlyConstant] : []
  }
}
