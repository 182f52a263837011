import Base
import Enrollment
import Messages

/// The sizes and digests of an object's features, by which a master verifies what it reads from a
/// slave. Features have two parts: descriptors with embeddings, and regions.
package struct FeatureOutline: Equatable, Sendable {
  let regionsStart: Int
  let size: Int
  let digests: [UInt8]

  /// An upper bound of the size of an object's valid features.
  static let maximumBytes = 104 << 10
  /// The length of each digest. A short one is enough: a slave cannot read the digests, so it can
  /// only guess.
  private static let digestBytes = 8

  fileprivate static func digests(of features: FeaturesFact) -> [UInt8] {
    features.parts.filter { !$0.isEmpty }.flatMap { sha256($0).prefix(digestBytes) }
  }
}

extension FeatureOutline {
  init(_ features: FeaturesFact) {
    self.init(
      regionsStart: Int(features.regionsStart), size: features.content.count,
      digests: Self.digests(of: features))
  }
}

/// Where the journal has the features of an object (docs/design/archive.md#features).
package struct FeaturePlace: Sendable {
  package let objectID: ObjectID
  package let block: BlockName
  package let keyVersion: UInt32
  /// The key under which slaves store the block with the features. It is nil until this master has
  /// sent the block.
  package let key: [UInt8]?
  /// The range of the wanted features in the plain text of their journal block, in bytes.
  package let range: Range<Int>
  /// The bytes of the wanted features if this master has not sent their block yet, otherwise nil.
  package let unsent: [UInt8]?
  let outline: FeatureOutline

  /// Wraps the features that the leader has read from this place as a `Fact`, an item of the
  /// journal, so that the running checkpoint can copy them into a new block. Pass nil if no slave
  /// has the features.
  package func fact(with read: FeaturesFact?) -> Fact {
    Fact(
      key: FactKey(kind: .features, id: objectID.bytes), position: block.sequence,
      value: read.map { .features($0) })
  }

  /// Checks `bytes`, which were read from the journal as the features of an object. Returns the
  /// features, or nil unless their length and digests match those in the masters' state.
  package func verified(_ bytes: [UInt8]) -> FeaturesFact? {
    let features = FeaturesFact(regionsStart: UInt32(outline.regionsStart), content: bytes)
    return bytes.count == range.count
      && outline.digests.starts(with: FeatureOutline.digests(of: features)) ? features : nil
  }
}

extension FeaturesFact {
  /// Collects the features of an object's pictures. Returns nil if no encoder has processed the
  /// pictures, or if one lacks its descriptor, which means that the features were lost.
  init?(of pictures: [SearchablePicture]) {
    guard pictures.first?.encoder ?? 0 != 0, !pictures.contains(where: \.sealedDescriptor.isEmpty)
    else { return nil }
    let first = PicturesFact(
      pictures: pictures.map {
        SearchablePicture(
          file: $0.file, frame: $0.frame, sealedDescriptor: $0.sealedDescriptor,
          sealedEmbedding: $0.sealedEmbedding)
      }
    ).encoded()
    let regions = pictures.filter { !$0.sealedRegions.isEmpty }.map {
      SearchablePicture(file: $0.file, frame: $0.frame, sealedRegions: $0.sealedRegions)
    }
    self.init(
      regionsStart: UInt32(first.count), content: first + PicturesFact(pictures: regions).encoded())
  }

  fileprivate var parts: [[UInt8]] {
    [Array(content.prefix(Int(regionsStart))), Array(content.dropFirst(Int(regionsStart)))]
  }

  /// Copies these descriptors, embeddings and regions into the matching pictures, which the
  /// masters' state stores without them.
  package func attach(to pictures: inout [SearchablePicture]) {
    // Two encoded lists in a row decode as one.
    for part in (try? PicturesFact(decoding: content))?.pictures ?? [] {
      guard let at = pictures.firstIndex(where: { $0.index == part.index }) else { continue }
      if part.sealedRegions.isEmpty {
        pictures[at].sealedDescriptor = part.sealedDescriptor
        pictures[at].sealedEmbedding = part.sealedEmbedding
      } else {
        pictures[at].sealedRegions = part.sealedRegions
      }
    }
  }
}

extension [SearchablePicture] {
  /// The pictures as the state stores them. A picture that an encoder has processed keeps only its
  /// hash code and the last bytes of its embedding.
  var withoutFeatures: [SearchablePicture] {
    map {
      $0.encoder == 0
        ? $0
        : SearchablePicture(
          file: $0.file, frame: $0.frame, code: $0.code, sealedEmbedding: $0.embeddingMark,
          encoder: $0.encoder)
    }
  }
}

extension JournalBlock {
  /// The offset in the encoded block at which each object's features begin, by the id of the
  /// object.
  var featureStarts: [ObjectID: Int] {
    var starts: [ObjectID: Int] = [:]
    guard facts.contains(where: { $0.key?.kind == .features }) else { return starts }
    // Only the format follows the facts of such a block, and the content ends its fact.
    var end = encodedByteCount - JournalBlock(format: format).encodedByteCount
    for fact in facts.reversed() {
      if case .features(let features) = fact.value, let id = ObjectID(fact.key?.id ?? []) {
        starts[id] = end - features.content.count
      }
      end -= JournalBlock(facts: [fact]).encodedByteCount
    }
    return starts
  }
}
