import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Messages
import Similarity

/// The pictures for one search.
package struct SearchedPictures: Sendable {
  let source: CandidateSource
  package var scope: SearchScope

  /// Fetches what is needed to rank `count` units.
  package func search(
    for query: DescriptorQuery, _ embedding: Embedding?, count: Int, of unit: ResultUnit
  ) async throws -> Search {
    let pictures = try await source(
      CandidateQuery(
        descriptor: query, embedding: embedding, scope: scope, count: count, unit: unit))
    return Search(pictures, for: query, in: scope)
  }
}

/// The decrypted pictures of one record.
struct OpenedPictures {
  private(set) var entries: [DescriptorSet.Entry] = []
  private(set) var failures = 0

  /// The masters' limit for a record (docs/formats/replicated-log.md).
  private static let maximumCount = 64

  /// The content of a descriptor of another code space cannot be compared, so it becomes zeros.
  ///
  /// - Parameter owner: a secret hash, so that no owner can hide another one's pictures under its
  ///   tokens.
  init(
    _ record: ObjectRecord, _ id: ObjectID, at place: SeriesPlace, owner: Int64,
    codeSpace: String, encoder: UInt64, opener: DescriptorOpener
  ) {
    let collection = record.collectionName
    for picture in record.pictures.prefix(Self.maximumCount) {
      guard let ownSpace = picture.code?.codeSpace,
        let text = try? opener.open(
          picture.sealedDescriptor, .whole,
          of: .init(objectID: id, frame: picture.frame, codeSpace: ownSpace),
          owner: collection.owner, collection: collection.name),
        let descriptor = Descriptor(bytes: text),
        let patient = UInt64(bigEndian: text, at: Descriptor.byteCount)
      else {
        failures += 1
        continue
      }
      entries.append(
        DescriptorSet.Entry(
          image: id, frame: picture.frame,
          descriptor: ownSpace == codeSpace ? descriptor : descriptor.withoutContent,
          patient: patient ^ UInt64(bitPattern: owner), place: place,
          embedding: opener.embedding(of: picture, in: id, of: collection, encoder: encoder)))
    }
  }
}
