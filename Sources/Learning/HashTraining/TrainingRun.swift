import Base
import Campaigns
import DeepHash
import Glibc
import TrainingSteps

/// The losses, learning rate and speed of one epoch of training, as the run's log records them.
public struct EpochReport: Sendable, Codable, Equatable {
  public var stage: String
  /// The number of the epoch within its stage of training, counted from 1.
  public var epoch: Int
  public var epochs: Int
  public var client: Int
  public var loss: Double
  /// The epoch's mean loss on pictures without an adversarial attack (L_ori in the paper), before
  /// it is weighted in the total. Likewise, `adversarial` is the mean loss on attacked pictures
  /// (L_adl), `quantization` that for outputs that are not yet binary (L_quant), and `balance` that
  /// for unbalanced bits (L_bit).
  public var original: Double
  public var adversarial: Double
  public var quantization: Double
  public var balance: Double
  public var rate: Double
  public var gradientNorm: Double
  public var imagesPerSecond: Double
  /// The duration of the whole training run so far, in seconds.
  public var seconds: Double

  enum CodingKeys: String, CodingKey {
    case stage, epoch, epochs, client, loss
    case original = "l_ori"
    case adversarial = "l_adl"
    case quantization = "l_quant"
    case balance = "l_bit"
    case rate
    case gradientNorm = "gradient_norm"
    case imagesPerSecond = "pictures_per_s"
    case seconds
  }
}

/// A complete training that can be interrupted and resumed. It consists of stages, rounds of a
/// federation, epochs and batches.
///
/// Writes `checkpoint.safetensors`, `log.jsonl` and the models of each stage into its own folder.
/// Only one call at a time is allowed.
public final class TrainingRun {
  /// The position of the next batch in the run.
  struct Position: Equatable, Codable {
    var stage = 0
    var round = 0
    /// Index among the selected clients of the round.
    var turn = 0
    /// Epoch of the client within this round.
    var epoch = 0
    var batch = 0
  }

  public let plan: TrainingPlan
  /// Text of the options. A checkpoint with other options is refused.
  let description: String
  let set: TrainingSet
  let network: TrainableNetwork
  /// The training pictures of each simulated site (client) of a federated training, as indices in
  /// the run's `TrainingSet`.
  public let parts: [[Int]]
  let folder: RunFolder

  var position = Position()
  var trainers: [HashTrainer] = []
  /// The model at the start of the round. A single client keeps its own moving average.
  var common: CommonModel
  /// Weighted sum of the clients' updates in this round, and the sum of the weights.
  var gathered: [Float] = []
  var gatheredWeight = 0.0
  /// The class codes (M in the paper) that the clients of the round agree on: [head][class][bit].
  var agreedCodes: [[[Float]]] = []
  /// Digests of the pictures and of the initial parameters.
  let origin: Origin
  /// Sums over the current epoch.
  var partial = PartialEpoch()
  var seconds = 0.0

  struct PartialEpoch: Codable {
    var batches = 0
    var terms = HashLoss.Terms()
    var gradientNorm = 0.0
    var seconds = 0.0
  }

  /// Identifies the pictures and the initial parameters, so that a run is not resumed with others.
  struct Origin: Codable, Equatable {
    var pictures: String
    /// Digest of the remaining pictures of the set, which are used for testing.
    var others: String
    var parameters: String
  }

  private let clock = Runtime.clock
  private static let checkpointInterval = Duration.seconds(120)
  private var lastCheckpoint = Instant.now
  private var lastRate = 0.0

  /// Starts a training run in `folder`, or with `resumes` continues from the folder's checkpoint.
  ///
  /// `description` has the run's options as text. A run resumes only from a checkpoint with the
  /// same text. `images` are the indices of the training pictures in the set. `parameters` are the
  /// network's initial parameters.
  public init(
    plan: TrainingPlan, description: String, set: TrainingSet, images: [Int], parameters: [Float],
    folder: RunFolder, resumes: Bool
  ) throws {
    self.plan = plan
    self.description = description
    self.set = set
    self.folder = folder
    parts = plan.parts(of: images, labels: set.labels)
    network = try TrainableNetwork(
      configuration: plan.configuration, parameters: parameters, height: plan.side,
      width: plan.side, lanes: plan.lanes)
    common = CommonModel(parameters: parameters)
    origin = Origin(
      pictures: set.digest(of: images).hex,
      others: set.digest(of: Array(Set(0..<set.count).subtracting(images)).sorted()).hex,
      parameters: sha256(parameters.withUnsafeBytes { Array($0) }).hex)
    for (number, name) in set.classes.enumerated()
    where !images.contains(where: { set.labels[$0] == number }) {
      throw TrainingError.classWithoutImages(name)
    }
    if set.classes.count < 2 { throw TrainingError.oneClass }
    if resumes, let checkpoint = try folder.readCheckpoint() {
      try restore(checkpoint)
      try folder.cutLog(before: position, stages: plan.stages.map(\.name), plan: plan)
    } else {
      try folder.checkIsUnused()
      try beginStage()
      // Write a checkpoint first, so that the run can be resumed however it ends.
      try writeCheckpoint()
      try folder.clearLog()
    }
  }

