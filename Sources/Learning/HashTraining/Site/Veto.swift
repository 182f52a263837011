/// A participant's test of the model after each round of a campaign. The participant objects if
/// retrieval on its own pictures is clearly worse than after earlier rounds of the same stage. A
/// stage is a run of rounds with the same settings, such as training with attacks.
///
/// A loss of mean average precision counts if it exceeds the campaign's `veto_loss` by three
/// standard errors. The error has two parts: the sampling of patients, and the fluctuation of
/// healthy training from round to round. All participants see the same fluctuation, so requiring
/// several objections does not remove it.
package struct Veto: Codable, Sendable {
  /// How large a loss of retrieval quality must be for a participant to object to a model.
  package enum Strictness: Sendable {
    case strict
    /// A participant objects to a campaign's model only if one round of training has lost half of
    /// the amount by which the model's mean average precision exceeded that of chance.
    case lenient
    case off
  }

  /// One query with which a participant tests a campaign's model: a picture that was kept out of
  /// training, and the average precision of its results.
  package struct Query {
    let id: String
    let patient: [UInt8]
    let label: Int
    let precision: Double

    package init(id: String, patient: [UInt8], label: Int, precision: Double) {
      self.id = id
      self.patient = patient
      self.label = label
      self.precision = precision
    }
  }

  /// What is known after the model at a position was judged.
  private struct Memory: Codable {
    var position: Int
    /// The precision of each query with the best model.
    var best: [String: Double] = [:]
    /// The figures of the last models, for each label and for ``Veto/allClasses``.
    var recent: [Int: [Double]] = [:]
  }

  private static let allClasses = -1
  private static let standardErrors = 3.0
  private static let minimumPatients = 5
  private static let minimumPicturesOfClass = 20
  /// The number of earlier models that the test of a single class needs. Classes trade accuracy in
  /// early rounds, so a class is tested once its fluctuation is known.
  private static let minimumModelsForClass = 6
  private static let recentModels = 12
  /// The number of positions to remember. Three rollbacks halt a campaign, so no order goes back
  /// further.
  private static let keptPositions = 5

  /// What is known at each of the last positions. Invariant: the positions ascend.
  private var memories: [Memory] = []

  package init() {}

  /// Decides whether a participant objects to the campaign's model after `position` rounds of a
  /// stage, because it retrieves worse than earlier ones. Also returns the measurements behind that
  /// verdict. Forgets what it has recorded for this position and later ones, because the
  /// coordinator has taken those rounds back.
  ///
  /// `queries` must not be empty. `vetoLoss` is the campaign's limit for the loss of mean average
  /// precision. `chance` is the mean average precision of a model that gives all pictures the same
  /// code.
  package mutating func judge(
    _ queries: [Query], position: Int, vetoLoss: Double, chance: Double, _ strictness: Strictness
  ) -> (objects: Bool, figures: [String: Double]) {
    memories.removeAll { $0.position >= position }
    var memory = memories.last ?? Memory(position: position)
    var groups = Dictionary(grouping: queries, by: \.label)
      .filter { $1.count >= Self.minimumPicturesOfClass }
    groups[Self.allClasses] = queries
    var objects = false
    var isBest = true
    var figures = ["chance": chance]
    for (label, queries) in groups {
      let isAll = label == Self.allClasses
      let prefix = isAll ? "" : "class\(label)_"
      let figure = queries.map(\.precision).mean
      let recent = memory.recent[label, default: []]
      memory.recent[label] = (recent + [figure]).suffix(Self.recentModels)
      figures[prefix + "map"] = figure
      guard let (loss, variance) = Self.loss(of: queries, against: memory.best) else { continue }
      figures[prefix + "loss"] = loss
      if isAll { isBest = loss <= 0 || strictness != .strict }
      let testsClass = strictness == .strict && recent.count >= Self.minimumModelsForClass
      guard isAll ? strictness != .off : testsClass else { continue }
      let error = (variance + Self.fluctuation(of: recent, countsGains: !isAll)).squareRoot()
      var limit = vetoLoss + Self.standardErrors * error
      if strictness == .lenient { limit = max(limit, (figure + loss - chance) / 2) }
      figures[prefix + "limit"] = limit
      objects = objects || loss > limit
    }
    if isBest && !objects {
      memory.best = Dictionary(queries.map { ($0.id, $0.precision) }) { first, _ in first }
    }
    memory.position = position
    memories = (memories + [memory]).suffix(Self.keptPositions)
    return (objects, figures)
  }

  /// The mean of the paired losses and its variance. Pictures of one patient are not independent,
  /// so patients are the units (Liang and Zeger, 1986).
  private static func loss(
    of queries: [Query], against best: [String: Double]
  ) -> (mean: Double, variance: Double)? {
    let pairs = queries.compactMap { query in
      best[query.id].map { (patient: query.patient, loss: $0 - query.precision) }
    }
    let mean = pairs.map(\.loss).mean
    let residuals = Dictionary(pairs.map { ($0.patient, $0.loss - mean) }, uniquingKeysWith: +)
    guard residuals.count >= minimumPatients else { return nil }
    let patients = Double(residuals.count)
    let count = Double(pairs.count)
    // Sorted, so that every process adds in the same order.
    let squares = residuals.values.sorted().reduce(0) { $0 + $1 * $1 }
    return (mean, squares / (count * count) * patients / (patients - 1))
  }

  /// The mean square of the changes between successive figures. Gains of all classes together are
  /// learning, and would hide a poisoned round if they counted.
  private static func fluctuation(of figures: [Double], countsGains: Bool) -> Double {
    zip(figures, figures.dropFirst()).map { before, after in
      after > before && !countsGains ? 0 : (after - before) * (after - before)
    }.mean
  }
}

extension [Double] {
  fileprivate var mean: Double { isEmpty ? 0 : reduce(0, +) / Double(count) }
}
