import Base
import DeepHash
import TrainingSteps

/// The retrieval quality of a model: how well its codes find pictures of the same class, and how
/// much of that remains under attack.
///
/// The test pictures are the queries, the training pictures the database. Attacks know the model
/// and the codes in the database, and change only the queries.
public struct ModelEvaluation: Sendable {
  /// The settings of a model's evaluation.
  public struct Options: Sendable {
    /// The lengths k of the result list at which retrieval is scored.
    public var ks = [1, 5, 10, 20, 50, 100, 200, 500, 1000]
    /// The adversarial attack to run on the queries, or nil to skip the attacks.
    public var attack: HashAttack? = HashAttack()
    /// Whether the evaluation also runs an untargeted adversarial attack, which moves a query's
    /// hash code away from its own class. The targeted attack moves it towards another class.
    public var attacksAwayToo = true
    /// The number of queries to attack, drawn at random, or nil to attack all.
    public var attackedQueries: Int?
    /// Whether to also measure the baseline that ranks by pixels alone, without a network.
    public var measuresPixels = true
    public var seed: UInt64 = 5
    /// The number of threads that run the network.
    public var lanes = 2
    /// A callback that receives the completed fraction of an attack, on any thread.
    public var attackProgress: @Sendable (Double) -> Void = { _ in }
    /// A function that says whether to cancel the evaluation. It is called before each step of an
    /// adversarial attack. If it returns true, the evaluation throws a `CancellationError`.
    public var isCancelled: @Sendable () -> Bool = { false }

    public init() {}
  }

  /// How much an attack changed the pictures. Pixels range from 0 to 1.
  public struct Perturbation: Sendable {
    public var largest = 0.0
    /// The Euclidean length of an attack's change to a picture, as a mean over the pictures.
    public var length = 0.0
    public var meanSquare = 0.0
  }

  /// The retrieval scores of queries before and after an adversarial attack.
  public struct Attacked: Sendable {
    public var queries = 0
    /// The retrieval scores of the queries that were chosen for the attack, measured on their
    /// unchanged pictures.
    public var clean: RetrievalScores
    /// The retrieval scores of queries after an adversarial attack on them. A result counts as
    /// relevant if it has the query's true class.
    public var trueLabel: RetrievalScores
    /// The success of a targeted attack (t-MAP): the retrieval scores if results of the class that
    /// the attacker wanted count as relevant. It is nil for an attack that only moves queries away
    /// from their own class.
    public var wantedLabel: RetrievalScores?
    public var perturbation: Perturbation
  }

  public var queries: Int
  /// The number of pictures in the database that the queries search.
  public var database: Int
  /// The adversarial attack that this evaluation has run on its queries, or nil if it has run none.
  public var attack: HashAttack?
  public var seed: UInt64
  public var clean: RetrievalScores
  /// The retrieval scores under an adversarial attack that moves each query's hash code towards
  /// that of another, randomly drawn class. The value is nil if no attack has run.
  public var targeted: Attacked?
  /// The retrieval scores under an adversarial attack that moves each query's hash code away from
  /// that of its own class, or nil if this attack has not run.
  public var nontargeted: Attacked?
  /// The retrieval scores that chance gives, measured after the hash codes were shuffled among the
  /// queries.
  public var shuffled: RetrievalScores
  public var queryCodes: LabelledCodes
  public var storedCodes: LabelledCodes
  /// The scores of the baseline that ranks by pixels alone, or nil if it was not measured.
  public var pixels: NearestPixels?
  /// The hash code that represents each class, as +1 and -1 in the shape [class][bit]. It is the
  /// sign of the mean code of the class's database pictures minus the mean code of all others (the
  /// paper's context-aware codes).
  public var classCodes: [[Float]]

  /// Evaluates a model with the folder's test pictures as queries and its training pictures as the
  /// database. `progress` receives a description of each step before it starts.
  public init(
    _ model: ModelFile, set: TrainingSet, folder: PictureFolder, options: Options,
    progress: (String) -> Void = { _ in }
  ) throws {
    try self.init(
      model, set: set, queries: folder.testImages, database: folder.trainingImages,
      options: options, progress: progress)
  }

  /// Queries some pictures of the set among others.
  init(
    _ model: ModelFile, set: TrainingSet, queries tests: [Int], database stored: [Int],
    options: Options, progress: (String) -> Void = { _ in }
  ) throws {
    progress("codes")
    let retrieval = try Retrieval(model, set: set, database: stored, options)
    let codes = try retrieval.codes(of: tests)
    queries = tests.count
    database = stored.count
    attack = options.attack
    seed = options.seed
    queryCodes = codes
    storedCodes = retrieval.stored
    clean = retrieval.scores(of: codes)
    var random = SplitMix64(seed: options.seed)
    shuffled = retrieval.scores(
      of: LabelledCodes(codes: codes.codes.shuffled(using: &random), labels: codes.labels))
    classCodes = retrieval.classCodes
    if options.measuresPixels {
      progress("pixels alone")
      pixels = NearestPixels(
        set: set, queries: tests, database: stored, ks: options.ks,
        isCancelled: options.isCancelled)
      if options.isCancelled() { throw CancellationError() }
    }
    guard let attack = options.attack else { return }
    let attacked = Self.attacked(tests, options)
    let before =
      attacked.count == tests.count
      ? clean : retrieval.scores(of: try retrieval.codes(of: attacked))
    progress("attacks towards other classes, \(attack.steps) steps on \(attacked.count) pictures")
    targeted = try retrieval.run(
      attack, on: attacked, clean: before, .towards,
      Self.otherClasses(than: attacked, set, seed: options.seed))
    if options.attacksAwayToo {
      progress("attacks away from the own class")
      nontargeted = try retrieval.run(
        attack, on: attacked, clean: before, .away, set.labels(of: attacked))
    }
  }