  /// Whether the run has trained at least one batch.
  public var hasBegun: Bool { position != Position() }
  public var isFinished: Bool { position.stage == plan.stages.count }

  /// The network's current parameters, from which all simulated sites start their next round. After
  /// the last stage, these are the result of the training.
  public var parameters: [Float] { common.parameters }

  private func beginStage() throws {
    let stage = plan.stages[position.stage]
    network.setParameters(parameters)
    trainers = try makeTrainers(
      stage, codes: HashTrainer.initialCodes(network, set, Array(parts.joined()), stage.recipe))
    beginRound()
  }

  /// Creates a trainer for each client. `codes` are the class codes at the start of the stage:
  /// [head][class][bit].
  func makeTrainers(
    _ stage: TrainingPlan.Stage, codes: [[[Float]]]
  ) throws(TrainingError) -> [HashTrainer] {
    var recipe = stage.recipe
    // A federation averages the results of its rounds instead.
    if plan.clients > 1 { recipe.averageDecay = 0 }
    var trainers: [HashTrainer] = []
    for (client, part) in parts.enumerated() {
      if plan.clients > 1 && part.count < recipe.batchSize {
        throw .clientWithTooFewImages(
          client: client, count: part.count, batchSize: recipe.batchSize)
      }
      recipe.seed = plan.seed(ofClient: client, stage)
      trainers.append(
        try HashTrainer(network: network, set: set, images: part, recipe: recipe, codes: codes))
    }
    return trainers
  }

  private func beginRound() {
    gathered = [Float](repeating: 0, count: parameters.count)
    gatheredWeight = 0
    agreedCodes = plan.clients > 1 ? codesOfAll() : []
  }

  /// Returns the class codes, computed from the class sums of all clients. No client could compute
  /// them alone.
  private func codesOfAll() -> [[[Float]]] {
    guard plan.stages[position.stage].recipe.classCodes == .refreshed else {
      return trainers[0].codes
    }
    let classes = set.classes.indices
    let counts = classes.map { label in trainers.reduce(0) { $0 + $1.buffers[0].counts[label] } }
    // A client of a federation would share only these sums.
    let sums = trainers.map { $0.buffers.map(\.signSums) }
    return plan.stages[position.stage].recipe.heads.enumerated().map { head, bits in
      ClassCodes.mainstay(
        sums: classes.map { label in
          (0..<bits).map { bit in sums.reduce(0) { $0 + $1[head][label][bit] } }
        }, counts: counts)
    }
  }

  // MARK: - Running

  /// Trains until all stages are complete or `observer` returns false. Writes a checkpoint at the
  /// end.
  /// - Parameters:
  ///   - observer: called after each batch with the results of the epoch so far, and the completed
  ///     fraction of the run's estimated duration. Returns whether to continue.
  ///   - epochDone: called after each epoch of each simulated site, with that epoch's results.
  ///   - stageDone: called after each stage, with the stage and the network parameters that are its
  ///     result. If it throws, the run ends.
  public func run(
    observer: (EpochReport, Double) -> Bool, epochDone: (EpochReport) -> Void,
    stageDone: (TrainingPlan.Stage, [Float]) throws -> Void
  ) throws {
    lastCheckpoint = clock.now
    while !isFinished {
      let stage = plan.stages[position.stage]
      let clients = plan.selection(stage: position.stage, round: position.round)
      let client = clients[position.turn]
      let trainer = trainers[client]
      if position.epoch == 0 && position.batch == 0 {
        trainer.beginRound(parameters)
        if plan.clients > 1 { trainer.codes = agreedCodes }
      }
      let goesOn = try runEpoch(stage, trainer, client, observer: observer)
      if position.batch >= trainer.batchesPerEpoch {
        try endEpoch(stage, trainer, client, clients, epochDone: epochDone, stageDone: stageDone)
      }
      if !goesOn || isCheckpointDue || isFinished {
        // Do not replace the last valid checkpoint if the network has diverged.
        if !isFinished {
          try trainer.checkGivesNumbers(
            epoch: position.round * plan.localEpochs + position.epoch)
        }
        try writeCheckpoint()
        lastCheckpoint = clock.now
      }
      if !goesOn { return }
    }
  }

  private var isCheckpointDue: Bool {
    clock.now - lastCheckpoint > Self.checkpointInterval
  }

