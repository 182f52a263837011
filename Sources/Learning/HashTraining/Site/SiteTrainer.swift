import Base
import Campaigns
import DeepHash
import Imaging
import Messages
import TrainingSteps

/// Does the jobs of `sfmedir-trainer`, one at a time. Pictures and network stay in memory between
/// them.
public final class SiteTrainer {
  private let setup: TrainerSetup
  private let control: JobControl
  private let defaults: RecipeSettings
  /// A minimum that replaces that of the terms, so that tests can train on few pictures.
  package var minimum: RoundMinimum?
  private var excluded: Set<String> = []
  private var scanned: SiteFolder?
  private var loaded: SitePictures?
  private var planned: CampaignPlan?
  private var lastNetwork: TrainableNetwork?

  /// Creates the trainer that does a participant's jobs. `setup` has its folders and limits, and
  /// `control` pauses its jobs and reports their progress. `defaults` supplies the training
  /// settings that a campaign does not state.
  public init(setup: TrainerSetup, control: JobControl, defaults: RecipeSettings = .init()) {
    self.setup = setup
    self.control = control
    self.defaults = defaults
  }

  /// Performs a request of the participant's daemon. Returns the reply, and the raw bytes that
  /// follow it, such as trained parameters. `bulk` has the raw bytes that followed the request. An
  /// error becomes the reply `failed`. Returns nil for `exclude`, which has no reply.
  public func answer(
    _ request: TrainerRequest, bulk: [UInt8] = []
  ) -> (reply: TrainerReply, bulk: [UInt8])? {
    do {
      switch request {
      case .scan: return (.scanned(try scan().pictures.map(\.identity)), [])
      case .exclude(let files):
        excluded = Set(files)
        return nil
      case .check(let terms): return (.checked(try check(terms.map(plan))), [])
      case .judge(let order): return (.judged(try round(order, bulk).judge()), [])
      case .train(let order):
        let (result, update) = try round(order, bulk).train()
        return (.trained(result), ParameterBytes.encode(update))
      case .evaluate: return (.evaluated(try evaluate(bulk)), [])
      case .setup, .pause, .resume: return (.failed(reason: "the request is not a job"), [])
      }
    } catch { return (.failed(reason: String("\(error)".prefix(1000))), []) }
  }

  private func scan() throws -> SiteFolder {
    let folder = try SiteFolder(setup, previous: scanned, control: control)
    scanned = folder
    return folder
  }

  private func plan(_ terms: [UInt8]) throws -> CampaignPlan {
    if let planned, planned.terms.bytes == terms { return planned }
    let plan = try CampaignPlan(CampaignTerms(parsing: terms), defaults: defaults)
    planned = plan
    return plan
  }

  /// Returns the decoded pictures of these classes, or of the site's most frequent labels for nil.
  private func pictures(classes: [String]?, side: Int, parameters: Int) throws -> SitePictures {
    let folder = try scanned ?? scan()
    let allowed = folder.pictures.filter { !excluded.contains($0.identity.file) }
    var counts: [String: Int] = [:]
    for name in allowed.compactMap(\.name) { counts[name, default: 0] += 1 }
    let ranked = counts.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
    let classes = classes ?? ranked.prefix(CampaignTerms.maximumClasses).map(\.key).sorted()
    let wanted = Set(classes)
    let files = allowed.filter { $0.name.map(wanted.contains) ?? false }
    // A lower bound, for a clear error. The limit of the process catches the rest.
    let neededMiB = 32 + (files.count * side * side + (16 + setup.cores) * parameters) >> 18
    guard neededMiB <= setup.memoryMiB else {
      throw SiteError.tooLittleMemory(neededMiB: neededMiB)
    }
    if let loaded, loaded.set.side == side, loaded.set.classes == classes, loaded.files == files {
      return loaded
    }
    loaded = nil
    let pictures = SitePictures(files, of: folder, classes: classes, side: side, control: control)
    loaded = pictures
    return pictures
  }

  private func pictures(for plan: CampaignPlan?) throws -> SitePictures {
    try pictures(
      classes: plan?.terms.classes.map(\.name),
      side: plan?.terms.inputSide ?? ModelInput.defaultSide, parameters: plan?.parameterCount ?? 0)
  }

