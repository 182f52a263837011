/// The arrangement of a series in space (docs/reference/pictures.md#the-order-of-slices): the order
/// of its slices, its middle, its volumes, and the key slices that represent it in searches.
///
/// A slice is a file or a frame. A volume is a set of parallel slices at different positions, such
/// as one phase of a contrast scan. All results are indices into the array of ``SlicePlace`` values
/// from which the geometry was created.
public struct SeriesGeometry: Sendable {
  /// The slices of a volume in anatomical order, each at another position. A volume is never empty.
  private typealias Volume = [Int]
  /// The volumes of one orientation. Invariant: none is larger than the first.
  private typealias Stack = [Volume]

  private let places: [SlicePlace]
  private let stacks: [Stack]

  /// The indices of all slices of the series in anatomical order. If the series covers the same
  /// positions several times, each such pass (a volume) is complete before the next one begins.
  public let order: [Int]

  /// The distance below which two slices have the same position.
  private static let toleranceMicrometres = 5.0
  private static let keySpacingMicrometres = 15_000.0
  /// The number of a stack's volumes that get key slices.
  private static let keyVolumes = 4
  /// The most stacks that a slice is compared with, for a series with thousands of orientations.
  private static let comparedStacks = 64

  /// Groups the slices of a series into volumes (sets of parallel slices at different positions),
  /// and orders them.
  ///
  /// - Parameter places: the position, the instance number and the echo or time of each slice, in
  ///   any order. The order of the array decides only between slices that are equal in all these.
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

  /// Creates the geometry of the frames of one file, from their places in the file's order. Each
  /// frame's index in `frames` serves as its instance number.
  public init(frames: [SlicePlace]) {
    self.init(zip(0..., frames).map { SlicePlace(position: $1.position, instanceNumber: $0) })
  }

  /// The indices of all slices of the series, the most representative first. Each volume (a set of
  /// parallel slices at different positions) is listed from its middle outwards, and the volume
  /// with the most slices comes first.
  public var middleFirst: [Int] { largestFirst.flatMap(Self.outwards) }

  /// The index of the middle slice of each volume (a set of parallel slices at different positions)
  /// of the series. The volume with the most slices comes first.
  public var middles: [Int] { largestFirst.map { $0[$0.count / 2] } }

  /// Describes the slices that the series lacks, as far as its places show them.
  public var missingSlices: [String] {
    stacks.filter { places[$0[0][0]].position != nil }.flatMap { stack in
      let marks = stack[0].map {
        SliceGap.Mark(
          millimetres: Double(places[$0].position?.micrometres ?? 0) / 1000,
          number: places[$0].instanceNumber == 0 ? nil : Int(places[$0].instanceNumber))
      }
      let lacking = stack.map { stack[0].count - $0.count }.filter {
        SliceGap.isNearlyWhole(lacking: $0, of: stack[0].count)
      }
      return SliceGap.all(among: marks).map(\.description)
        + lacking.prefix(1).map {
          "one of \(stack.count) volumes lacks \($0) of \(stack[0].count) slices"
        }
    }
  }

  /// Chooses the key slices, which represent the series in searches, and returns their indices,
  /// ascending.
  ///
  /// It takes one slice for each 15 mm of a volume (a set of parallel slices at different
  /// positions). Of each orientation it uses up to four volumes, or more if they are too short for
  /// the lower bound of `count`. The middle slice of the series is chosen if it is a candidate, so
  /// that a query with that slice finds the series.
  ///
  /// - Parameters:
  ///   - count: the number of key slices. A short series gets about the lower bound, and no series
  ///     more than the upper one.
  ///   - candidates: the slices that may be chosen; nil for all.
  ///   - present: the key slices so far. They are preferred, so that a growing series keeps them.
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
    func turn(_ rank: Int) -> (UInt32, Int) { (places[slices[rank]].repetition, rank) }
    let levels = SliceLevels(
      depths: slices.map { Double(places[$0].position?.micrometres ?? 0) },
      tolerance: toleranceMicrometres)
    let ranks = SliceLevels.volumes(of: levels.slices.map { $0.sorted { turn($0) < turn($1) } })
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
