/// The distances from a query to pictures, by position, and the selection of the nearest ones.
struct Distances {
  typealias Owner = (place: PictureProperties, patient: UInt64)

  enum Order {
    /// All pictures, without regard to embeddings.
    case descriptors
    case fused
    case embeddedByDescriptors
    /// The pictures without an embedding. Of a series that has key slices, only copies of the query
    /// count.
    case withoutEmbedding
  }

  /// The distance p of each descriptor, up to ``largest``, or ``excluded``.
  let descriptors: [UInt32]
  /// The distance e of each embedding, or infinity if the picture is excluded or has none. Empty
  /// without an encoder.
  let embeddings: [Float]
  let scope: SearchScope
  let spread: Float
  /// The weight of the descriptors: 1, or 0 if the encoder ranks alone.
  var descriptorWeight: Float
  /// The series that have an embedded picture, or nil if all pictures have an embedding.
  var embeddedSeries: SeriesSet?
  private let owner: (Int) -> Owner

  /// Marks in the bits above a key. A distance of descriptors is below 3 * 48 * 254^2, but only
  /// smaller ones need an order.
  private static let postponed: UInt32 = 1 << 22
  static let excluded: UInt32 = 1 << 23
  static var largest: UInt32 { postponed - 1 }
  private static let copyBelow: UInt32 = 500

  init(
    descriptors: [UInt32], embeddings: [Float], _ encoded: Search.Encoded?, _ scope: SearchScope,
    owner: @escaping (Int) -> Owner
  ) {
    self.descriptors = descriptors
    self.embeddings = embeddings
    self.scope = scope
    self.owner = owner
    spread = encoded?.spread ?? 1
    descriptorWeight = encoded?.weighting == .embeddings ? 0 : 1
  }

  /// The positions of the nearest pictures, in no order: enough for `limit` units, and at least
  /// `pictures`, as far as the scope has them.
  ///
  /// - Parameter each: the pictures of each unit that are kept beyond the first `pictures`.
  func nearest(_ order: Order, _ limit: Int, _ unit: ResultUnit, pictures: Int = 0, each: Int = 1)
    -> [Int]
  {
    guard limit > 0, order != .withoutEmbedding || embeddedSeries != nil else { return [] }
    // A patient may have thousands of pictures that are closer than those of any other patient.
    var wanted = max(pictures, unit == .picture ? limit : 16 * limit)
    while true {
      let found = least(wanted, order)
      let (kept, units) = thinned(found, unit, limit, pictures, each)
      if units >= limit || found.count < wanted { return kept }
      wanted = 8 * found.count
    }
  }

  /// Keeps the first `pictures`, and then only the best pictures of each further unit.
  private func thinned(
    _ positions: [Int], _ unit: ResultUnit, _ limit: Int, _ pictures: Int, _ each: Int
  ) -> (
    [Int], units: Int
  ) {
    var kept: [Int] = []
    var seen: [UInt64: Int] = [:]
    for position in positions {
      let (place, patient) = owner(position)
      let name =
        unit == .picture
        ? UInt64(position)
        : unit == .series ? UInt64(place.series) : patient
      seen[name, default: 0] += 1
      // Equal distances are ordered later, so the descriptors' ranking keeps all that it found.
      if seen[name, default: 0] <= each || kept.count < pictures || pictures == 0 {
        kept.append(position)
      }
      if pictures > 0, seen.count >= limit, kept.count >= pictures { break }
    }
    return (kept, seen.count)
  }

  /// The positions of the least keys in their order, with all that equal the last one.
  private func least(_ wanted: Int, _ order: Order) -> [Int] {
    // Key and position. Invariant: it has all keys so far that are below the radius.
    var found: [UInt64] = []
    var radius: UInt32 = Self.excluded
    var room = 2 * wanted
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
    let p = descriptors.span
    let e = embeddings.span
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
    guard scope.hasPenalties || order == .withoutEmbedding else { return key }

    let place = owner(position).place
    if order == .withoutEmbedding, key >= Self.copyBelow,
      embeddedSeries?.contains(place.series) == true
    {
      return Self.excluded
    }
    let e = order == .fused ? embeddings[position] / spread : nil
    return scope.postpones(place, descriptors[position], embeddings: e) ? key | Self.postponed : key
  }
}
