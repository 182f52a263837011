extension VersionRule {
  /// The mean values of the blocks of one frame, with about 8 x 8 pixels in each block.
  public struct Blocks: Sendable {
    let values: [Double]
    /// The distance between two values that the file can store.
    let step: Double

    public init(values: [Double], step: Double) {
      self.values = values
      self.step = abs(step)
    }

    fileprivate var mean: Double { values.reduce(0, +) / Double(values.count) }
    fileprivate var range: Double { (values.max() ?? 0) - (values.min() ?? 0) }
  }

  /// The share of a picture's range by which a compression may change the mean of a block.
  private static let blockTolerance = 0.04

  /// Whether two frames differ no more than a lossy compression explains. Such a compression keeps
  /// the mean of each block, but another slice, a mark or a mirrored picture does not.
  ///
  /// - Parameter isRescaled: whether one frame has fewer bits, and so other values.
  public static func areAlike(_ one: Blocks, _ other: Blocks, isRescaled: Bool) -> Bool {
    guard one.values.count == other.values.count, !one.values.isEmpty else { return false }
    // The frame with fewer steps has the larger rounding errors.
    let isCoarser = one.range * other.step <= other.range * one.step
    let coarse = isCoarser ? one : other
    var fine = (isCoarser ? other : one).values
    if isRescaled {
      let means = (coarse: coarse.mean, fine: (isCoarser ? other : one).mean)
      let centred = fine.map { $0 - means.fine }
      let variance = centred.reduce(0) { $0 + $1 * $1 }
      let covariance = zip(centred, coarse.values).reduce(0) { $0 + $1.0 * ($1.1 - means.coarse) }
      // A blank frame would fit every picture.
      guard covariance > 0 || variance == 0 else { return false }
      fine = centred.map { means.coarse + (variance > 0 ? $0 * covariance / variance : 0) }
    }
    let tolerance = blockTolerance * coarse.range + 2 * coarse.step
    return zip(fine, coarse.values).allSatisfy { abs($0 - $1) <= tolerance }
  }
}
