/// Collects the k nearest identifiers from lists that a search offers in any order.
///
/// Results are ordered by distance, then by identifier. ``radius`` only decreases, and no list at a
/// greater distance can change the result, so that the search can stop.
struct NearestCollector<ID: Comparable & Hashable & Sendable> {
  /// The greatest distance at which an identifier may still belong to the result.
  private(set) var radius: Int

  private let limit: Int
  /// The identifiers found so far, by distance.
  private var found: [[ID]]
  /// The number of identifiers found at each distance up to ``radius``, including discarded ones.
  private var counts: [Int]
  private var total = 0

  /// Creates an empty collector.
  ///
  /// - Parameter limit: k, at least 1.
  init(limit: Int, bitCount: Int) {
    precondition(limit > 0, "a search for \(limit) identifiers")
    self.limit = limit
    self.radius = bitCount
    self.found = Array(repeating: [], count: bitCount + 1)
    self.counts = Array(repeating: 0, count: bitCount + 1)
  }

  /// Whether there are k identifiers within ``radius``, so that the search need not go beyond it.
  var isFull: Bool { total >= limit }

  /// The radius and whether it is full, for a search that knows only codes.
  var bound: CodeSet.Bound { CodeSet.Bound(radius: radius, isFull: isFull) }

  /// Discards all results, for a search that starts again.
  mutating func restart() {
    self = NearestCollector(limit: limit, bitCount: counts.count - 1)
  }

  /// Takes the first k identifiers in the list.
  mutating func offer(_ list: PostingList<ID>, distance: Int) {
    if distance > radius { return }
    let taken = min(limit, list.count)
    list.append(first: taken, to: &found[distance])
    counts[distance] += taken
    total += taken
    while total - counts[radius] >= limit {
      total -= counts[radius]
      found[radius].removeAll()
      radius -= 1
    }
    // Short codes have many identifiers at one distance. Only the k smallest count.
    if found[distance].count >= 2 * limit + 64 {
      found[distance].sort()
      found[distance].removeLast(found[distance].count - limit)
    }
  }

  /// Returns the result in order.
  mutating func finish() -> [HammingIndex<ID>.Hit] {
    var hits: [HammingIndex<ID>.Hit] = []
    for distance in 0...radius where hits.count < limit {
      found[distance].sort()
      hits += found[distance].prefix(limit - hits.count).map { .init(id: $0, distance: distance) }
    }
    return hits
  }
}
