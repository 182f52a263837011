import Base

/// Finds pictures of different people that are probably copies of each other
/// (docs/design/search.md#near-copies).
///
/// No fixed distance tells a copy from another patient with the same examination. So a pair counts
/// if it is far closer than the other neighbours of both pictures are. Random projection trees
/// propose the neighbours, so the time grows like n log n.
public struct NearCopies: Sendable {
  /// Two items with a picture in common.
  public struct Pair: Sendable, Equatable {
    /// The `item` of each picture. Invariant: `first` < `second`.
    public let first: Int
    public let second: Int
    /// The pictures, by the order in which they were added.
    public let firstPicture: Int
    public let secondPicture: Int
    /// Whether the pictures differ only as two encodings of one picture do.
    public let isSame: Bool
    /// Their distance divided by that of their other neighbours; 0 for the same picture.
    public let ratio: Float
  }

  private struct Picture: Sendable {
    let descriptor: Descriptor
    /// The embedding, projected to the size of a descriptor.
    let sketch: Descriptor?
    let encoder: UInt8
    let item: Int
    let person: Int
  }

  private var pictures: [Picture] = []

  /// The ratios below which a pair is nearly always a copy, and below which it usually is one.
  public static let certainRatio: Float = 0.1
  public static let probableRatio: Float = 0.35
  private static let doubtfulRatio: Float = 0.7
  /// The distance of descriptors that compression and scaling stay below.
  private static let sameBelow = 50
  /// The squared length of a sketch, in which its values use the range of a byte.
  private static let sketchSquare: Float = 280 * 280
  /// For each value of an embedding, the value of the sketch to which it adds, and its sign.
  private static let folding: [(place: Int, sign: Float)] = (0..<Embedding.count).map {
    ($0 % Descriptor.appearanceBytes, SplitMix64.mixed(UInt64($0 + 1)) & 1 == 0 ? 1 : -1)
  }

  public init() {}

  /// Adds a picture of an item, such as a series. Pictures of one person are never a pair.
  ///
  /// - Parameter encoder: the slot of the encoder. Only its own embeddings are compared.
  public mutating func add(
    _ descriptor: Descriptor, embedding: Embedding?, encoder: UInt8 = 0, item: Int, person: Int
  ) {
    pictures.append(
      Picture(
        descriptor: descriptor, sketch: embedding.map(Self.sketch), encoder: encoder, item: item,
        person: person))
  }

  /// Returns the best pair of pictures for each pair of items, the surest first. Of many equal
  /// copies it has enough pairs to connect them all.
  ///
  /// - Parameter withDoubts: adds pairs of single pictures up to a ratio at which most are no
  ///   copies. Only these find a picture that was cut at its edges.
  public func pairs(withDoubts: Bool = false) -> [Pair] {
    var found = pairs(among: Array(pictures.indices), by: \.descriptor) { _, _, distance in
      distance < 6000 ? Self.probableRatio : 0
    }
    let embedded = pictures.indices.filter { pictures[$0].sketch != nil }
    let counts = Dictionary(embedded.map { (pictures[$0].item, 1) }, uniquingKeysWith: +)
    let sketch: (Picture) -> Descriptor = { $0.sketch ?? $0.descriptor }
    for (_, some) in Dictionary(grouping: embedded, by: { pictures[$0].encoder }) {
      found += pairs(among: some, by: sketch) { one, other, distance in
        guard Float(distance) < 0.1 * Self.sketchSquare else { return 0 }
        // Among the many slices of two series, some are that close by chance.
        let areSingle = counts[one.item] == 1 && counts[other.item] == 1
        return withDoubts && areSingle ? Self.doubtfulRatio : Self.probableRatio
      }
    }
    found.sort {
      ($0.ratio, $0.firstPicture, $0.secondPicture) < ($1.ratio, $1.firstPicture, $1.secondPicture)
    }
    var seen: Set<[Int]> = []
    return found.filter { seen.insert([$0.first, $0.second]).inserted }
  }

