/// The volumes of a series, the order of its slices, its middle and its key slices
/// (docs/design/geometry.md).
///
/// A slice is a file or a frame. All results are indices into the given places.
public struct SeriesGeometry: Sendable {
  /// Slices in anatomical order, each at another position. Never empty.
  private typealias Volume = [Int]
  /// The volumes of one orientation. Invariant: none is larger than the first.
  private typealias Stack = [Volume]

  private let places: [SlicePlace]
  private let stacks: [Stack]

  /// All slices, volume after volume.
  public let order: [Int]

  /// Slices that are nearer to each other have the same position.
  private static let toleranceMicrometres = 5
  private static let keySpacingMicrometres = 15_000.0
  /// So many volumes of a stack get key slices.
  private static let keyVolumes = 4
  /// Bounds the comparisons for a series with thousands of orientations.
  private static let comparedStacks = 64

  /// - Parameter places: in any order. The order decides only between equal places.
  public init(_ places: [SlicePlace]) {
    self.places = places
    var groups: [[Int]] = []
    var groupOfNormal: [UInt32?: Int] = [:]
    let numbered = places.indices.sorted { places[$0].isNumbered(before: places[$1]) }
    for slice in numbered {
      let position = places[slice].position
      let known =
        groupOfNormal[position?.normal]
        ?? groups.prefix(Self.comparedStacks).firstIndex { group in
          position.flatMap { places[group[0]].position?.isParallel(to: $0) } == true
        }
      if known == nil { groups.append([]) }
      let group = known ?? groups.count - 1
      groupOfNormal[position?.normal] = group
      groups[group].append(slice)
    }
    stacks = groups.map { Self.stack(of: $0, places) }
    // The slices through the discs of a spine have several angles, and an angle can return.
    let isInOrder = stacks == groups.map { [$0] }
    order = isInOrder ? numbered : Array(stacks.joined().joined())
  }

  /// The geometry of one file. The numbers of its frames take the part of instance numbers.
  public init(frames: [SlicePlace]) {
    self.init(zip(0..., frames).map { SlicePlace(position: $1.position, instanceNumber: $0) })
  }

  /// All slices, by how well each stands for the series: the largest volume from its middle
  /// outwards, and then the other volumes.
  public var middleFirst: [Int] { largestFirst.flatMap(Self.outwards) }

  /// The middle slice of each volume, in the order of ``middleFirst``.
  public var middles: [Int] { largestFirst.map { $0[$0.count / 2] } }

  /// One slice for each 15 mm of up to four volumes of each orientation, in ascending order.
  /// The middle of the series is among them, so that it finds its series as a query.
  ///
  /// - Parameters:
  ///   - count: a short series gets about the lower bound, and no series more than the upper one.
  ///   - candidates: the slices that may be chosen; nil for all.
  ///   - present: these stay as far as possible, so that a growing series keeps its key slices.
  public func keySlices(
    _ count: ClosedRange<Int>, among candidates: Set<Int>? = nil, keeping present: Set<Int> = []
  ) -> [Int] {
    func isCandidate(_ slice: Int) -> Bool { candidates?.contains(slice) != false }
    let usable = stacks.flatMap { stack in
      Self.spread(
        stack.filter { $0.contains(where: isCandidate) },
        count: max(Self.keyVolumes, count.lowerBound / stack[0].count))
    }
    let volumes = Self.spread(usable, count: count.upperBound)
    // With three parts, one key slice lies in the middle third.
    let least = min(3, count.lowerBound)
    let depths = volumes.map(depths)
    var parts = depths.map { depths in
      let needed = Int((depths.max() ?? 0) / Self.keySpacingMicrometres) + 1
      return min(depths.count, count.upperBound, max(least, needed))
    }
    while parts.reduce(0, +) < count.lowerBound,
      let coarsest = parts.indices.max(by: {
        volumes[$0].count * parts[$1] < volumes[$1].count * parts[$0]
      })
    { parts[coarsest] += 1 }
    while parts.reduce(0, +) > count.upperBound, let most = parts.max().flatMap(parts.lastIndex) {
      parts[most] -= 1
    }
    let middle = middles.first
    var chosen: [Int] = []
    for (at, volume) in volumes.enumerated() {
      let partMicrometres = ((depths[at].max() ?? 0) + 1) / Double(parts[at])
      var best: [Int: (slice: Int, cost: Double)] = [:]
      for (slice, depth) in zip(volume, depths[at]) where isCandidate(slice) {
        let part = Int(depth / partMicrometres)
        let offCentre = abs(depth / partMicrometres - Double(part) - 0.5)
        let cost = slice == middle ? -1 : present.contains(slice) ? offCentre : offCentre + 1
        if cost < best[part]?.cost ?? .infinity { best[part] = (slice, cost) }
      }
      chosen += best.values.map(\.slice).sorted()
    }
    // The middle of a film can lie between the chosen volumes.
    if let middle, isCandidate(middle), !chosen.isEmpty, !chosen.contains(middle) {
      chosen[chosen.count / 2] = middle
    }
    return chosen.sorted()
  }

