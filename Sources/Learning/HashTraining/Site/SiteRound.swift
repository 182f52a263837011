import Base
import Campaigns
import Messages
import TrainingSteps

/// A participant's work on one order.
///
/// The file `moments-N` has the optimizer after order N. The one before it is kept, so that order N
/// can be trained again with the same result. The finished update is never written here.
struct SiteRound {
  let order: TrainerRound
  let plan: CampaignPlan
  private(set) var pictures: SitePictures
  let minimum: RoundMinimum
  let common: [Float]
  /// The network to train, which has the common parameters at first.
  let network: TrainableNetwork
  let state: SiteState
  let control: JobControl

  /// The header of `moments-N`.
  private struct Finished: Codable {
    var stage: Int
    var position: Int
    /// A number mixed into the participant's seed: the last order that repeated a position, or 0.
    var salt: Int
    var optimizerSteps: Int
  }

  /// The header of the checkpoint.
  private struct Progress: Codable {
    /// Everything that the result depends on.
    var origin: String
    var done = 0
    var lossSum = 0.0
    var optimizerSteps = 0
  }

  private static let checkpoint = "checkpoint"
  private static let momentsPrefix = "moments-"
  private static let checkpointInterval = Duration.seconds(120)

  private var steps: Int { plan.steps(stage: order.stage, pictures: pictures.training.count) }
  private var firstStep: Int { order.position * steps }

  /// Trains on the pictures of the ``Cohort``.
  func train() throws -> (TrainedRound, update: [Float]) {
    guard order.position < plan.terms.stages[order.stage].rounds else {
      throw SiteError.badOrder("the stage has no further round")
    }
    try pictures.checkCanTrain(plan, minimum)
    let stored = try state.cohort()
    var cohort = stored
    var round = self
    round.pictures = pictures.keeping(cohort.follow(pictures, minimum))
    try round.pictures.checkCanTrain(plan, minimum)
    if cohort != stored { try state.write(cohort) }
    return try round.trainOnAllPictures()
  }

  private func trainOnAllPictures() throws -> (TrainedRound, update: [Float]) {
    let files = try state.names().filter { $0.hasPrefix(Self.momentsPrefix) }
    let previous = files.compactMap { Int($0.dropFirst(Self.momentsPrefix.count)) }
      .filter { $0 < order.number }.max().map { Self.momentsPrefix + "\($0)" }
    let (trainer, salt) = try makeTrainer(after: previous)
    try pictures.require(minimum, of: trainer.images(inSteps: firstStep..<firstStep + steps))
    var progress = Progress(
      origin: "\(order.number) \(order.stage) \(order.position) \(trainer.recipe.seed) "
        + "\(pictures.digest) \(sha256(ParameterBytes.encode(common)).hex)")
    if let (header, vectors) = state.read(Self.checkpoint, as: Progress.self),
      header.origin == progress.origin, let parameters = vectors["parameters"]
    {
      trainer.restore(moments: vectors, steps: header.optimizerSteps)
      network.setParameters(parameters)
      progress = header
    }
    try run(trainer, &progress)

    let update = zip(network.parameters, common).map { $0 - $1 }
    let own = Self.momentsPrefix + "\(order.number)"
    let finished = Finished(
      stage: order.stage, position: order.position, salt: salt, optimizerSteps: trainer.state.steps)
    try state.write(finished, trainer.moments, to: own)
    let kept = [own, previous, Self.vetoFile, Cohort.file]
    for name in try state.names() where !kept.contains(name) { try state.remove(name) }
    var result = TrainedRound(
      pictures: pictures.counts(of: pictures.training), steps: steps,
      loss: progress.lossSum / Double(steps))
    result.files = pictures.training.map { pictures.files[$0].identity.file }
    return (result, update)
  }

