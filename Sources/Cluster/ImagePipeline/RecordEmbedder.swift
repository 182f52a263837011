import Base
import Enrollment
import ImageCipher
import ImageEncoder
import Keys
import Messages
import PictureReading
import RPC
import Similarity

/// Gives a stored record the embeddings and regions of its key slices.
public struct RecordEmbedder: Sendable {
  private let encoder: EncoderModel
  private let keys: KeyRing
  private let entropy: any Entropy

  public init(encoder: EncoderModel, keys: KeyRing, entropy: any Entropy = Runtime.entropy) {
    (self.encoder, self.keys, self.entropy) = (encoder, keys, entropy)
  }

  /// For an image without key slices.
  public func skipped(_ record: ImageRecord) -> RecodedImage {
    var result = RecodedImage(
      imageID: record.imageID, previousDigest: record.revision, pictures: record.pictures)
    for at in result.pictures.indices {
      result.pictures[at].encoder = encoder.id
      (result.pictures[at].sealedEmbedding, result.pictures[at].sealedRegions) = ([], [])
    }
    return result
  }

  /// A frame that cannot be decoded gets no embedding, so that it does not stay in the backlog.
  public func embedded(
    _ record: ImageRecord, frames: [UInt32], from source: PictureSource, by readers: ReaderPool
  )
    async throws -> RecodedImage
  {
    let (id, key) = try record.sealingKey(in: keys)
    let job = ReadJob(.listed, frames: frames, withEncoderInputs: true)
    var result = skipped(record)
    for picture in try await readers.read(pictures: source, job, inBackground: true).pictures {
      guard let at = record.pictures.firstIndex(where: { $0.frame == picture.frame }) else {
        continue
      }
      guard
        let encoded = try await readers.encode(
          picture.encoderInput, with: encoder, for: nil, inBackground: true)
      else { throw EncoderError.uselessOutput }
      // The descriptors keep their bytes, so the masters need no copy of the former record.
      let parts = PlainPicture(
        frame: picture.frame, encoder: encoder.id, embedding: encoded.embedding.bytes,
        regions: PatchCells(encoded).bytes
      ).sealed(in: id, owner: record.owner, under: key, entropy: entropy)
      result.pictures[at].sealedEmbedding = parts.sealedEmbedding
      result.pictures[at].sealedRegions = parts.sealedRegions
    }
    return result
  }
}

extension DescriptorOpener {
  /// Nil unless the picture has a valid embedding of this encoder.
  public func embedding(
    of picture: SearchablePicture, in image: ImageID, of collection: CollectionName, encoder: UInt64
  ) -> Embedding? {
    guard picture.encoder == encoder, !picture.sealedEmbedding.isEmpty else { return nil }
    let text = try? open(
      picture.sealedEmbedding, .embedding,
      of: .init(imageID: image, frame: picture.frame, encoder: encoder),
      owner: collection.owner, collection: collection.name)
    return text.flatMap(Embedding.init(bytes:))
  }
}

extension ImageRecord {
  /// The key slices, with the value of a label as their class.
  public func labelledPictures(as label: Int, encoder: UInt64, opener: DescriptorOpener)
    -> [LabelledPicture]
  {
    guard let id = ImageID(imageID) else { return [] }
    return pictures.compactMap { picture in
      guard picture.encoder == encoder,
        let plain = try? PlainPicture(picture, in: id, of: collectionName, opener: opener),
        let embedding = Embedding(bytes: plain.embedding),
        let descriptor = Descriptor(bytes: plain.descriptor),
        let patient = UInt64(bigEndian: plain.descriptor, at: Descriptor.byteCount)
      else { return nil }
      return LabelledPicture(
        embedding: embedding, descriptor: descriptor, patient: patient, label: label)
    }
  }
}