  private var largestFirst: [Volume] {
    // A film of one position has its middle in time. The sort is stable.
    Self.outwards(stacks).flatMap { $0[0].count == 1 ? Self.outwards($0) : $0 }
      .sorted { $0.count > $1.count }
  }

  /// The distance of each slice from the volume's lowest one, in micrometres.
  private func depths(in volume: Volume) -> [Double] {
    let positions = volume.compactMap { places[$0].position?.micrometres }.map(Double.init)
    guard let lowest = positions.min() else {
      // Pictures without positions, such as the views of a mammogram, are all different.
      return volume.indices.map { Double($0) * Self.keySpacingMicrometres }
    }
    return positions.map { $0 - lowest }
  }

  /// Puts the n-th slice of each position into the n-th volume.
  ///
  /// - Parameter slices: parallel, or all without a position; by their instance numbers.
  private static func stack(of slices: [Int], _ places: [SlicePlace]) -> Stack {
    guard places[slices[0]].position != nil else { return [slices] }
    func depth(_ rank: Int) -> Int { Int(places[slices[rank]].position?.micrometres ?? 0) }
    func turn(_ rank: Int) -> (UInt32, Int) { (places[slices[rank]].repetition, rank) }
    var rest = slices.indices.sorted { depth($0) < depth($1) }[...]
    var ranks: [[Int]] = []
    while let lowest = rest.first {
      let level = rest.prefix { depth($0) - depth(lowest) < toleranceMicrometres }
      rest = rest.dropFirst(level.count)
      for (volume, rank) in level.sorted(by: { turn($0) < turn($1) }).enumerated() {
        if volume == ranks.count { ranks.append([]) }
        ranks[volume].append(rank)
      }
    }
    // Begin at the end at which the scanner has begun.
    let isDescending = ranks[0][0] > ranks[0][ranks[0].count - 1]
    return ranks.map { (isDescending ? $0.reversed() : $0).map { slices[$0] } }
  }

  private static func outwards<Item>(_ items: [Item]) -> [Item] {
    items.indices.map { items[items.count / 2 + ($0 % 2 == 0 ? $0 / 2 : -($0 + 1) / 2)] }
  }

  /// Evenly spaced volumes, with the first and the last.
  private static func spread(_ volumes: [Volume], count: Int) -> [Volume] {
    guard volumes.count > count else { return volumes }
    return (0..<count).map { volumes[$0 * (volumes.count - 1) / max(1, count - 1)] }
  }
}

extension SlicePlace {
  fileprivate func isNumbered(before other: SlicePlace) -> Bool {
    (instanceNumber, position?.normal ?? 0, position?.micrometres ?? 0)
      < (other.instanceNumber, other.position?.normal ?? 0, other.position?.micrometres ?? 0)
  }
}