  /// Creates the trainer of this round. `previous` is the file of the last order that this
  /// participant finished.
  private func makeTrainer(after previous: String?) throws -> (HashTrainer, salt: Int) {
    let last = previous.flatMap { state.read($0, as: Finished.self) }
    // If a participant gave the same update to two sums, their difference could reveal another one.
    var salt = previous == nil ? 0 : order.number
    if let last = last?.header, (last.stage, last.position) < (order.stage, order.position) {
      salt = last.salt
    }
    var recipe = plan.recipes[order.stage]
    recipe.seed = order.seed ^ SplitMix64.mixed(UInt64(salt))
    // The bits of one class cannot be balanced over a batch.
    if pictures.hasOneClass { recipe.loss.chi = 0 }
    let trainer = try HashTrainer(
      network: network, set: pictures.set, images: pictures.training, recipe: recipe)
    trainer.resumeRound(common)
    if let last, last.header.stage == order.stage {
      trainer.restore(moments: last.vectors, steps: last.header.optimizerSteps)
    }
    return (trainer, salt)
  }

  /// Trains this round's part of the participant's endless sequence of epochs.
  private func run(_ trainer: HashTrainer, _ progress: inout Progress) throws {
    let clock = Runtime.clock
    let batches = trainer.batchesPerEpoch
    let steps = steps
    let epochs = Double(plan.terms.stages[order.stage].rounds * steps) / Double(batches)
    var savedAt = clock.now
    func save() throws {
      progress.optimizerSteps = trainer.state.steps
      var vectors = trainer.moments
      vectors["parameters"] = network.parameters
      try state.write(progress, vectors, to: Self.checkpoint)
      savedAt = clock.now
    }
    while progress.done < steps {
      let next = firstStep + progress.done
      var failure: (any Error)?
      _ = try trainer.run(
        epoch: next / batches, of: epochs, from: next % batches, agreesOnCodes: true
      ) { _, step in
        progress.done += 1
        progress.lossSum += step.terms.total
        guard progress.done < steps else { return false }
        do {
          if clock.now > savedAt + Self.checkpointInterval { try save() }
          try control.proceed(
            TrainerProgress(.training, done: progress.done, total: steps), save: save)
        } catch { failure = error }
        return failure == nil
      }
      if let failure { throw failure }
    }
    try trainer.checkGivesNumbers(epoch: ((order.position + 1) * steps - 1) / batches)
  }
}

extension SitePictures {
  func require(_ minimum: RoundMinimum, of images: [Int]) throws {
    guard meets(minimum, images) else {
      throw SiteError.tooFewPictures(found: variety(of: images), needed: minimum)
    }
  }

  func checkCanTrain(_ plan: CampaignPlan, _ minimum: RoundMinimum) throws {
    for recipe in plan.recipes where training.count < recipe.batchSize {
      throw TrainingError.tooFewImages(count: training.count, batchSize: recipe.batchSize)
    }
    try require(minimum, of: training)
    for (number, stage) in plan.terms.stages.enumerated() {
      guard case .steps(let count) = stage.work,
        count * plan.recipes[number].batchSize < minimum.pictures
      else { continue }
      throw SiteError.roundsTooShort(stage: stage.name, neededPictures: minimum.pictures)
    }
    if hasOneClass && !plan.terms.admitsOneClassSites {
      throw SiteError.roundsTooLongForOneClass(maximumSteps: CampaignTerms.maximumStepsWithOneClass)
    }
  }
}

extension HashTrainer {
  /// The optimizer's moments. With fixed class codes, they are all of ``state`` that changes. Their
  /// size does not depend on the number of pictures.
  fileprivate var moments: [String: [Float]] {
    state.vectors.filter { $0.key == "first" || $0.key == "second" }
  }

  fileprivate func restore(moments vectors: [String: [Float]], steps: Int) {
    var state = state
    state.steps = steps
    for name in moments.keys { state.vectors[name] = vectors[name] }
    let fits = restore(state)
    precondition(fits, "moments of other sizes have the digest of these terms")
  }
}
