import Base
import Enrollment
import ImageCipher
import Messages
import Similarity

/// Descriptors, kept apart by code space, because each space needs a query by its own model.
struct SpaceTables: Sendable {
  /// The pictures for one search.
  struct Pictures: Sendable {
    fileprivate var sets: [(codeSpace: String, pictures: DescriptorSet)]

    /// - Parameter everyPicture: if false, only the best picture of each patient.
    func nearest(to query: ImageUser.AnalysedQuery, _ limit: Int, everyPicture: Bool)
      -> [DescriptorSet.Match]
    {
      var matches = sets.flatMap { codeSpace, pictures in
        everyPicture
          ? pictures.nearestPictures(to: query.descriptor(in: codeSpace), limit)
          : pictures.nearest(to: query.descriptor(in: codeSpace), patients: limit)
      }
      matches.sort { ($0.distance, $0.image, $0.frame) < ($1.distance, $1.image, $1.frame) }
      return everyPicture
        ? Array(matches.prefix(limit)) : DescriptorSet.firstOfEachPatient(matches, limit)
    }
  }

  /// In the order of preference.
  let codeSpaces: [String]
  /// One for each space. Invariant: all pictures of an image are in one table.
  private var tables: [DescriptorTable]

  init(codeSpaces: [String]) {
    precondition(!codeSpaces.isEmpty, "tables for no code space")
    self.codeSpaces = codeSpaces
    tables = codeSpaces.map { _ in DescriptorTable() }
  }

  var pictures: Pictures { Pictures(sets: zip(codeSpaces, tables).map { ($0, $1.pictures) }) }
  var imageCount: Int { tables.reduce(0) { $0 + $1.imageCount } }

  func contains(_ image: ImageID) -> Bool { tables.contains { $0.contains(image) } }

  mutating func remove(_ image: ImageID) {
    for place in tables.indices { tables[place].remove(image) }
  }

  /// Decrypts a picture into the first space in which it has a descriptor. If there is none, its
  /// content cannot be compared and is replaced by zeros.
  mutating func insert(
    _ picture: DescribedPicture, of image: ImageID, in collection: CollectionName,
    opener: DescriptorOpener
  ) throws(SealedRecordError) {
    guard tables.reduce(0, { $0 + $1.pictures.count }) < DescriptorTable.maximumCount else {
      throw .wrongLength(bytes: 0)
    }
    let preferred = codeSpaces.firstIndex { $0 == picture.codeSpace || $0 == picture.secondSpace }
    let place = tables.firstIndex { $0.contains(image) } ?? preferred ?? 0
    let (codeSpace, sealed) =
      picture.secondSpace == codeSpaces[place]
      ? (picture.secondSpace, picture.secondDescriptor)
      : (picture.codeSpace, picture.sealedDescriptor)
    let text = try opener.open(
      sealed, .whole, of: .init(imageID: image, frame: picture.frame, codeSpace: codeSpace),
      owner: collection.owner, collection: collection.name)
    guard let descriptor = Descriptor(bytes: text),
      let patient = UInt64(bigEndian: text, at: Descriptor.byteCount)
    else { throw .sealBroken }
    // The hash has a secret seed, so no owner can hide another one's pictures under its tokens.
    let scope = UInt64(truncatingIfNeeded: collection.owner.hashValue)
    tables[place].insert(
      DescriptorTable.Entry(
        image: image, frame: picture.frame,
        descriptor: codeSpace == codeSpaces[place] ? descriptor : descriptor.withoutContent,
        patient: patient ^ scope))
  }
}
