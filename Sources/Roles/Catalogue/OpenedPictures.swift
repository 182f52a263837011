import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Messages
import Similarity

/// The pictures for one search.
package struct SearchedPictures: Sendable {
  let codeSpaces: [String]
  let source: CandidateSource
  package var scope: SearchScope

  /// Fetches what is needed to rank `count` units.
  ///
  /// - Parameter query: returns the query for a code space.
  package func search(
    for query: (String) -> DescriptorQuery, _ embedding: Embedding?, count: Int, of unit: ResultUnit
  ) async throws -> Search {
    let queries = codeSpaces.map(query)
    // All code spaces have the same appearance.
    let sets = try await source(
      CandidateQuery(
        descriptor: queries[0], embedding: embedding, scope: scope, count: count, unit: unit))
    return Search(zip(sets, queries).map { ($0, $1) }, in: scope)
  }
}

/// The decrypted pictures of one record. They share a code space, because each space needs a query
/// by its own model.
struct OpenedPictures {
  private(set) var entries: [DescriptorSet.Entry] = []
  /// Its place in the index's list.
  private(set) var space = 0
  private(set) var failures = 0

  /// The masters' limit for a record (docs/formats/replicated-log.md).
  private static let maximumCount = 64

  /// Takes the first space in which the record has a descriptor. If there is none, the content
  /// cannot be compared and is replaced by zeros.
  ///
  /// - Parameter owner: a secret hash, so that no owner can hide another one's pictures under its
  ///   tokens.
  init(
    _ record: ImageRecord, _ id: ImageID, at place: SeriesPlace, owner: Int64,
    codeSpaces: [String], encoder: UInt64, opener: DescriptorOpener
  ) {
    let collection = record.collectionName
    for picture in record.pictures.prefix(Self.maximumCount) {
      let described = zip(
        picture.codes.map(\.codeSpace), [picture.sealedDescriptor, picture.secondDescriptor]
      ).filter { !$1.isEmpty }
      if entries.isEmpty {
        space = codeSpaces.firstIndex { space in described.contains { $0.0 == space } } ?? 0
      }
      guard
        let (codeSpace, sealed) = described.first(where: { $0.0 == codeSpaces[space] })
          ?? described.first,
        let text = try? opener.open(
          sealed, .whole, of: .init(imageID: id, frame: picture.frame, codeSpace: codeSpace),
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
          descriptor: codeSpace == codeSpaces[space] ? descriptor : descriptor.withoutContent,
          patient: patient ^ UInt64(bitPattern: owner), place: place,
          embedding: opener.embedding(of: picture, in: id, of: collection, encoder: encoder)))
    }
  }
}
