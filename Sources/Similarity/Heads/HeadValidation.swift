/// A cross-validation by patient: the share of the query's class among the nearest other patients,
/// with a head that has not seen the query's patient, and without a head.
/// The latter is the better one of the fused and the robust ranking.
public struct HeadValidation: Sendable, Equatable {
  public let queries: Int
  public let precision: Double
  public let precisionWithout: Double
  /// The standard error of their difference, between patients. 0 if it is not known.
  private var error = 0.0
  /// What always answering with the most frequent class reaches, plus three standard errors. Among
  /// many meaningless keys, one would often win without it.
  private var luck = 0.0

  private static let folds = 5
  private static let maximumQueries = 500
  private static let leastGain = 0.02

  /// A wrong head makes a uniformly wrong list, so its gain must be clear.
  public var wins: Bool {
    precision > luck && precision - precisionWithout >= max(Self.leastGain, 1.64 * error)
  }

  public init(queries: Int, precision: Double, precisionWithout: Double) {
    (self.queries, self.precision, self.precisionWithout) = (queries, precision, precisionWithout)
  }

  /// - Parameters:
  ///   - pictures: in random order. They are both the queries and the stored pictures.
  ///   - containsThem: whether the sums include these pictures, which each fold must take out.
  public init(_ pictures: [LabelledPicture], of sums: HeadSums, containsThem: Bool) {
    var folds: [UInt64: Int] = [:]
    for picture in pictures where folds[picture.patient] == nil {
      folds[picture.patient] = folds.count % Self.folds
    }
    let patients = Dictionary(grouping: pictures, by: \.label).mapValues {
      Set($0.map(\.patient)).count
    }
    var set = PictureSample(pictures.map { ($0.embedding, $0.descriptor, $0.patient) })
    var results: [(patient: UInt64, with: Double, without: Double)] = []
    var robust: [Double] = []
    for fold in 0..<Self.folds {
      let held = pictures.indices.filter { folds[pictures[$0].patient] == fold }
      let rest =
        containsThem
        ? sums.subtracting(HeadSums(held.map { pictures[$0] }, classes: sums.counts.count)) : sums
      // Without a solution the head gains nothing in this fold.
      set.use(rest.solve())
      set.compare(Array(held.prefix(Self.maximumQueries / Self.folds))) { query, distances in
        let (label, patient) = (pictures[query].label, pictures[query].patient)
        // A rare class cannot fill ten results.
        let count = max(1, min(10, (patients[label] ?? 0) - 1))
        func precision(_ distances: [Float]) -> Double {
          Double(
            set.nearest(count, by: distances, besides: patient).count {
              pictures[$0].label == label
            }) / Double(count)
        }
        results.append((patient, precision(distances.withHead), precision(distances.fused)))
        robust.append(precision(distances.descriptors))
      }
    }
    if robust.reduce(0, +) > results.reduce(0, { $0 + $1.without }) {
      for at in results.indices { results[at].without = robust[at] }
    }
    let count = Double(max(1, results.count))
    self.init(
      queries: results.count, precision: results.reduce(0) { $0 + $1.with } / count,
      precisionWithout: results.reduce(0) { $0 + $1.without } / count)
    func standardError(_ deviations: [Double]) -> Double {
      Dictionary(zip(results.map(\.patient), deviations), uniquingKeysWith: +).values
        .reduce(0) { $0 + $1 * $1 }.squareRoot() / count
    }
    let (mean, gain) = (precision, precision - precisionWithout)
    error = standardError(results.map { $0.with - $0.without - gain })
    let largest = Dictionary(grouping: pictures, by: \.label).values.map(\.count).max() ?? 0
    luck =
      Double(largest) / Double(max(1, pictures.count))
      + 3 * standardError(results.map { $0.with - mean })
  }
}
