import Base
import HashTraining
import ModelCommands
import Terminal
import TrainingSteps

/// The experiment for theorem 5 of the paper: the Hamming distances from queries to stored
/// pictures, with and without an attack.
struct AttackDistances: Sendable {
  enum Training: String, CaseIterable, Sendable {
    case clean, adversarial

    /// The number of attacked queries. The theorem is about adversarially trained models, so they
    /// get most of the time.
    var queryCount: Int { self == .clean ? 100 : 500 }
  }

  enum Attack: String, CaseIterable, Sendable {
    case absent = "none"
    case targeted, away
  }

  /// The distances and the precision of one model's queries under one attack.
  struct Queries: Sendable {
    let attack: Attack
    let relevant: DistanceDistribution
    let others: DistanceDistribution
    /// The mean average precision of the first 100 results (mAP@100), from 0 to 1.
    let precision: Double

    init(_ attack: Attack, _ codes: LabelledCodes, among stored: LabelledCodes) {
      self.attack = attack
      relevant = DistanceDistribution(from: codes, to: stored, relevant: true)
      others = DistanceDistribution(from: codes, to: stored, relevant: false)
      precision = RetrievalScores(queries: codes, database: stored, ks: [100]).cuts[0].hashing
    }
  }

  struct Model: Sendable {
    let split: SplitProtocol
    let training: Training
    let queries: [Queries]
  }

  /// The name of the folder with the pictures.
  let dataset: String
  var models: [Model] = []

  /// The largest Hamming distance, in bits, at which a picture counts as found.
  private static let tau = 4
  /// The accuracy of retrieval that the paper claims under attack.
  private static let claimed = 0.75
  private static let steps = 20

  static func measure(
    _ model: ModelFile, _ folder: PictureFolder, queryCount: Int, seed: UInt64
  ) throws -> [Queries] {
    var options = ModelEvaluation.Options()
    options.attack = nil
    options.measuresPixels = false
    options.lanes = NetworkThreads.count()
    options.isCancelled = { Interruption.happened }
    let set = try folder.load(side: model.side, isCancelled: options.isCancelled)
    let clean = try ModelEvaluation(model, set: set, folder: folder, options: options)
    let network = try TrainableNetwork(
      configuration: model.configuration, parameters: model.parameters, height: set.side,
      width: set.side, lanes: options.lanes)
    var random = SplitMix64(seed: seed)
    let images = Array(folder.testImages.shuffled(using: &random).prefix(queryCount))
    let labels = images.map { set.labels[$0] }
    let classes = set.classes.count
    let wanted = labels.map { ($0 + Int.random(in: 1..<classes, using: &random)) % classes }
    var descent = HashAttack()
    descent.steps = steps
    descent.stepSize = 2 / 255
    return try Attack.allCases.map { attack in
      if attack == .absent { return Queries(attack, clean.queryCodes, among: clean.storedCodes) }
      let changed = descent.run(
        against: network, on: set, images: images,
        codes: (attack == .away ? labels : wanted).map { clean.classCodes[$0] },
        direction: attack == .away ? .away : .towards, seed: seed, isCancelled: options.isCancelled)
      if Interruption.happened { throw CancellationError() }
      let codes = LabelledCodes(
        outputs: network.outputs(of: changed), bits: model.configuration.bits, labels: labels)
      return Queries(attack, codes, among: clean.storedCodes)
    }
  }
}

extension AttackDistances {
  /// Where the 95 % interval of a measured share lies, compared with the claimed one.
  private enum Position: String, CaseIterable {
    case above, below
    case near = "within sampling error of"

    init(_ queries: Queries) {
      let interval = queries.relevant.interval(within: tau)
      self = interval.contains(claimed) ? .near : interval.lowerBound > claimed ? .above : .below
    }
  }

  private var rows: [(model: Model, queries: Queries)] {
    models.flatMap { model in model.queries.map { (model, $0) } }
  }

