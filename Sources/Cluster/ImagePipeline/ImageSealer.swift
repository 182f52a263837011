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
  /// Empty if the file is spooled.
  public let bytes: [UInt8]
  let spooled: SpooledFile?
  /// The tags in plain text, for the owner's reply to the client.
  public let tags: ImageTags
  /// Warnings about the picture, for the person who uploads it.
  public let remarks: [PictureRemark]
  public let effects: StudyEffects
  /// The sealed ``NetworkInputs``, which stay at the owner. Empty if none are kept.
  public let inputs: [UInt8]

  /// Passes on the encrypted image.
  public func forEachPiece(_ take: ([UInt8]) async throws -> Void) async throws {
    guard let file = spooled?.file else { return try await take(bytes) }
    let reader = file.source(0..<file.sealedBytes)
    while reader.remaining > 0 { try await take(reader.next(StripeCipher.stripeBytes)) }
  }
}

/// Encrypts files, and creates the records that masters and slaves may see.
public struct ImageSealer: Sendable {
  private let owner: String
  private let models: ModelSet
  private let keys: KeyRing
  private let pseudonymises: Bool
  private let keepsInputs: Bool
  private let entropy: any Entropy

  /// - Parameter owner: the owner's node name.
  public init(
    owner: String, models: ModelSet, keys: KeyRing, pseudonymises: Bool = true,
    keepsInputs: Bool = false,
    entropy: any Entropy = SystemEntropy()
  ) {
    self.owner = owner
    self.keys = keys
    self.entropy = entropy
    self.models = models
    self.keepsInputs = keepsInputs
    self.pseudonymises = pseudonymises
  }

  /// What a reader must find out before ``seal(_:_:into:)``.
  public var job: ReadJob { ReadJob(.indexed, models: models.stored) }

  /// Masks the hash codes and encrypts everything. This is CPU-bound, so do not call it on an event
  /// loop.
  public func seal(_ file: PlainImage, _ reading: Reading, into collection: String)
    throws(PipelineError) -> SealedImage
  {
    let naming = try ImageNaming(owner: owner, keys: keys)
    let imageID = naming.imageID(fileDigest: file.digest)
    let name = KeyName.image(CollectionName(owner: owner, name: collection))
    guard let current = keys.current(name) else { throw .keyMissing(name, version: 0) }
    let prepared = try PreparedFile(file, reading, naming: naming, pseudonymises: pseudonymises)
    let tokens = SubjectTokens(
      of: prepared.contents, owner: owner, imageID: imageID, naming: naming)
    let dataKey = file.spooled?.dataKey ?? SecretBytes(randomCount: QMS1.keyBytes, entropy: entropy)
    var record = ImageRecord(
      imageID: imageID.bytes, owner: owner,
      wrappedDataKey: DataKeyWrap.wrap(
        dataKey, under: current.key, keyVersion: current.version, imageID: imageID,
        entropy: entropy),
      imageKeyVersion: current.version,
      imageKeyFingerprint: KeyRing.fingerprint(of: current.key), collection: collection,
      patientToken: tokens.withholding, aliasToken: tokens.alias, tokens: prepared.tokens)
    var remarks: [PictureRemark] = []
    var inputs = NetworkInputs()
    for found in reading.pictures {
      guard let description = found.descriptions.first else { continue }
      let picture = PlainPicture(
        frame: found.frame, coded: try coded(found.descriptions, tokens))
      record.pictures.append(
        picture.sealed(in: imageID, owner: owner, under: current, entropy: entropy))
      if keepsInputs { inputs.add(description.canvas, frame: picture.frame) }
      // The middle frame speaks for the file.
      if found.frame <= reading.frameCount / 2 { remarks = description.remarks }
    }
    var sealed: [UInt8] = []
    if let spooled = file.spooled {
      (record.sealedBytes, record.sealedTag) = (UInt64(spooled.file.sealedBytes), spooled.sealedTag)
    } else {
      sealed = StripeCipher(key: dataKey, fileBytes: prepared.bytes.count)
        .seal(prepared.bytes, entropy: entropy)
      record.sealedBytes = UInt64(sealed.count)
      record.sealedTag = Array(sealed[(sealed.count - QMS1.tagBytes)...])
    }
    try prepared.contents.seal(
      into: &record, imageID, dataKey: dataKey, keys: keys, entropy: entropy)
    return SealedImage(
      record: record, bytes: sealed, spooled: file.spooled, tags: prepared.contents.tags,
      remarks: remarks,
      effects: prepared.effects,
      inputs: inputs.canvases.isEmpty
        ? [] : inputs.sealed(of: imageID, dataKey: dataKey, entropy: entropy))
  }

  private func coded(_ descriptions: [PictureDescription], _ tokens: SubjectTokens)
    throws(PipelineError) -> [CodedPicture]
  {
    var coded: [CodedPicture] = []
    for (model, description) in zip(models.stored, descriptions) {
      coded.append(
        try CodedPicture(description, by: model, tokens: tokens.patient + tokens.study, keys: keys))
    }
    return coded
  }
}

extension PictureDescription {
  /// Warnings about the picture, for a person.
  public var remarks: [PictureRemark] {
    isNearlyConstant ? [.nearlyConstant] : []
  }
}