  /// Trains a client for the rest of its epoch, or until a checkpoint is due.
  /// - Returns: false if the observer wants to stop.
  private func runEpoch(
    _ stage: TrainingPlan.Stage, _ trainer: HashTrainer, _ client: Int,
    observer: (EpochReport, Double) -> Bool
  ) throws -> Bool {
    let epoch = position.round * plan.localEpochs + position.epoch
    let began = clock.now
    let partialBefore = partial.seconds
    let secondsBefore = seconds
    var goesOn = true
    position.batch = try trainer.run(
      epoch: epoch, of: Double(stage.epochs), from: position.batch, agreesOnCodes: plan.clients > 1
    ) { batch, step in
      partial.batches += 1
      lastRate = step.rate
      partial.terms += step.terms
      partial.gradientNorm += step.gradientNorm
      let elapsed: Double = began.duration(to: clock.now) / Duration.seconds(1)
      partial.seconds = partialBefore + elapsed
      seconds = secondsBefore + elapsed
      goesOn = observer(
        report(stage, trainer, client, rate: step.rate),
        done(with: Double(batch + 1) / Double(trainer.batchesPerEpoch)))
      return goesOn && !isCheckpointDue
    }
    return goesOn
  }

  /// Completed fraction of the run.
  /// - Parameter part: completed fraction of the current epoch.
  private func done(with part: Double) -> Double {
    let stage = plan.stages[position.stage]
    let local = plan.localEpochs(stage, round: position.round)
    let epochs =
      position.round * plan.localEpochs * clientsOfRound[position.stage] + position.turn * local
      + position.epoch
    var before = 0.0
    var whole = 0.0
    for (index, stage) in plan.stages.enumerated() {
      let cost = Double(stage.epochs * clientsOfRound[index]) * plan.cost(stage)
      if index < position.stage { before += cost }
      whole += cost
    }
    return (before + (Double(epochs) + part) * plan.cost(stage)) / whole
  }

  private lazy var clientsOfRound = plan.stages.indices.map {
    plan.selection(stage: $0, round: 0).count
  }

  private func report(
    _ stage: TrainingPlan.Stage, _ trainer: HashTrainer, _ client: Int, rate: Double
  ) -> EpochReport {
    let count = Double(max(partial.batches, 1))
    let terms = partial.terms.divided(by: count)
    return EpochReport(
      stage: stage.name, epoch: position.round * plan.localEpochs + position.epoch + 1,
      epochs: stage.epochs, client: client, loss: terms.total, original: terms.original,
      adversarial: terms.adversarial, quantization: terms.quantization, balance: terms.balance,
      rate: rate, gradientNorm: partial.gradientNorm / count,
      imagesPerSecond: count * Double(stage.recipe.batchSize) / max(partial.seconds, 1e-9),
      seconds: seconds)
  }

  private func endEpoch(
    _ stage: TrainingPlan.Stage, _ trainer: HashTrainer, _ client: Int, _ clients: [Int],
    epochDone: (EpochReport) -> Void, stageDone: (TrainingPlan.Stage, [Float]) throws -> Void
  ) throws {
    let position = self.position
    let report = report(stage, trainer, client, rate: lastRate)
    try folder.append(report)
    epochDone(report)
    partial = PartialEpoch()
    self.position.batch = 0
    self.position.epoch += 1
    guard self.position.epoch == plan.localEpochs(stage, round: position.round) else { return }
    self.position.epoch = 0
    let weight = plan.weighted ? Double(trainer.images.count) : 1
    for (at, value) in network.parameters.enumerated() {
      gathered[at] += Float(weight) * (value - common.parameters[at])
    }
    gatheredWeight += weight
    self.position.turn += 1
    guard self.position.turn == clients.count else { return }
    self.position.turn = 0
    endRound(stage)
    self.position.round += 1
    guard self.position.round == plan.rounds(stage) else {
      beginRound()
      return
    }
    let final = plan.clients > 1 ? common.average : trainer.averagedParameters
    network.setParameters(final)
    try trainer.checkGivesNumbers(epoch: stage.epochs - 1)
    try stageDone(stage, final)
    common = CommonModel(parameters: final)
    self.position = Position(stage: position.stage + 1)
    if !isFinished { try beginStage() }
  }

  /// Applies the weighted mean of the clients' updates.
  private func endRound(_ stage: TrainingPlan.Stage) {
    if plan.clients == 1 {
      common.parameters = network.parameters
      return
    }
    let clients = plan.selection(stage: position.stage, round: position.round)
    let batches = clients.reduce(0) { $0 + trainers[$1].batchesPerEpoch }
    common.apply(
      mean: gathered.map { $0 / Float(gatheredWeight) },
      steps: batches * plan.localEpochs(stage, round: position.round),
      momentum: plan.serverMomentum, averageDecay: stage.recipe.averageDecay)
  }
}