  func finding() -> Finding {
    let judged = rows.filter { $0.model.training == .adversarial && $0.queries.attack != .absent }
    let groups = Dictionary(grouping: judged) { Position($0.queries) }
    let positions = Position.allCases.filter { groups[$0] != nil }
    let isRefuted = groups[.above] == nil && groups[.below] != nil
    let parts = positions.map { position in
      let cases = groups[position, default: []].map { model, queries in
        "\(model.split) split, \(queries.attack): \(Self.percent(queries.relevant)) %"
      }
      return "\(position.rawValue) 75 % (\(cases.joined(separator: "; ")))"
    }
    return Finding(
      theorem: 5, title: "retrieval under attack",
      claim: """
        An attack shifts the distances to relevant pictures only slightly, so they stay within a \
        threshold tau and the accuracy of retrieval stays above 75 %.
        """,
      verdict: positions == [.above] ? .holds : isRefuted ? .doesNotHold : .holdsInPart,
      reason: """
        on the data set '\(dataset)', after adversarial training and an attack of only \
        \(Self.steps) steps, the share of relevant pictures within \(Self.tau) bits of the query \
        is \(parts.joined(separator: " and "))
        """,
      method: [
        """
        Test pictures query the training pictures with codes of \(LearningOptions.bits) bits. \
        Pictures of the query's class are relevant. The paper gives no tau. Here it is \
        \(Self.tau): if the codes of the classes differ in 9 bits or more, no query is that near \
        to two of them. The random split has near duplicates on both sides.
        """,
        """
        The attacker knows the model and changes a random sample of the queries by at most 8/255, \
        in \(Self.steps) steps of 2/255: towards another class (targeted), or away from their own. \
        This attack is shorter than that on the released models in Table 9 \
        ('sfmedir-lab model eval': 100 steps, all queries), so the figures may be too high. No \
        other data set was tested.
        """,
      ], tables: [table], curves: curves, figures: ["tau": JSONValue(Self.tau), "rows": json])
  }

  private static func percent(_ share: Double) -> String { Units.fixed(100 * share, digits: 1) }

  private static func percent(_ distances: DistanceDistribution) -> String {
    percent(distances.probability(within: tau))
  }

  private var table: Finding.Results {
    .init(
      caption: "P(distance <= \(Self.tau)) for relevant and other pictures, and mAP@100, all in %.",
      header: [
        "split", "training", "attack", "queries", "relevant", "95 % interval", "others", "mAP@100",
        "paper",
      ],
      rows: rows.map { model, queries in
        let interval = queries.relevant.interval(within: Self.tau)
        return [
          model.split.rawValue, model.training.rawValue, queries.attack.rawValue,
          "\(queries.relevant.queryCount)", Self.percent(queries.relevant),
          "\(Self.percent(interval.lowerBound)) to \(Self.percent(interval.upperBound))",
          Self.percent(queries.others), Self.percent(queries.precision),
          model.training == .adversarial && queries.attack != .absent ? "> 75" : "-",
        ]
      })
  }

  private var curves: Finding.Curves {
    func line(_ label: String, _ distances: DistanceDistribution) -> Finding.Line {
      let radii = distances.probabilities.indices
      return .init(label: label, xs: radii.map { Double($0) }, ys: radii.map(distances.probability))
    }
    return .init(
      caption: "Cumulative distributions of the distances to relevant and other pictures.",
      panels: models.map { model in
        Finding.Panel(
          title: "\(model.split) split, \(model.training) training", xLabel: "tau, bits",
          yLabel: "P(distance <= tau)",
          lines: model.queries.flatMap { queries -> [Finding.Line] in
            let name = queries.attack == .absent ? "no attack" : queries.attack.rawValue
            return [
              line("relevant, \(name)", queries.relevant), line("others, \(name)", queries.others),
            ]
          })
      })
  }

  private var json: JSONValue {
    .array(
      rows.map { model, queries in
        .object([
          "split": .string(model.split.rawValue), "training": .string(model.training.rawValue),
          "attack": .string(queries.attack.rawValue), "map": JSONValue(queries.precision),
          "queries": JSONValue(queries.relevant.queryCount),
          "relevant": JSONValue(queries.relevant.probability(within: Self.tau)),
          "others": JSONValue(queries.others.probability(within: Self.tau)),
        ])
      })
  }
}
