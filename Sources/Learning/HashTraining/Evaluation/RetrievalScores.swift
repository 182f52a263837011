import Base
import DeepHash

/// Hash codes and the classes of their pictures.
public struct LabelledCodes: Sendable {
  public var codes: [HashCode]
  public var labels: [Int]

  public init(codes: [HashCode], labels: [Int]) {
    precondition(codes.count == labels.count, "\(codes.count) codes, \(labels.count) labels")
    self.codes = codes
    self.labels = labels
  }

  /// Creates hash codes from the signs of a network's outputs, which have the shape [picture][bit].
  public init(outputs: [Float], bits: Int, labels: [Int]) {
    self.init(
      codes: labels.indices.map { HashCode(outputs: outputs[$0 * bits..<($0 + 1) * bits]) },
      labels: labels)
  }
}

/// How well a ranking by hash codes finds the pictures that are relevant to a query. A picture is
/// relevant if it has the query's class.
public struct RetrievalScores: Sendable {
  /// The retrieval scores of the first k results, as means over all queries.
  public struct Cut: Sendable {
    public let k: Int
    /// The mean average precision of the first k results (mAP@k) as papers on hashing compute it:
    /// each query's sum of precisions is divided by the number of relevant items among these
    /// results. Items with equal Hamming distance are ranked in a fixed pseudo-random order.
    public var hashing = 0.0
    /// The mean average precision of the first k results (mAP@k) as information retrieval computes
    /// it: each query's sum of precisions is divided by the smaller of k and the number of all
    /// relevant items. Items with equal Hamming distance are ranked in a fixed pseudo-random order.
    public var retrieval = 0.0
    /// The mean average precision of the first k results (mAP@k), as the expected value over all
    /// orders of items with equal Hamming distance. Its divisor is that of ``retrieval``.
    public var tieAware = 0.0
    public var precision = 0.0
    public var recall = 0.0

    init(k: Int) { self.k = k }

    /// Adds the scores of a query, except `tieAware`.
    /// - Parameters:
    ///   - ranking: whether each item is relevant, the nearest first. It has at least k items, or
    ///     all.
    ///   - relevant: number of relevant items in the database.
    mutating func add(_ ranking: [Bool], relevant: Int) {
      let hits = ranking.prefix(k).count { $0 }
      hashing += AveragePrecision.ranked(ranking, at: k, relevant: relevant, .hashing)
      retrieval += AveragePrecision.ranked(ranking, at: k, relevant: relevant, .retrieval)
      precision += Double(hits) / Double(k)
      recall += relevant == 0 ? 0 : Double(hits) / Double(relevant)
    }

    mutating func divide(by queries: Double) {
      hashing /= queries
      retrieval /= queries
      tieAware /= queries
      precision /= queries
      recall /= queries
    }
  }

  /// The precision and recall of all items within one Hamming radius, as means over the queries.
  public struct Radius: Sendable {
    public let radius: Int
    public var precision = 0.0
    public var recall = 0.0
  }

  public var cuts: [Cut]
  /// The precision and recall of the items within each Hamming radius of the query.
  ///
  /// Queries without any item in the radius do not count towards the precision: 1 would be too good
  /// and 0 too bad. A radius in which no query finds anything is omitted.
  public var radii: [Radius]

  public func cut(_ k: Int) -> Cut? { cuts.first { $0.k == k } }

  /// Ranks the database by Hamming distance for each query, and computes the scores for each length
  /// of the result list in `ks`.
  public init(queries: LabelledCodes, database: LabelledCodes, ks: [Int]) {
    let bits = queries.codes.first?.length ?? 1
    cuts = ks.map { Cut(k: $0) }
    radii = (0...bits).map { Radius(radius: $0) }
    guard !queries.codes.isEmpty, !database.codes.isEmpty else { return }
    let order = Self.tieOrder(database.codes.count)
    let items = order.map { (code: database.codes[$0].bits, label: database.labels[$0]) }
    let classes = (database.labels.max() ?? 0) + 1
    var relevantItems = [Int](repeating: 0, count: classes)
    for label in database.labels { relevantItems[label] += 1 }
    let longest = min(ks.max() ?? 0, items.count)
    var answered = [Int](repeating: 0, count: bits + 1)
    var distances = [Int](repeating: 0, count: items.count)
    var ranking = [Bool](repeating: false, count: longest)

    for (query, label) in zip(queries.codes, queries.labels) {
      var groups = [(items: Int, relevant: Int)](repeating: (0, 0), count: bits + 1)
      for (at, item) in items.enumerated() {
        let distance = (item.code ^ query.bits).nonzeroBitCount
        distances[at] = distance
        groups[distance].items += 1
        if item.label == label { groups[distance].relevant += 1 }
      }
      // The first rank of each distance. Items with equal distance keep the order of ties.
      var next = [Int](repeating: 0, count: bits + 1)
      for distance in 1..<(bits + 1) {
        next[distance] = next[distance - 1] + groups[distance - 1].items
      }
      for (at, item) in items.enumerated() {
        let place = next[distances[at]]
        next[distances[at]] += 1
        if place < longest { ranking[place] = item.label == label }
      }
      let relevant = label < classes ? relevantItems[label] : 0
      for index in cuts.indices {
        cuts[index].add(ranking, relevant: relevant)
        cuts[index].tieAware += AveragePrecision.tied(
          groups, at: cuts[index].k, relevant: relevant)
      }
      var within = 0
      var hits = 0
      for radius in 0...bits {
        within += groups[radius].items
        hits += groups[radius].relevant
        if within > 0 {
          radii[radius].precision += Double(hits) / Double(within)
          answered[radius] += 1
        }
        radii[radius].recall += relevant == 0 ? 0 : Double(hits) / Double(relevant)
      }
    }
    let count = Double(queries.codes.count)
    for index in cuts.indices { cuts[index].divide(by: count) }
    for radius in radii.indices where answered[radius] > 0 {
      radii[radius].precision /= Double(answered[radius])
      radii[radius].recall /= count
    }
    radii.removeAll { answered[$0.radius] == 0 }
  }

  /// The order in which ties are broken: by a keyed hash of the item's index, so that it is
  /// independent of the labels.
  private static func tieOrder(_ count: Int) -> [Int] {
    let keys = (0..<count).map { number -> UInt64 in
      var random = SplitMix64(seed: 7 ^ (UInt64(number) &* 0xD129_0C5A_3C62_8F15))
      return random.next()
    }
    return (0..<count).sorted { (keys[$0], $0) < (keys[$1], $1) }
  }
}
