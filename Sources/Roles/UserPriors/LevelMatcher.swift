import Glibc

/// Finds the offset at which two series show the same (docs/design/search.md#the-level-in-a-prior).
///
/// Key slices are 15 mm apart or more, so the nearest one is too coarse. The matcher slides one
/// series along the other, and compares each slice with the point between the two slices that it
/// then lies between. All slices vote for one offset.
struct LevelMatcher {
  /// A squared Euclidean distance of two slices, with its share of each vote. The indices count the
  /// slices of the first series, and then those of the second.
  typealias Measure = (share: Double, distance: (Int, Int) -> Double)

  /// The distance within which two levels count as the same.
  static let toleranceMillimetres = 10.0

  /// The distances from the slices of one series, by one measure.
  private struct Table {
    /// For each slice, the distances to the slices of the other series.
    let across: [[Double]]
    /// For each slice but the last, the distance to the next one.
    let steps: [Double]
    /// For each slice, the mean logarithm of its distances to the other series.
    let usual: [Double]
  }

  private let levels: [[Double]]
  /// For each measure, its share and a table for each series.
  private let measures: [(share: Double, tables: [Table])]

  private static let maximumOffsets = 2000.0
  /// How much of the straight line between two slices counts. The line itself favours its middle,
  /// which has less noise than its ends, and 0 favours the ends.
  private static let straightness = 0.6
  /// The neutral votes that each offset starts with, so that a short overlap cannot win by chance.
  private static let neutralVotes = 2.0
  /// A sure offset has this score and so many votes. No offset beyond `rivalMillimetres` from it
  /// has `rivalShare` of its score.
  private static let sure = (score: 0.25, votes: 3.5, rivalMillimetres: 25.0, rivalShare: 0.85)

  /// Prepares the comparison of two series, whose levels are ascending and not empty.
  init(_ own: [Double], _ other: [Double], measures: [Measure]) {
    levels = [own, other]
    let ranges = [0..<own.count, own.count..<own.count + other.count]
    self.measures = measures.map { share, distance in
      let tables = [0, 1].map { side in
        let across = ranges[side].map { slice in
          ranges[1 - side].map { max(1e-6, distance(slice, $0)) }
        }
        return Table(
          across: across, steps: ranges[side].dropLast().map { distance($0, $0 + 1) },
          usual: across.map { row in row.map { log($0) }.reduce(0, +) / Double(row.count) })
      }
      return (share, tables)
    }
  }

  /// Returns the level in the second series minus that of the same place in the first.
  func best() -> (millimetres: Double, isSure: Bool) {
    let least = levels[1][0] - levels[0][levels[0].count - 1]
    let most = levels[1][levels[1].count - 1] - levels[0][0]
    guard levels.allSatisfy({ $0.count > 1 }) else { return ((least + most) / 2, false) }
    let step = max(1, (most - least) / Self.maximumOffsets)
    let all = stride(from: least, through: most, by: step).map { (offset: $0, poll: poll(at: $0)) }
    guard let (offset, poll) = all.max(by: { $0.poll.score < $1.poll.score }) else {
      return (least, false)
    }
    let hasRival = all.contains {
      abs($0.offset - offset) > Self.sure.rivalMillimetres
        && $0.poll.score >= Self.sure.rivalShare * poll.score
    }
    return (offset, poll.score > Self.sure.score && poll.votes >= Self.sure.votes && !hasRival)
  }

  /// Returns the mean vote at an offset, and the mean number of slices of a series that vote.
  private func poll(at offset: Double) -> (score: Double, votes: Double) {
    var sum = 0.0
    var votes = 0.0
    for side in 0...1 {
      let others = levels[1 - side]
      var below = 0
      for (slice, own) in levels[side].enumerated() {
        let level = side == 0 ? own + offset : own - offset
        guard others[0] <= level, level <= others[others.count - 1] else { continue }
        while below < others.count - 2, others[below + 1] < level { below += 1 }
        let part = (level - others[below]) / max(1e-3, others[below + 1] - others[below])
        func between(_ values: [Double]) -> Double {
          (1 - part) * values[below] + part * values[below + 1]
        }
        for (share, tables) in measures {
          let ends = between(tables[side].across[slice])
          let cut = Self.straightness * part * (1 - part) * tables[1 - side].steps[below]
          let usual = (tables[side].usual[slice] + between(tables[1 - side].usual)) / 2
          sum += share * (usual - log(max(ends - cut, ends / 10))) / 2
        }
        votes += 0.5
      }
    }
    return (sum / (votes + Self.neutralVotes), votes)
  }
}
