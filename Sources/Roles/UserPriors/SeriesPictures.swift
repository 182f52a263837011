import Cases
import Messages
import Similarity
import SiteMessages

/// The described slices of a series, for comparing it with another series of its patient.
struct SeriesPictures: Sendable {
  struct Picture: Sendable {
    let descriptor: Descriptor
    let embedding: Embedding?
    /// The slot of the embedding's encoder.
    let encoder: UInt8
    let level: SliceLevel?
  }

  private let all: [Picture]
  /// The normals of all slices, also of those without a descriptor.
  private let normals: Set<[Double]>
  /// The pictures of the most frequent orientation, by their levels.
  private let stack: [(millimetres: Double, picture: Picture)]
  /// Whether nearly all pictures are in `stack`. The slices through a spine's discs are not.
  private let isOneStack: Bool

  /// The most pictures of a series that are compared. A series that has arrived file by file has a
  /// descriptor for each.
  private static let maximumCompared = 64
  /// The cosine from which two slices are of one stack: about 10 degrees.
  private static let sameStack = 0.975

  init(_ pictures: [Picture], normals: Set<[Double]>) {
    self.normals = normals
    all =
      pictures.filter { $0.embedding != nil }
      + Self.thinned(pictures.filter { $0.embedding == nil })
    let levels = all.compactMap(\.level)
    func count(_ one: SliceLevel) -> Int { levels.count { one.cosine(to: $0) >= Self.sameStack } }
    let main = levels.map { (level: $0, count: count($0)) }.max { $0.count < $1.count }
    stack = all.compactMap { picture in
      guard let level = picture.level, let main, main.level.cosine(to: level) >= Self.sameStack
      else { return nil }
      return (level.millimetres, picture)
    }.sorted { $0.millimetres < $1.millimetres }
    isOneStack = 5 * stack.count >= 4 * levels.count
  }

  private static func thinned(_ pictures: [Picture]) -> [Picture] {
    let sorted = pictures.sorted { $0.level?.millimetres ?? 0 < $1.level?.millimetres ?? 0 }
    let count = min(sorted.count, maximumCompared)
    return (0..<count).map { sorted[$0 * sorted.count / count] }
  }

  /// Whether no slice has a descriptor, as in a map of parameters.
  var isEmpty: Bool { all.isEmpty }

  /// Whether equal levels mean one place if the series have one origin. A tilt changes a level by
  /// more, the further the slice is from that origin.
  func hasAngles(of other: Self) -> Bool {
    !normals.isEmpty && !other.normals.isEmpty
      && (normals.isSubset(of: other.normals) || other.normals.isSubset(of: normals))
  }

  private func isParallel(to other: Self) -> Bool {
    guard let own = stack.first?.picture.level, let theirs = other.stack.first?.picture.level else {
      return false
    }
    return own.isComparable(with: theirs)
  }

  /// Returns where another series shows what this one does.
  func level(in other: Self) -> LevelMatch {
    guard isParallel(to: other) else { return LevelMatch() }
    let encoder = stack.first { $0.picture.embedding != nil }?.picture.encoder
    let embedded = [self, other].map {
      $0.stack.filter { $0.picture.embedding != nil && $0.picture.encoder == encoder }
    }
    // The embeddings of a new series come one object after the other.
    let isEmbedded = zip(embedded, [stack, other.stack]).allSatisfy { some, all in
      !some.isEmpty && Self.length(of: some) >= 0.6 * Self.length(of: all) - 15
    }
    let sides = isEmbedded ? embedded : [stack, other.stack]
    let pictures = sides.joined().map(\.picture)
    // The content of a descriptor depends on the hash network, which knows diseases and no levels.
    let descriptors = pictures.map(\.descriptor.withoutContent)
    var measures: [LevelMatcher.Measure] = [
      (isEmbedded ? 1 / 3 : 1, { Double(descriptors[$0].distance(to: descriptors[$1])) })
    ]
    if isEmbedded {
      let embeddings = pictures.compactMap(\.embedding)
      measures.append((2 / 3, { Double(embeddings[$0].distance(to: embeddings[$1])) }))
    }
    let found = LevelMatcher(
      sides[0].map(\.millimetres), sides[1].map(\.millimetres), measures: measures
    ).best()
    return LevelMatch(
      isEmbedded ? .embeddings : .descriptors, millimetres: found.millimetres,
      isSure: found.isSure && isOneStack && other.isOneStack)
  }

  private static func length(of slices: [(millimetres: Double, picture: Picture)]) -> Double {
    (slices.last?.millimetres ?? 0) - (slices.first?.millimetres ?? 0)
  }

  /// Whether the pictures leave no doubt that another series shows the same part of the body.
  func showsSame(as other: Self) -> Bool {
    // A short series has too few different slices for a sure level.
    if [stack, other.stack].allSatisfy({ $0.count > 4 && Self.length(of: $0) > 50 }) {
      return level(in: other).isSure
    }
    return all.contains { one in
      other.all.contains {
        [.samePicture, .veryAlike].contains(
          Likeness(distance: one.descriptor.distance(to: $0.descriptor)))
      }
    }
  }
}

extension SeriesPictures.Picture {
  init(_ entry: DescriptorSet.Entry, at level: SliceLevel?) {
    self.init(
      descriptor: entry.descriptor, embedding: entry.embedding, encoder: entry.place.encoder,
      level: level)
  }
}
