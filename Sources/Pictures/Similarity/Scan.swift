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
  /// 1, or 0 if the encoder ranks alone.
  private let descriptorWeight: Float
  /// p, or ``excluded``.
  private let descriptors: [UInt32]
  /// e, or infinity without an embedding. Empty without an encoder.
  private var embeddings: [Float] = []
  private var embeddedSeries = SeriesSet()
  /// The least e in the scope, divided by the spread.
  private(set) var nearestEmbedding = Float.infinity

  /// Marks in the bits above a key. A distance of descriptors is below 3 * 48 * 254^2, but only
  /// smaller ones need an order.
  private static let postponed: UInt32 = 1 << 22
  private static let excluded: UInt32 = 1 << 23
  private static let copyBelow: UInt32 = 500

  init(
    _ set: DescriptorSet, _ query: DescriptorQuery, _ encoded: Search.Encoded?, _ scope: SearchScope
  ) {
    (self.set, self.scope, spread) = (set, scope, encoded?.spread ?? 1)
    descriptorWeight = encoded?.weighting == .embeddings ? 0 : 1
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
    var (series, nearest) = (SeriesSet(), Float.infinity)
    embeddings = [Float](unsafeUninitializedCapacity: set.count) { [descriptors] all, written in
      all.initialize(repeating: .infinity)
      for (number, chunk) in set.chunks.enumerated() {
        chunk.embeddings.forEachDistance(to: encoded.embedding) { entry, distance in
          guard descriptors[number * size + entry] != Self.excluded else { return }
          all[number * size + entry] = distance
          nearest = min(nearest, distance)
          if hasOthers { series.insert(chunk.places[entry].series) }
        }
      }
      written = set.count
    }
    (embeddedSeries, nearestEmbedding) = (series, nearest / spread)
  }

  /// A match by descriptors alone.
  func match(_ position: Int) -> Match {
    let (chunk, entry) = set.chunk(of: position)
    let distance = descriptors[position]
    return Match(
      object: chunk.objects[entry], file: chunk.files[entry], frame: chunk.frames[entry],
      patient: chunk.patients[entry],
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
    match.code = CodeQuota.Code(entry.descriptor)
    match.embeddingDistance = embeddings[position] / spread
    match.distance = Match.fused(embeddings[position], descriptorWeight * match.distance)
    match.isPostponed = scope.postpones(
      entry.place, descriptors[position], embeddings: match.embeddingDistance)
    return (match, embedding, entry.descriptor)
  }

  /// The positions of the nearest pictures, in no order: enough for `limit` units, and at least
  /// `pictures`, as far as the scope has them.
  func nearest(_ order: Order, _ limit: Int, _ unit: ResultUnit, pictures: Int = 0) -> [Int] {
    guard limit > 0, order != .withoutEmbedding || set.embeddedCount < set.count else { return [] }
    // A patient may have thousands of pictures that are closer than those of any other patient.
    var wanted = max(pictures, unit == .picture ? limit : 16 * limit)
    while true {
      let found = least(wanted, order)
      let (kept, units) = thinned(found, unit, limit, pictures)
      if units >= limit || found.count < wanted { return kept }
      wanted = 8 * found.count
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

  /// The positions of the least keys in their order, with all that equal the last one.
  private func least(_ wanted: Int, _ order: Order) -> [Int] {
    // Key and position. Invariant: it has all keys so far that are below the radius.
    var (found, radius, room): ([UInt64], UInt32, Int) = ([], Self.excluded, 2 * wanted)
    func narrow() {
      found.sort()
      guard found.count >= wanted else { return }
      radius = UInt32(found[wanted - 1] >> 32) + 1
      while let last = found.last, last >> 32 >= radius { found.removeLast() }
      room = 2 * found.count
    }
    var at = next(from: 0, below: radius, order)
    while let (position, key) = at {
      if case let key = demoted(key, at: position, order), key < radius {
        found.append(UInt64(key) << 32 | UInt64(position))
        if found.count >= room { narrow() }
      }
      at = next(from: position + 1, below: radius, order)
    }
    narrow()
    return found.map { Int(UInt32(truncatingIfNeeded: $0)) }
  }

  /// The next picture whose key is below the radius. Keys are in the order of the distances.
  private func next(from start: Int, below radius: UInt32, _ order: Order) -> (Int, UInt32)? {
    let (p, e) = (descriptors.span, embeddings.span)
    @inline(__always) func first(_ key: (Int) -> UInt32) -> (Int, UInt32)? {
      for at in start..<p.count where key(at) < radius { return (at, key(at)) }
      return nil
    }
    return switch order {
    case .descriptors: first { p[$0] }
    // The bits of a positive number rise with it.
    case .fused:
      first {
        e[$0] < .infinity
          ? Match.fused(e[$0], descriptorWeight * Float(p[$0])).bitPattern >> 9 : Self.excluded
      }
    case .embeddedByDescriptors: first { e[$0] < .infinity ? p[$0] : Self.excluded }
    case .withoutEmbedding: first { e[$0] < .infinity ? Self.excluded : p[$0] }
    }
  }

  /// Applies the rules that postpone or exclude a picture.
  private func demoted(_ key: UInt32, at position: Int, _ order: Order) -> UInt32 {
    guard scope.hasDoubts || order == .withoutEmbedding else { return key }
    let size = DescriptorSet.Chunk.entryCount
    let place = set.chunks[position / size].places[position % size]
    if order == .withoutEmbedding, key >= Self.copyBelow, embeddedSeries.contains(place.series) {
      return Self.excluded
    }
    let e = order == .fused ? embeddings[position] / spread : nil
    return scope.postpones(place, descriptors[position], embeddings: e) ? key | Self.postponed : key
  }
}