  /// A random other class for each picture. It depends only on the seed and the picture, so that
  /// all models face the same attack.
  private static func otherClasses(
    than images: [Int], _ set: TrainingSet, seed: UInt64
  ) -> [Int] {
    let classes = set.classes.count
    return images.map { image in
      var random = SplitMix64(seed: seed ^ (UInt64(image) &* 0x9E37_79B9_7F4A_7C15))
      return (set.labels[image] + Int.random(in: 1..<classes, using: &random)) % classes
    }
  }

  private static func attacked(_ tests: [Int], _ options: Options) -> [Int] {
    guard let count = options.attackedQueries, count < tests.count else { return tests }
    var random = SplitMix64(seed: options.seed ^ 0x7175_6572_6965_7300)
    return tests.shuffled(using: &random)[..<count].sorted()
  }
}

/// A network and the database that its queries are compared with.
private struct Retrieval {
  private let bits: Int
  /// The code of each class, as in ``ModelEvaluation/classCodes``.
  let classCodes: [[Float]]
  private let network: TrainableNetwork
  private let set: TrainingSet
  let stored: LabelledCodes
  private let options: ModelEvaluation.Options

  /// Computes the codes of the database, which is given as indices of pictures in the set.
  init(
    _ model: ModelFile, set: TrainingSet, database: [Int], _ options: ModelEvaluation.Options
  ) throws {
    try model.checkMakesCodes()
    network = try TrainableNetwork(
      configuration: model.configuration, parameters: model.parameters, height: set.side,
      width: set.side, lanes: options.lanes)
    bits = model.configuration.bits
    self.set = set
    self.options = options
    let labels = set.labels(of: database)
    let outputs = try network.checkedOutputs(
      of: set, images: database, isCancelled: options.isCancelled)
    stored = LabelledCodes(outputs: outputs, bits: bits, labels: labels)
    classCodes =
      CodeBuffer(
        values: outputs.map { min(max($0, -1), 1) }, bits: bits, labels: labels,
        classes: set.classes.count
      ).mainstay
  }

  func codes(of images: [Int]) throws -> LabelledCodes {
    LabelledCodes(
      outputs: try network.checkedOutputs(
        of: set, images: images, isCancelled: options.isCancelled),
      bits: bits, labels: set.labels(of: images))
  }

  func scores(of queries: LabelledCodes) -> RetrievalScores {
    RetrievalScores(queries: queries, database: stored, ks: options.ks)
  }

  /// Attacks queries and measures what they find afterwards.
  /// - Parameters:
  ///   - clean: the scores of these queries before the attack.
  ///   - goals: the class to approach or to leave, for each query.
  func run(
    _ attack: HashAttack, on queries: [Int], clean: RetrievalScores,
    _ direction: HashAttack.Direction, _ goals: [Int]
  ) throws -> ModelEvaluation.Attacked {
    let steps = Locked(0)
    let all = Double(attack.steps * attack.passes(of: queries.count, lanes: options.lanes))
    let images = attack.run(
      against: network, on: set, images: queries, codes: goals.map { classCodes[$0] },
      direction: direction, seed: options.seed,
      isCancelled: {
        let done = steps.withLock { steps in
          steps += 1
          return steps
        }
        options.attackProgress(Double(done) / all)
        return options.isCancelled()
      })
    if options.isCancelled() { throw CancellationError() }
    let outputs = network.outputs(of: images)
    try ModelFile.checkAreNumbers(outputs)
    func found(_ labels: [Int]) -> RetrievalScores {
      scores(of: LabelledCodes(outputs: outputs, bits: bits, labels: labels))
    }
    return ModelEvaluation.Attacked(
      queries: queries.count, clean: clean, trueLabel: found(set.labels(of: queries)),
      wantedLabel: direction == .towards ? found(goals) : nil,
      perturbation: Self.perturbation(images, of: queries, set))
  }

  private static func perturbation(
    _ images: [Float], of pictures: [Int], _ set: TrainingSet
  ) -> ModelEvaluation.Perturbation {
    var sum = ModelEvaluation.Perturbation()
    let elements = set.imageElements
    for (number, picture) in pictures.enumerated() {
      var square = 0.0
      for (at, pixel) in set.pixels(picture).enumerated() {
        let difference = Double(images[number * elements + at] - pixel)
        square += difference * difference
        sum.largest = max(sum.largest, abs(difference))
      }
      sum.length += square.squareRoot()
      sum.meanSquare += square / Double(elements)
    }
    sum.length /= Double(max(pictures.count, 1))
    sum.meanSquare /= Double(max(pictures.count, 1))
    return sum
  }
}
