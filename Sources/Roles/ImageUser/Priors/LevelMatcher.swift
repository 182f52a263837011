import Glibc

/// Finds the offset at which two series show the same (docs/design/priors.md#the-offset).
///
/// Key slices are 15 mm apart or more, so the nearest one is too coarse. The matcher slides one
/// series along the other, and compares each slice with the point between the two slices that it
/// then lies between. All slices vote for one offset.
struct LevelMatcher {
  /// The distance within which two levels count as the same.
  static let toleranceMillimetres = 10.0

  /// The slices of one series as they see the other series.
  private struct Direction {
    let levels: [Double]
    let otherLevels: [Double]
    /// For each measure and slice, the distances to the other series' slices.
    let across: [[[Double]]]
    /// For each measure, the distances between the other series' neighbours.
    let steps: [[Double]]
    /// For each measure and slice, the mean logarithm of its distances.
    let usual: [[Double]]
  }

  private let directions: [Direction]

  private static let maximumOffsets = 2000.0

  /// Prepares the comparison of two series, whose levels are ascending and not empty.
  ///
  /// - Parameter measures: each returns a squared Euclidean distance of two slices. The indices
  ///   count the slices of `own` first, and then those of `other`.
  init(_ own: [Double], _ other: [Double], measures: [(Int, Int) -> Double]) {
    let ranges = [0..<own.count, own.count..<own.count + other.count]
    directions = [0, 1].map { side in
      let theirs = ranges[1 - side]
      let across = measures.map { measure in
        ranges[side].map { slice in theirs.map { max(1e-6, measure(slice, $0)) } }
      }
      return Direction(
        levels: [own, other][side], otherLevels: [other, own][side], across: across,
        steps: measures.map { measure in theirs.dropLast().map { measure($0, $0 + 1) } },
        usual: across.map { $0.map { $0.reduce(0) { $0 + log($1) } / Double($0.count) } })
    }
  }

  func best() -> (millimetres: Double, isSure: Bool) {
    let own = directions[0].levels
    let other = directions[1].levels
    let least = other[0] - own[own.count - 1]
    let most = other[other.count - 1] - own[0]
    guard own.count > 1, other.count > 1 else { return ((least + most) / 2, false) }
    let step = max(1, (most - least) / Self.maximumOffsets)
    let scored = stride(from: least, through: most, by: step).map { (offset: $0, score: score($0)) }
    guard let best = scored.max(by: { $0.score < $1.score }) else { return (least, false) }
    let rival = scored.filter { abs($0.offset - best.offset) > 3 * Self.toleranceMillimetres }
      .map(\.score).max()
    return (best.offset, best.score > 2 && rival ?? 0 < 0.7 * best.score)
  }

  private func score(_ offset: Double) -> Double {
    var sum = 0.0
    var count = 0.0
    for (direction, shift) in zip(directions, [offset, -offset]) {
      let others = direction.otherLevels
      var below = 0
      for (slice, level) in direction.levels.enumerated()
      where others[0] <= level + shift && level + shift <= others[others.count - 1] {
        while below < others.count - 2, others[below + 1] < level + shift { below += 1 }
        let share = (level + shift - others[below]) / max(1e-3, others[below + 1] - others[below])
        for measure in direction.across.indices {
          let row = direction.across[measure][slice]
          let linear = (1 - share) * row[below] + share * row[below + 1]
          let between = linear - share * (1 - share) * direction.steps[measure][below]
          sum += direction.usual[measure][slice] - log(max(between, 0.1 * linear))
          count += 1
        }
      }
    }
    return count == 0 ? 0 : sum / count.squareRoot()
  }
}
