/// The distinct positions of parallel slices along their normal.
struct SliceLevels {
  /// The indices of the slices at each position, from the lowest position.
  private(set) var slices: [[Int]] = []

  /// - Parameter tolerance: the distance below which two slices have the same position.
  init(depths: [Double], tolerance: Double) {
    for slice in depths.indices.sorted(by: { depths[$0] < depths[$1] }) {
      if let lowest = slices.last?.first, depths[slice] - depths[lowest] < tolerance {
        slices[slices.count - 1].append(slice)
      } else {
        slices.append([slice])
      }
    }
  }

  /// Puts the n-th slice of each position into the n-th volume.
  static func volumes(of levels: [[Int]]) -> [[Int]] {
    var volumes: [[Int]] = []
    for level in levels {
      for (volume, slice) in level.enumerated() {
        if volume == volumes.count { volumes.append([]) }
        volumes[volume].append(slice)
      }
    }
    return volumes
  }
}

/// Slices that are missing between two others.
struct SliceGap: CustomStringConvertible {
  /// What a slice states about its place in a row of slices.
  struct Mark {
    let millimetres: Double
    /// The instance number of a file, or the in-stack position of a frame.
    let number: Int?
    var thickness = 0.0
  }

  /// The index of the slice before the gap.
  let after: Int
  let count: Int
  private let ends: (first: Mark, last: Mark)
  /// The numbers of the missing slices, if those of their neighbours leave room for just them.
  private let numbers: [Int]

  var description: String {
    let range = [numbers.first, numbers.count > 1 ? numbers.last : nil].compactMap { $0 }
    let named = range.isEmpty ? "" : " (number \(range.map { "\($0)" }.joined(separator: " to ")))"
    return (count == 1 ? "1 slice\(named) is" : "\(count) slices\(named) are")
      + " missing between \(ends.first.millimetres.shortText) and"
      + " \(ends.last.millimetres.shortText) mm"
  }

  /// Finds the steps that are a multiple of the smallest one between slices of their thickness. If
  /// the numbers continue across such a step, the scanner has left the room, and nothing is lost.
  ///
  /// - Parameter marks: distinct positions, in their order.
  static func all(among marks: [Mark]) -> [SliceGap] {
    let pairs = Array(zip(marks, marks.dropFirst()))
    func distance(_ pair: (Mark, Mark)) -> Double { abs(pair.1.millimetres - pair.0.millimetres) }
    func advance(_ pair: (Mark, Mark)) -> Int? {
      pair.0.number.flatMap { first in pair.1.number.map { $0 - first } }
    }
    let alike = pairs.filter { $0.thickness == $1.thickness }
    let steps = Dictionary(alike.map { ($0.0.thickness, distance($0)) }, uniquingKeysWith: min)
    let advances = pairs.compactMap(advance).map(abs)
    let usual = advances.min() ?? 0
    let isRegular = advances.allSatisfy { $0 == usual }
    // Interleaved slices have consecutive numbers just where one between them is lost.
    let isConsecutive = 2 * advances.count { $0 == 1 } > advances.count
    return pairs.enumerated().compactMap { at, pair in
      guard pair.0.thickness == pair.1.thickness, let step = steps[pair.0.thickness],
        case let ratio = distance(pair) / step, (1.5..<10_000).contains(ratio),
        // The rounding of the positions adds up over the steps.
        abs(ratio - ratio.rounded()) < 0.05 + min(0.1, 0.011 / step) * ratio
      else { return nil }
      let parts = Int(ratio.rounded())
      var numbers: [Int] = []
      if let first = pair.0.number, let advance = advance(pair), usual > 0 {
        if isRegular || isConsecutive && abs(advance) == 1 { return nil }
        if abs(advance) == parts * usual {
          numbers = [1, parts - 1].prefix(min(2, parts - 1)).map { first + $0 * advance / parts }
        }
      }
      return SliceGap(after: at, count: parts - 1, ends: pair, numbers: numbers.sorted())
    }
  }

  /// Whether a volume that lacks so many positions of another one has lost them. A much shorter
  /// one is a scan of its own.
  static func isNearlyWhole(lacking: Int, of positions: Int) -> Bool {
    (1...max(2, positions / 10)).contains(lacking) && 2 * lacking < positions
  }
}

extension Double {
  /// The number with at most two decimal places, for a message.
  var shortText: String {
    let rounded = (self * 100).rounded() / 100
    return Int(exactly: rounded).map { "\($0)" } ?? "\(rounded)"
  }
}
