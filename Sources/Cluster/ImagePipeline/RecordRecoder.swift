import Base
import Enrollment
import ImageCipher
import Keys
import Messages
import PictureReading
import RPC
import Similarity

/// Gives a stored record the codes and descriptors of the present models.
public struct RecordRecoder: Sendable {
  private let record: ImageRecord
  private let id: ImageID
  private let key: (version: UInt32, key: SecretBytes)
  private let target: Coding
  /// The models whose codes the record lacks.
  private let models: [HashModel]
  private let keys: KeyRing
  private let entropy: any Entropy

  /// - Parameter record: with its regions and its remainder.
  public init(
    _ record: ImageRecord, models: ModelSet, keys: KeyRing, entropy: any Entropy = SystemEntropy()
  ) throws(PipelineError) {
    _ = try ImageOpener(keys: keys).open(record)
    (id, key) = try record.sealingKey(in: keys)
    (self.record, self.keys, self.entropy) = (record, keys, entropy)
    target = models.target(for: record.coding)
    self.models = models.stored.filter { !record.coding.origins.contains($0.origin) }
  }

  /// Throws ``Unreadable`` if a file is.
  ///
  /// - Parameter source: is not called if the record only loses a code.
  public func recoded(by readers: ReaderPool, from source: () async throws -> PictureSource)
    async throws -> RecodedImage
  {
    if models.isEmpty { return try recoded([]) }
    let job = ReadJob(.listed, frames: record.pictures.map(\.frame), models: models)
    let reading = try await readers.read(pictures: source(), job, inBackground: true)
    if let failure = reading.failure { throw failure }
    return try recoded(reading.pictures)
  }

  private func recoded(_ found: [Reading.Picture]) throws -> RecodedImage {
    var result = RecodedImage(imageID: record.imageID, previousDigest: record.revision)
    let opener = DescriptorOpener(keys)
    for picture in record.pictures {
      var plain = try PlainPicture(picture, in: id, of: record.collectionName, opener: opener)
      let tokens = Array(plain.coded[0].text.dropFirst(Descriptor.byteCount))
      if tokens.isEmpty { throw PipelineError.malformedRecord("a picture has no descriptor") }
      plain.coded.removeAll { !target.origins.contains($0.code.origin) }
      let descriptions = found.first { $0.frame == picture.frame }?.descriptions ?? []
      for (model, description) in zip(models, descriptions) {
        plain.coded.append(try CodedPicture(description, by: model, tokens: tokens, keys: keys))
      }
      // The masters would refuse such a picture, and with it all other images of the call.
      guard Coding(sorting: plain.coded.map(\.code.origin)).origins == target.origins else {
        throw PipelineError.malformedRecord("its pictures have codes of different models")
      }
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
