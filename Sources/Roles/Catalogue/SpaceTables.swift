import Base
import Enrollment
import ImageCipher
import ImagePipeline
import Keys
import Messages
import Similarity

/// The pictures for one search.
package struct SearchedPictures: Sendable {
  fileprivate let sets: [(codeSpace: String, pictures: DescriptorSet)]
  package var scope: SearchScope

  /// - Parameter query: returns the query for a code space.
  package func search(for query: (String) -> DescriptorQuery) -> Search {
    Search(sets.map { ($0.pictures, query($0.codeSpace)) }, in: scope)
  }
}

/// Descriptors, kept apart by code space, because each space needs a query by its own model.
struct SpaceTables: Sendable {
  /// In the order of preference.
  private let codeSpaces: [String]
  /// One for each space. Invariant: all pictures of an image are in one table.
  private var tables: [DescriptorTable]

  init(codeSpaces: [String]) {
    precondition(!codeSpaces.isEmpty, "tables for no code space")
    self.codeSpaces = codeSpaces
    tables = codeSpaces.map { _ in DescriptorTable() }
  }

  func pictures(in scope: SearchScope) -> SearchedPictures {
    SearchedPictures(sets: zip(codeSpaces, tables).map { ($0, $1.pictures) }, scope: scope)
  }

  func contains(_ image: ImageID) -> Bool { tables.contains { $0.contains(image) } }

  func entries(of image: ImageID) -> [DescriptorSet.Entry] {
    tables.flatMap { $0.entries(of: image) }
  }

  mutating func remove(_ image: ImageID) {
    for place in tables.indices { tables[place].remove(image) }
  }

  /// Decrypts a picture into the first space in which it has a descriptor. If there is none, its
  /// content cannot be compared and is replaced by zeros.
  mutating func insert(
    _ picture: SearchablePicture, of image: ImageID, in collection: CollectionName,
    at place: SeriesPlace, encoder: UInt64, opener: DescriptorOpener
  ) throws(SealedRecordError) {
    let described = zip(
      picture.codes.map(\.codeSpace), [picture.sealedDescriptor, picture.secondDescriptor]
    ).filter { !$1.isEmpty }
    guard let first = described.first,
      tables.reduce(0, { $0 + $1.pictures.count }) < DescriptorTable.maximumCount
    else { throw .wrongLength(bytes: 0) }
    let preferred = codeSpaces.firstIndex { space in described.contains { $0.0 == space } }
    let table = tables.firstIndex { $0.contains(image) } ?? preferred ?? 0
    let (codeSpace, sealed) = described.first { $0.0 == codeSpaces[table] } ?? first
    let text = try opener.open(
      sealed, .whole, of: .init(imageID: image, frame: picture.frame, codeSpace: codeSpace),
      owner: collection.owner, collection: collection.name)
    guard let descriptor = Descriptor(bytes: text),
      let patient = UInt64(bigEndian: text, at: Descriptor.byteCount)
    else { throw .sealBroken }
    // The hash has a secret seed, so no owner can hide another one's pictures under its tokens.
    let scope = UInt64(truncatingIfNeeded: collection.owner.hashValue)
    tables[table].insert(
      DescriptorTable.Entry(
        image: image, frame: picture.frame,
        descriptor: codeSpace == codeSpaces[table] ? descriptor : descriptor.withoutContent,
        patient: patient ^ scope, place: place,
        embedding: opener.embedding(of: picture, in: image, of: collection, encoder: encoder)))
  }
}
