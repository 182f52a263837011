/// The distances from a query to all pictures of a set, by position.
struct Scan {
  enum Order {
    /// All pictures, without regard to embeddings.
    case descriptors
    case fused
    case embeddedByDescriptors
    /// Of a series that has key slices, only copies of the query.
    case withoutEmbedding
  }

  private let set: DescriptorSet
  private let scope: SearchScope
  private let spread: Float
  /// p, or ``excluded``.
  private let descriptors: [UInt32]
  /// e, or infinity without an embedding. Empty without an encoder.
  private var embeddings: [Float] = []
  private var embeddedSeries = SeriesSet()
  /// The least e in the scope, divided by the spread.
  private(set) var nearestEmbedding = Float.infinity

  /// Marks in the bits above a key. A distance of descriptors is below 3 * 48 * 254^2, but only
  /// smaller ones need an order.
  private static let (postponed, excluded): (UInt32, UInt32) = (1 << 22, 1 << 23)
  private static let copyBelow: UInt32 = 500

  init(
    _ set: DescriptorSet, _ query: DescriptorQuery, _ encoded: Search.Encoded?, _ scope: SearchScope
  ) {
    (self.set, self.scope, spread) = (set, scope, encoded?.spread ?? 1)
    let size = DescriptorSet.Chunk.entryCount
    descriptors = [UInt32](unsafeUninitializedCapacity: set.chunks.count * size) {
      distances, written in
      for (number, chunk) in set.chunks.enumerated() {
        let start = distances.baseAddress! + number * size
        chunk.distances(to: query, into: start)
        for entry in chunk.places.indices { start[entry] = min(start[entry], Self.postponed - 1) }
        if scope.admitsAll { continue }
        for (entry, place) in chunk.places.enumerated()
        where !scope.admits(place, patient: chunk.patients[entry]) {
          start[entry] = Self.excluded
        }
      }
      written = set.count
    }
    guard let encoded else { return }
    let hasOthers = set.embeddedCount < set.count
    var (embeddings, series, nearest) = (
      [Float](repeating: .infinity, count: set.count), SeriesSet(), Float.infinity
    )
    for (number, chunk) in set.chunks.enumerated() {
      chunk.embeddings.forEachDistance(to: encoded.embedding) { entry, distance in
        guard descriptors[number * size + entry] != Self.excluded else { return }
        embeddings[number * size + entry] = distance
        nearest = min(nearest, distance)
        if hasOthers { series.insert(chunk.places[entry].series) }
      }
    }
    (self.embeddings, embeddedSeries, nearestEmbedding) = (embeddings, series, nearest / spread)
  }

  /// A match by descriptors alone.
  func match(_ position: Int) -> Match {
    let (chunk, entry) = set.chunk(of: position)
    let distance = descriptors[position]
    return Match(
      image: chunk.images[entry], frame: chunk.frames[entry], patient: chunk.patients[entry],
      series: chunk.places[entry].series, descriptorDistance: Int(distance),
      distance: Float(distance),
      isPostponed: scope.postpones(chunk.places[entry], distance, embeddings: nil))
  }

  func embeddedMatch(_ position: Int) -> (
    match: Match, embedding: Embedding, descriptor: Descriptor
  )? {
    let entry = set[position]
    guard let embedding = entry.embedding else { return nil }
    var match = match(position)
    match.embeddingDistance = embeddings[position] / spread
    match.distance = Match.fused(embeddings[position], match.distance)
    match.isPostponed = scope.postpones(
      entry.place, descriptors[position], embeddings: match.embeddingDistance)
    return (match, embedding, entry.descriptor)
  }

  /// The positions of the nearest pictures, in no order: enough for `limit` units, and at least
  /// `pictures`, as far as the scope has them.
  func nearest(_ order: Order, _ limit: Int, _ unit: ResultUnit, pictures: Int = 0) -> [Int] {
    guard limit > 0, order != .withoutEmbedding || set.embeddedCount < set.count else { return [] }
    let keys = keys(order)
    let shift: UInt32 = 8
    var counts = [Int](repeating: 0, count: Int(Self.excluded >> shift) + 1)
    for key in keys { counts[Int(key >> shift)] += 1 }
    // A patient may have thousands of pictures that are closer than those of any other patient.
    var wanted = max(pictures, unit == .picture ? limit : 16 * limit)
    while true {
      var sum = 0
      let last = counts.dropLast().firstIndex { count in
        sum += count
        return sum >= wanted
      }
      let radius = last.map { UInt32($0 + 1) << shift } ?? Self.excluded
      var found: [Int] = []
      for (position, key) in keys.enumerated() where key < radius { found.append(position) }
      let (kept, units) = thinned(
        found.sorted { (keys[$0], $0) < (keys[$1], $1) }, unit, limit, pictures)
      if units >= limit || last == nil { return kept }
      wanted *= 8
    }
  }

  /// Keeps the first `pictures`, and then only the best picture of each further unit.
  private func thinned(_ positions: [Int], _ unit: ResultUnit, _ limit: Int, _ pictures: Int) -> (
    [Int], units: Int
  ) {
    var (kept, seen): ([Int], Set<UInt64>) = ([], [])
    for position in positions {
      let (chunk, entry) = set.chunk(of: position)
      let name =
        unit == .picture
        ? UInt64(position)
        : unit == .series ? UInt64(chunk.places[entry].series) : chunk.patients[entry]
      // Equal distances are ordered later, so the descriptors' ranking keeps all that it found.
      if seen.insert(name).inserted || kept.count < pictures || pictures == 0 {
        kept.append(position)
      }
      if pictures > 0, seen.count >= limit, kept.count >= pictures { break }
    }
    return (kept, seen.count)
  }

  /// Integers in the order of the distances.
  private func keys(_ order: Order) -> [UInt32] {
    var keys: [UInt32]
    switch order {
    case .descriptors: keys = descriptors
    case .fused:
      // The bits of a positive number rise with it.
      keys = zip(embeddings, descriptors).map {
        $0.isFinite ? Match.fused($0, Float($1)).bitPattern >> 9 : Self.excluded
      }
    case .embeddedByDescriptors:
      keys = zip(embeddings, descriptors).map { $0.isFinite ? $1 : Self.excluded }
    case .withoutEmbedding:
      keys = zip(embeddings, descriptors).map { $0.isFinite ? Self.excluded : $1 }
    }
    guard scope.hasDoubts || order == .withoutEmbedding else { return keys }
    for (number, chunk) in set.chunks.enumerated() {
      for (entry, place) in chunk.places.enumerated() {
        let at = number * DescriptorSet.Chunk.entryCount + entry
        if keys[at] == Self.excluded { continue }
        if order == .withoutEmbedding, keys[at] >= Self.copyBelow,
          embeddedSeries.contains(place.series)
        {
          keys[at] = Self.excluded
        } else if scope.postpones(
          place, descriptors[at], embeddings: order == .fused ? embeddings[at] / spread : nil)
        {
          keys[at] |= Self.postponed
        }
      }
    }
    return keys
  }
}
