/// The figures of a round of federated training, such as the loss and the numbers of pictures:
/// those of one participant, or the sums of all. Participants upload them with their parameter
/// changes, so both are summed together.
public struct RoundStatistics: Equatable, Sendable {
  /// A model's retrieval quality, measured with queries whose pictures were kept out of training.
  public struct Precision: Equatable, Sendable {
    public var queries: Int
    /// The sum of the queries' average precisions over their first 100 results.
    public var sum: Double

    public init(queries: Int, sum: Double) {
      self.queries = queries
      self.sum = sum
    }

    /// The mean average precision at 100 (mAP@100), or nil if there were no queries.
    public var mean: Double? { queries > 0 ? min(1, sum / Double(queries)) : nil }

    /// The two statistics to send: the number of queries and their scaled sum. More than 4096
    /// queries count as 4096 with the same mean.
    fileprivate var values: [Double] {
      let count = Double(min(queries, 4096))
      return [count, (mean ?? 0) * count * RoundStatistics.unit]
    }
  }

  /// The largest value of a statistic. The sum of 64 such values fits in 32 bits.
  static let maximum = 1 << 26 - 1
  /// The number of statistics before those of the classes.
  static let leading = 6
  static let normIndex = 2
  static let clippedIndex = 3
  static let normUnit = 1024.0
  private static let trailing = 3
  private static let unit = 4096.0
  /// The amount added to a loss, because a loss can be negative and a statistic cannot.
  private static let lossOffset = 4096.0

  /// The weight of a participant's parameter change in the round's mean: its number of training
  /// pictures, but at most the campaign's `weight_cap`. In the result of a round, this is the sum
  /// of all weights.
  public var weight: Int
  public var steps: Int
  /// The mean training loss of a participant in one round. In the combined result of a round, this
  /// is the mean of the participants' losses.
  public var loss: Double
  public var clean: Precision
  public var attacked: Precision
  /// The number of training pictures of each class.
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

  /// Returns how many integers of statistics a participant uploads with its parameter change, if
  /// the campaign has this many classes.
  public static func count(classes: Int) -> Int { leading + classes + trailing }

  /// One participant's statistics as the 32-bit integers that it uploads, clamped to their range.
  /// The integers at the indices 2 and 3 are still 0: ``SumParticipant`` fills in the Euclidean
  /// length of the participant's parameter change, and whether it had to scale that change down.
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

/// The result of a round of federated training: the combined change of the network's parameters,
/// the participants that have contributed to it, and the sums of their statistics.
public struct Aggregate: Equatable, Sendable {
  /// The combined change of each of the network's parameters in a round of training: the weighted
  /// mean, the median or the trimmed mean of the participants' changes.
  public let mean: [Float]
  /// The sorted names of the participants whose parameter changes are in the result of this round
  /// of training.
  public let counted: [String]
  package let statisticSums: [UInt32]

  /// The sums of the participants' figures for a round of training, such as their numbers of
  /// pictures. Participants state these figures themselves, and the coordinator cannot check them.
  public var statistics: RoundStatistics {
    RoundStatistics(sums: statisticSums, participants: counted.count)
  }

  /// The mean Euclidean length of the participants' parameter changes in a round of training,
  /// before changes that exceed the round's limit were scaled down.
  public var meanNorm: Double {
    Double(statisticSums[RoundStatistics.normIndex]) / RoundStatistics.normUnit
      / Double(counted.count)
  }

  /// The number of participants whose change of the parameters was scaled down, because its
  /// Euclidean length exceeded the limit for this round of training.
  public var clipped: Int { min(counted.count, Int(statisticSums[RoundStatistics.clippedIndex])) }

  /// Returns the limit for the Euclidean length of a participant's parameter change in the next
  /// round of training. It is twice the mean length in this round, but within a factor of two of
  /// the `last` limit.
  public func nextNormBound(after last: Float) -> Float {
    let bound = min(max(Float(2 * meanNorm), last / 2), last * 2)
    return min(max(bound, Order.normBounds.lowerBound), Order.normBounds.upperBound)
  }
}
