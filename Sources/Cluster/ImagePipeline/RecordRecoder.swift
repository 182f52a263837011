import Base
import Enrollment
import ImageCipher
import Keys
import Messages
import PictureReading
import RPC
import Similarity

/// Gives a stored record the codes and descriptors of the present model.
public struct RecordRecoder: Sendable {
  private let record: ImageRecord
  private let id: ImageID
  private let key: (version: UInt32, key: SecretBytes)
  private let model: HashModel
  private let keys: KeyRing
  private let entropy: any Entropy

  /// - Parameter record: with its regions and its remainder.
  public init(
    _ record: ImageRecord, model: HashModel, keys: KeyRing, entropy: any Entropy = Runtime.entropy
  ) throws(PipelineError) {
    _ = try ImageOpener(keys: keys).open(record)
    (id, key) = try record.sealingKey(in: keys)
    (self.record, self.keys, self.entropy) = (record, keys, entropy)
    self.model = model
  }

  /// Throws ``Unreadable`` if a file is.
  public func recoded(by readers: ReaderPool, from source: PictureSource)
    async throws -> RecodedImage
  {
    let job = ReadJob(.listed, frames: record.pictures.map(\.frame), model: model)
    let reading = try await readers.read(pictures: source, job, inBackground: true)
    if let failure = reading.failure { throw failure }
    return try recoded(reading.pictures)
  }

  private func recoded(_ found: [Reading.Picture]) throws -> RecodedImage {
    var result = RecodedImage(imageID: record.imageID, previousDigest: record.revision)
    let opener = DescriptorOpener(keys)
    for picture in record.pictures {
      var plain = try PlainPicture(picture, in: id, of: record.collectionName, opener: opener)
      let tokens = Array(plain.descriptor.dropFirst(Descriptor.byteCount))
      if tokens.isEmpty { throw PipelineError.malformedRecord("a picture has no descriptor") }
      guard let description = found.first(where: { $0.frame == picture.frame })?.description else {
        throw PipelineError.malformedRecord("it names a frame that its file does not have")
      }
      try plain.describe(as: description, by: model, tokens: tokens, keys: keys)
      result.pictures.append(
        plain.sealed(in: id, owner: record.owner, under: key, entropy: entropy))
    }
    result.pictures.alignEncoders()
    return result
  }
}

extension ImageRecord {
  /// The id, and the key under which new parts of its pictures must be sealed. Open the record
  /// first.
  func sealingKey(in keys: KeyRing) throws(PipelineError) -> (
    ImageID, (version: UInt32, key: SecretBytes)
  ) {
    // Use the authenticated version. A master could name one that a former grantee has.
    guard let id = ImageID(imageID), let version = try? DataKeyWrap.keyVersion(of: wrappedDataKey),
      let secret = keys.key(.image(collectionName), version: version)
    else { throw .keyMissing(.image(collectionName), version: imageKeyVersion) }
    return (id, (version, secret))
  }
}
