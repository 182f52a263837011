/// Which shadows of an object are good in which stripes.
///
/// This type has the rule for damage, by which reads, repair, `status` and `check` judge: a stripe
/// is lost if fewer than r shadows are good in it. Damage in other stripes does not matter.
public struct StripeCoverage: Sendable, Equatable {
  /// Consecutive stripes in which the same shadows are good.
  public struct Run: Sendable, Equatable {
    public let stripes: Range<Int>
    /// The indices of the good shadows.
    public let shadows: Set<Int>
    /// How many of the good shadows may fail. If negative, this many are missing.
    public let margin: Int

    public var isLost: Bool { margin < 0 }
  }

  public let stripes: Range<Int>
  private let threshold: Int
  private var good: [Int: [Range<Int>]] = [:]

  /// Creates the coverage of some stripes, in which no shadow is good yet.
  ///
  /// - Parameter stripes: not empty.
  public init(stripes: Range<Int>, threshold: Int) {
    self.stripes = stripes
    self.threshold = threshold
  }

  /// Records that the shadow with this index is good in these stripes.
  public mutating func add(_ ranges: [Range<Int>], of index: Int) {
    good[index, default: []] += ranges.map { $0.clamped(to: stripes) }
  }

  /// All stripes in order. Each added range consists of whole runs.
  public var runs: [Run] {
    var bounds: Set = [stripes.lowerBound, stripes.upperBound]
    for range in good.values.joined() { bounds.formUnion([range.lowerBound, range.upperBound]) }
    let sorted = bounds.sorted()
    let places = Dictionary(uniqueKeysWithValues: zip(sorted, 0...))
    var shadows = [Set<Int>](repeating: [], count: sorted.count - 1)
    for (index, ranges) in good {
      for range in ranges {
        for place in places[range.lowerBound]!..<places[range.upperBound]! {
          shadows[place].insert(index)
        }
      }
    }
    return shadows.enumerated().map { place, indices in
      Run(
        stripes: sorted[place]..<sorted[place + 1], shadows: indices,
        margin: indices.count - threshold)
    }
  }

  /// The margin of the weakest stripe.
  public var margin: Int { runs.map(\.margin).min() ?? -threshold }

  /// The stripes that cannot be restored.
  public var lost: [Range<Int>] { runs.filter(\.isLost).map(\.stripes) }
}

/// The verified pieces of an object's shadows that were read for some stripes.
public struct StripeShares: Sendable {
  public private(set) var coverage: StripeCoverage
  public private(set) var pieces: [Shadow] = []

  public init(stripes: Range<Int>, threshold: Int) {
    coverage = StripeCoverage(stripes: stripes, threshold: threshold)
  }

  public var stripes: Range<Int> { coverage.stripes }

  public mutating func add(_ new: [Shadow]) {
    for piece in new { coverage.add([piece.stripes], of: piece.index) }
    pieces += new
  }
}