  /// - Parameter limit: returns the ratio below which two pictures at a distance are a pair.
  private func pairs(
    among members: [Int], by vector: (Picture) -> Descriptor,
    limit: (Picture, Picture, _ distance: Int) -> Float
  ) -> [Pair] {
    let graph = NeighbourGraph(
      members.map { vector(pictures[$0]) }, owners: members.map { pictures[$0].person })
    var found: [Pair] = []
    for one in members.indices {
      for (other, distance) in graph.neighbours(of: one) {
        let ends = [members[one], members[other]].sorted { pictures[$0].item < pictures[$1].item }
        let first = pictures[ends[0]]
        let second = pictures[ends[1]]
        let isSame = first.descriptor.distance(to: second.descriptor) < Self.sameBelow
        let usual = min(graph.usualDistance(of: one), graph.usualDistance(of: other))
        guard isSame || Float(distance) < limit(first, second, distance) * Float(usual) else {
          continue
        }
        found.append(
          Pair(
            first: first.item, second: second.item, firstPicture: ends[0],
            secondPicture: ends[1], isSame: isSame,
            ratio: isSame ? 0 : Float(distance) / Float(usual)))
      }
    }
    return found
  }

  private static func sketch(of embedding: Embedding) -> Descriptor {
    var sums = [Float](repeating: 0, count: Descriptor.appearanceBytes)
    for (value, fold) in zip(embedding.values, folding) {
      sums[fold.place] += fold.sign * Float(value)
    }
    let scale = embedding.scale * sketchSquare.squareRoot()
    return Descriptor(
      appearance: sums.map { Int8(min(127, max(-127, ($0 * scale).rounded()))) }[...],
      content: [Int8](repeating: 0, count: Descriptor.contentBytes))
  }
}

/// For each vector, the nearest vectors of a few other owners. Large inputs get approximate ones.
private struct NeighbourGraph {
  private let vectors: [Descriptor]
  private let owners: [Int]
  /// `count` places for each vector, the nearest first. A free place has the distance `.max`.
  private var places: [(other: Int32, distance: Int32)]

  private static let count = 6
  private static let leafSize = 64
  private static let trees: UInt64 = 4
  /// The most vectors of which all pairs are compared.
  private static let exactSize = 256

  init(_ vectors: [Descriptor], owners: [Int]) {
    self.vectors = vectors
    self.owners = owners
    places = Array(repeating: (0, .max), count: Self.count * vectors.count)
    guard vectors.count > Self.exactSize else {
      compareAll(Array(vectors.indices))
      return
    }
    for seed in 0..<Self.trees {
      var random = SplitMix64(seed: seed)
      divide(Array(vectors.indices), &random)
    }
  }

  func neighbours(of vector: Int) -> [(other: Int, distance: Int)] {
    places[(vector * Self.count)...].prefix(Self.count).filter { $0.distance < .max }
      .map { (Int($0.other), Int($0.distance)) }
  }

  /// The distance of the farthest neighbour, or 0 if there are too few to say what is usual.
  func usualDistance(of vector: Int) -> Int {
    let found = neighbours(of: vector)
    return found.count < 3 ? 0 : found[found.count - 1].distance
  }

  /// Halves the members along the line through two of them. Equal vectors are cut at random, so
  /// that the trees together connect them.
  private mutating func divide(_ members: [Int], _ random: inout SplitMix64) {
    guard members.count > Self.leafSize else { return compareAll(members) }
    let one = vectors[members[Int(random.next() % UInt64(members.count))]]
    let other = vectors[members[Int(random.next() % UInt64(members.count))]]
    var keyed: [(key: Int, member: Int)] = []
    for member in members {
      let side = vectors[member].distance(to: one) - vectors[member].distance(to: other)
      keyed.append((side << 24 + Int(random.next() >> 40), member))
    }
    let sorted = keyed.sorted { $0.key < $1.key }.map(\.member)
    divide(Array(sorted[..<(sorted.count / 2)]), &random)
    divide(Array(sorted[(sorted.count / 2)...]), &random)
  }

  private mutating func compareAll(_ members: [Int]) {
    for (at, one) in members.enumerated() {
      for other in members[..<at] where owners[one] != owners[other] {
        let distance = Int32(vectors[one].distance(to: vectors[other]))
        offer(other, to: one, distance)
        offer(one, to: other, distance)
      }
    }
  }

  private mutating func offer(_ other: Int, to vector: Int, _ distance: Int32) {
    let first = vector * Self.count
    let last = first + Self.count - 1
    guard distance < places[last].distance else { return }
    // An owner has one place, or the neighbouring slices of a copy would fill them all.
    var at =
      (first...last).first {
        places[$0].distance < .max && owners[Int(places[$0].other)] == owners[other]
      } ?? last
    guard distance < places[at].distance else { return }
    while at > first, places[at - 1].distance > distance {
      places[at] = places[at - 1]
      at -= 1
    }
    places[at] = (Int32(other), distance)
  }
}
