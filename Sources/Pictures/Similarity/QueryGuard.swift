import Glibc

/// Notices a query that was manipulated to mislead the encoder (docs/design/search.md#the-guard).
///
/// The hash network was trained against attacks, and the encoder was not. So the guard measures how
/// much worse the first ten results are by their descriptors than the best ten would be, and
/// compares that with stored pictures of the same kind.
enum QueryGuard {
  private static let results = 10
  private static let references = 64
  /// The fewest patients that the guard needs. With fewer, nearly all are among the results, and
  /// there is nothing to calibrate with.
  private static let fewestPatients = 20
  /// The limit, in standard deviations above the mean of the stored pictures.
  private static let deviations: Float = 2.5
  /// The lowest limit. If stored pictures agree perfectly, a query still needs some room.
  private static let leastLimit: Float = 0.2

  /// Whether the query seems to be manipulated.
  ///
  /// - Parameters:
  ///   - matches: the pictures of the sample, with their final distances from the query.
  static func objects(to matches: [Match], in sample: PictureSample, isFused: Bool) -> Bool {
    let p = matches.map { Float($0.descriptorDistance) }
    let own = disagreement(matches.map(\.distance), p, sample, besides: nil)
    guard own > leastLimit else { return false }
    // The kind is chosen by descriptors, which the attacker can hardly move.
    let kind = sample.nearest(references, by: p)
    guard kind.count >= fewestPatients else { return false }
    var values: [Float] = []
    sample.compare(kind) { picture, distances in
      values.append(
        disagreement(
          isFused ? distances.fused : distances.embeddings, distances.descriptors, sample,
          besides: matches[picture].patient))
    }
    let mean = values.reduce(0, +) / Float(values.count)
    let deviation = values.map { $0 - mean }.length / Float(values.count - 1).squareRoot()
    return own > mean + deviations * deviation
  }

  private static func disagreement(
    _ distances: [Float], _ p: [Float], _ sample: PictureSample, besides patient: UInt64?
  )
    -> Float
  {
    func meanLogarithm(by distances: [Float]) -> Float {
      sample.nearest(results, by: distances, besides: patient).reduce(0) {
        $0 + log(p[$1] + Match.descriptorOffset)
      }
        / Float(results)
    }
    return meanLogarithm(by: distances) - meanLogarithm(by: p)
  }
}