  private func network(
    _ configuration: NetworkConfiguration, side: Int, parameters: [Float]
  ) throws -> TrainableNetwork {
    if let lastNetwork, lastNetwork.configuration == configuration, lastNetwork.width == side {
      lastNetwork.setParameters(parameters)
      return lastNetwork
    }
    lastNetwork = nil
    let network = try TrainableNetwork(
      configuration: configuration, parameters: parameters, height: side, width: side,
      lanes: setup.cores)
    lastNetwork = network
    return network
  }

  private func round(_ order: TrainerRound, _ bulk: [UInt8]) throws -> SiteRound {
    let plan = try plan(order.terms)
    guard order.number > 0, plan.terms.stages.indices.contains(order.stage),
      (0...plan.terms.stages[order.stage].rounds).contains(order.position)
    else { throw SiteError.badOrder("its number, stage or position does not exist") }
    guard bulk.count == 4 * plan.parameterCount, let common = ParameterBytes.decode(bulk) else {
      throw SiteError.badOrder("the network has \(plan.parameterCount) parameters")
    }
    return try SiteRound(
      order: order, plan: plan, pictures: pictures(for: plan),
      minimum: minimum ?? RoundMinimum(plan.terms), common: common,
      network: network(plan.configuration, side: plan.terms.inputSide, parameters: common),
      state: SiteState(plan, in: setup.workFolder), control: control)
  }

  private func evaluate(_ file: [UInt8]) throws -> SiteFigures {
    let whole = try ModelFile(safetensors: file)
    let model = try whole.withProjection(bits: 16) ?? whole.withProjection(0)
    return try pictures(classes: nil, side: model.side, parameters: model.parameters.count)
      .figures(of: model, lanes: setup.cores, control: control)
  }

  private func check(_ plan: CampaignPlan?) throws -> PictureReport {
    let folder = try scanned ?? scan()
    let pictures = try pictures(for: plan)
    let unreadable = folder.unreadable + pictures.unreadable.map { pictures.files[$0].path }
    var report = PictureReport()
    report.classes = pictures.set.classes
    report.training = pictures.counts(of: pictures.training)
    report.heldOut = pictures.counts(of: pictures.heldOut)
    report.duplicates = pictures.duplicates
    report.excluded = folder.pictures.count { excluded.contains($0.identity.file) }
    report.unlabelled = folder.pictures.count - report.excluded - pictures.files.count
    report.unreadable = unreadable.count
    report.firstUnreadable = Array(unreadable.sorted().prefix(10))
    report.hasOneClass = pictures.hasOneClass
    do {
      if let plan { try pictures.checkCanTrain(plan, minimum ?? RoundMinimum(plan.terms)) }
      report.epochsPerHour = try epochsPerHour(pictures, plan)
    } catch { report.obstacle = "\(error)" }
    return report
  }

  /// Times two steps of each recipe and takes the faster one, because the first allocates memory.
  private func epochsPerHour(_ pictures: SitePictures, _ plan: CampaignPlan?) throws -> [Double] {
    let configuration =
      try plan?.configuration
      ?? NetworkConfiguration(
        channels: 1, depths: [1, 1, 3, 1], dims: [32, 64, 128, 256], bits: 16)
    let parameters = HashNetwork.initialParameters(configuration, layerScale: 0.5, seed: 1)
    var standard = TrainingRecipe()
    standard.batchSize = min(standard.batchSize, max(2, pictures.training.count))
    return try (plan?.recipes ?? [standard]).map { recipe in
      let trainer = try HashTrainer(
        network: network(configuration, side: pictures.set.side, parameters: parameters),
        set: pictures.set, images: pictures.training, recipe: recipe)
      var nanoseconds = UInt64.max
      for done in 0..<2 {
        control.proceed(TrainerProgress(.measuring, done: done, total: 2))
        let began = Instant.now
        _ = try trainer.run(epoch: 0, of: 1) { _, _ in false }
        nanoseconds = min(nanoseconds, began.duration(to: .now).wholeNanoseconds)
      }
      return 3600e9 / Double(max(nanoseconds, 1)) / Double(trainer.batchesPerEpoch)
    }
  }
}
