/// The figures that are summed together with the updates: one participant's, or their sums.
public struct RoundStatistics: Equatable, Sendable {
  /// The result of queries with held-out pictures.
  public struct Precision: Equatable, Sendable {
    public var queries: Int
    /// The sum of their average precisions at 100.
    public var sum: Double

    public init(queries: Int, sum: Double) {
      self.queries = queries
      self.sum = sum
    }

    /// mAP@100; nil without queries.
    public var mean: Double? { queries > 0 ? min(1, sum / Double(queries)) : nil }

    /// More than 4096 queries count as 4096 with the same mean.
    fileprivate var values: [Double] {
      let count = Double(min(queries, 4096))
      return [count, (mean ?? 0) * count * RoundStatistics.unit]
    }
  }

  /// The sum of 64 statistics of this size fits in 32 bits.
  static let maximum = 1 << 26 - 1
  /// The number of statistics before those of the classes.
  static let leading = 6
  static let normIndex = 2
  static let clippedIndex = 3
  static let normUnit = 1024.0
  private static let trailing = 3
  private static let unit = 4096.0
  /// A loss can be negative, a statistic cannot.
  private static let lossOffset = 4096.0

  /// The number of pictures, but at most the weight cap.
  public var weight: Int
  public var steps: Int
  /// The mean training loss. In an aggregate: the mean of the participants' losses.
  public var loss: Double
  public var clean: Precision
  public var attacked: Precision
  /// The number of pictures of each class.
  public var pictures: [Int]

  public init(
    weight: Int, steps: Int, loss: Double, clean: Precision, attacked: Precision, pictures: [Int]
  ) {
    self.weight = weight
    self.steps = steps
    self.loss = loss
    self.clean = clean
    self.attacked = attacked
    self.pictures = pictures
  }

  init(sums: [UInt32], participants: Int) {
    // An order may have only the leading statistics.
    let missing = max(0, Self.count(classes: 0) - sums.count)
    let sums = sums.map { Int($0) } + [Int](repeating: 0, count: missing)
    let end = sums.count - Self.trailing
    func precision(at index: Int) -> Precision {
      Precision(queries: sums[index], sum: Double(sums[index + 1]) / Self.unit)
    }
    self.init(
      weight: sums[0], steps: sums[1],
      loss: Double(sums[end]) / Self.unit / Double(participants) - Self.lossOffset,
      clean: precision(at: 4), attacked: precision(at: end + 1),
      pictures: Array(sums[Self.leading..<end]))
  }

  /// Returns R for an order.
  public static func count(classes: Int) -> Int { leading + classes + trailing }

  /// One participant's statistics, clamped to their range. ``SumParticipant`` fills in norm and
  /// clipping.
  public var words: [UInt32] {
    var values = [Double(weight), Double(steps), 0, 0] + clean.values
    values += pictures.map { Double($0) }
    values.append((loss + Self.lossOffset) * Self.unit)
    return (values + attacked.values).map(Self.word)
  }

  static func word(_ value: Double) -> UInt32 {
    value > 0 ? UInt32(min(value, Double(maximum)).rounded(.toNearestOrEven)) : 0
  }
}

/// The result of a round.
public struct Aggregate: Equatable, Sendable {
  /// The weighted mean, the median or the trimmed mean of the updates: [P].
  public let mean: [Float]
  /// The participants whose updates it contains, in order of names.
  public let counted: [String]
  package let statisticSums: [UInt32]

  /// Participants state these figures themselves, and the coordinator cannot check them.
  public var statistics: RoundStatistics {
    RoundStatistics(sums: statisticSums, participants: counted.count)
  }

  /// The mean norm of the updates before clipping.
  public var meanNorm: Double {
    Double(statisticSums[RoundStatistics.normIndex]) / RoundStatistics.normUnit
      / Double(counted.count)
  }

  /// The number of updates that were clipped.
  public var clipped: Int { min(counted.count, Int(statisticSums[RoundStatistics.clippedIndex])) }

  /// Returns twice the mean norm, but within a factor of two of the last bound.
  public func nextNormBound(after last: Float) -> Float {
    let bound = min(max(Float(2 * meanNorm), last / 2), last * 2)
    return min(max(bound, Order.normBounds.lowerBound), Order.normBounds.upperBound)
  }
}
