import Campaigns
import DeepHash
import Foundation
import HashTraining
import TestScheduling
import Testing
import TrainingSteps

@Suite(.computes) struct TrainingRunTests {
  private static let configuration = try! NetworkConfiguration(
    channels: 1, depths: [1, 1, 1, 1], dims: [8, 8, 16, 16], bits: 8)

  /// - Parameter cleanEpochs: nil for two stages. Otherwise there is only the first one.
  private static func plan(clients: Int, cleanEpochs: Int? = nil) -> TrainingPlan {
    var recipe = TrainingRecipe()
    recipe.heads = [8]
    recipe.batchSize = 4
    recipe.averageDecay = 0.8
    recipe.warmEpochs = 1
    recipe.dropPath = 0.1
    var attacked = recipe
    var attack = HashAttack()
    attack.steps = 1
    attack.stepSize = 4.0 / 255
    attacked.attack = attack
    attacked.stage = 1
    attacked.classCodes = .frozen
    var plan = TrainingPlan(
      configuration: configuration, side: 32,
      stages: [
        .init(name: "clean", epochs: 2, recipe: recipe),
        .init(name: "adversarial", epochs: 2, recipe: attacked),
      ])
    plan.clients = clients
    if clients > 1 {
      plan.localEpochs = 2
      plan.stages[0].epochs = 4
      plan.fraction = 0.6
      plan.serverMomentum = 0.5
    }
    if let cleanEpochs {
      plan.stages.removeLast()
      plan.stages[0].epochs = cleanEpochs
    }
    return plan
  }

  /// Everything that a run produces.
  private struct Trace: Equatable {
    var models: [String: [Float]] = [:]
    var epochs: [String] = []
    var isFinished = false
  }

  private static func text(_ report: EpochReport) -> String {
    "\(report.stage) \(report.epoch)/\(report.epochs) of \(report.client): "
      + "\(report.loss) \(report.original) \(report.adversarial) \(report.quantization) "
      + "\(report.balance) \(report.gradientNorm)"
  }

  private static func begin(
    _ plan: TrainingPlan, _ set: TrainingSet, _ folder: RunFolder, resumes: Bool = false,
    description: String = "a test", images: [Int]? = nil, seed: UInt64 = 1
  ) throws -> TrainingRun {
    try TrainingRun(
      plan: plan, description: description, set: set, images: images ?? Array(0..<set.count),
      parameters: HashNetwork.initialParameters(plan.configuration, layerScale: 0.5, seed: seed),
      folder: folder, resumes: resumes)
  }

  /// - Parameter earlier: the trace of the run that is resumed.
  @discardableResult
  private static func run(
    _ plan: TrainingPlan, _ set: TrainingSet, in scratch: Scratch, resumes: Bool = false,
    stopAfter batches: Int = .max, after earlier: Trace = Trace()
  ) throws -> Trace {
    let run = try begin(plan, set, scratch.folder, resumes: resumes)
    var trace = earlier
    var count = 0
    try run.run(
      observer: { _, _ in
        count += 1
        return count < batches
      }, epochDone: { _ in }, stageDone: { trace.models[$0.name] = $1 })
    trace.epochs = try scratch.folder.log().map(text)
    trace.isFinished = run.isFinished
    return trace
  }

  @Test(arguments: [1, 3]) func resumesIdenticallyAfterEveryBatch(clients: Int) throws {
    let set = Pictures.synthetic(clients * 8)
    let plan = Self.plan(clients: clients)
    let expected = try Self.run(plan, set, in: Scratch())
    #expect(expected.isFinished)
    #expect(expected.models.keys.sorted() == ["adversarial", "clean"])
    #expect(expected.epochs.count == (clients == 1 ? 4 : 2 * (4 + 2)))

    let parts = try Scratch()
    var trace = Trace()
    var tries = 0
    while !trace.isFinished && tries < 1000 {
      tries += 1
      trace = try Self.run(
        plan, set, in: parts, resumes: tries > 1, stopAfter: 1, after: trace)
    }
    #expect(tries == (clients == 1 ? 8 : 24))
    #expect(trace == expected)
  }

  /// A round counts as many steps as all its clients together, as in training without a federation.
  @Test func averageOverRoundsDecaysAsWithoutAFederation() throws {
    let set = Pictures.synthetic(24)
    func models(rounds: Int, decay: Double) throws -> [Float] {
      var plan = Self.plan(clients: 3, cleanEpochs: rounds)
      plan.fraction = 1
      plan.localEpochs = 1
      plan.stages[0].recipe.averageDecay = decay
      plan.stages[0].recipe.schedule.shape = .constant
      plan.stages[0].recipe.schedule.warmUpEpochs = 0
      let trace = try Self.run(plan, set, in: Scratch())
      #expect(trace.epochs.count == 3 * rounds)
      return try #require(trace.models["clean"])
    }
    let decay = 0.8
    let batches = 24 / Self.plan(clients: 3).stages[0].recipe.batchSize
    let ends = try (1...3).map { try models(rounds: $0, decay: 0) }
    var average = HashNetwork.initialParameters(
      Self.plan(clients: 3).configuration, layerScale: 0.5, seed: 1)
    for (round, end) in ends.enumerated() {
      let share = Float(max(1 - pow(decay, Double(batches)), 1 / Double(round + 2)))
      for at in average.indices { average[at] += share * (end[at] - average[at]) }
    }
    #expect(try models(rounds: 3, decay: decay) == average)
  }

  @Test func serverMomentumAddsEarlierMeans() throws {
    var model = CommonModel(parameters: [1])
    model.apply(mean: [4], steps: 1, momentum: 0.5, averageDecay: 0)
    #expect(model.parameters == [5], "a stage starts without momentum")
    model.rounds = 10
    model.apply(mean: [2], steps: 1, momentum: 0.5, averageDecay: 0)
    #expect(model.parameters == [9] && model.average == [9])

    let models = try [0, 0.5].map { momentum in
      var plan = Self.plan(clients: 3, cleanEpochs: 3)
      plan.serverMomentum = momentum
      return try Self.run(plan, Pictures.synthetic(12), in: Scratch()).models
    }
    #expect(models[0] != models[1])
  }

  @Test func oneClientTrainsWithoutAFederation() throws {
    let set = Pictures.synthetic(12)
    let traces = try [1, 2].map { localEpochs in
      var plan = Self.plan(clients: 1)
      plan.localEpochs = localEpochs
      return try Self.run(plan, set, in: Scratch())
    }
    #expect(traces[0] == traces[1])
  }

  @Test(arguments: [true, false]) func aRoundIsTheMeanOfItsClients(weighted: Bool) throws {
    let set = Pictures.synthetic(24)
    var plan = Self.plan(clients: 2, cleanEpochs: 1)
    plan.fraction = 1
    plan.localEpochs = 1
    plan.labelSkew = 0.5
    plan.weighted = weighted
    plan.stages[0].recipe.averageDecay = 0
    plan.serverMomentum = 0
    let model = try #require(try Self.run(plan, set, in: Scratch()).models["clean"])

    // Train each client separately, from the same parameters and with the shared class codes.
    let parameters = HashNetwork.initialParameters(plan.configuration, layerScale: 0.5, seed: 1)
    let parts = plan.parts(of: Array(0..<24), labels: set.labels)
    #expect(parts[0].count != parts[1].count)
    // Each client has its own random numbers, because averaging would not cancel shared ones.
    let seeds = [0, 1].map { plan.seed(ofClient: $0, plan.stages[0]) }
    #expect(Set(seeds + [plan.stages[0].recipe.seed]).count == 3)
    let weights = parts.map { weighted ? Double($0.count) : 1 }
    var mean = [Double](repeating: 0, count: parameters.count)
    for (client, (part, weight)) in zip(parts, weights).enumerated() {
      var recipe = plan.stages[0].recipe
      recipe.seed = seeds[client]
      let network = try TrainableNetwork(
        configuration: plan.configuration, parameters: parameters, height: 32, width: 32, lanes: 2)
      let trainer = try HashTrainer(network: network, set: set, images: part, recipe: recipe)
      _ = try trainer.run(epoch: 0, of: 1, agreesOnCodes: true) { _, _ in true }
      for (at, value) in network.parameters.enumerated() {
        mean[at] += weight / weights.reduce(0, +) * Double(value)
      }
    }
    for (value, expected) in zip(model, mean) { #expect(abs(Double(value) - expected) < 1e-5) }
  }

  @Test func lastRoundHasOnlyTheRemainingEpochs() throws {
    var plan = Self.plan(clients: 1, cleanEpochs: 3)
    plan.localEpochs = 2
    let scratch = try Scratch()
    try Self.run(plan, Pictures.synthetic(8), in: scratch)
    #expect(try scratch.folder.log().map(\.epoch) == [1, 2, 3])
  }

  @Test func doesNotOverwriteAnotherRun() throws {
    let set = Pictures.synthetic(8)
    let plan = Self.plan(clients: 1)
    let scratch = try Scratch()
    try Self.run(plan, set, in: scratch, stopAfter: 1)
    #expect(throws: RunFolderError.inUse(path: scratch.path)) {
      try Self.run(plan, set, in: scratch)
    }
    // A line that was truncated by a power failure.
    let log = try String(contentsOfFile: scratch.folder.logPath, encoding: .utf8)
    try scratch.write(log + #"{"stage":"cl"#, to: "log.jsonl")
    try Self.run(plan, set, in: scratch, resumes: true)
    #expect(try scratch.folder.log().count == 4)
    // A log without a checkpoint also belongs to a training.
    try FileManager.default.removeItem(atPath: scratch.folder.checkpointPath)
    #expect(throws: RunFolderError.inUse(path: scratch.path)) {
      try Self.run(plan, set, in: scratch)
    }
  }

  @Test func everyPictureBelongsToOneClient() {
    let labels = (0..<300).map { $0 % 3 }
    for skew in [nil, 1e-6, 1e-3, 0.1, 1.0, 100.0] {
      var plan = Self.plan(clients: 5)
      plan.labelSkew = skew
      let parts = plan.parts(of: Array(0..<300), labels: labels)
      #expect(parts.count == 5)
      #expect(parts.joined().sorted() == Array(0..<300))
      #expect(plan.parts(of: Array(0..<300), labels: labels) == parts)
      // The deviation of a client's fraction of the first class from a third.
      var largest = 0.0
      for part in parts where !part.isEmpty {
        let ofFirstClass: Int = part.count { labels[$0] == 0 }
        let fraction = Double(ofFirstClass) / Double(part.count)
        largest = max(largest, abs(fraction - 1.0 / 3))
      }
      if skew == 0.1 { #expect(largest > 0.3) }
      if skew == nil { #expect(largest < 0.15) }
      // With the smallest concentration, one client gets all pictures of a class.
      if let skew, skew < 1e-4 {
        for label in 0..<3 {
          #expect((parts.map { part in part.count { labels[$0] == label } }.max() ?? 0) == 100)
        }
      }
    }
  }

  @Test func resumesARunThatEndedBeforeItsFirstBatch() throws {
    let set = Pictures.synthetic(12)
    let plan = Self.plan(clients: 1)
    let killed = try Scratch()
    // Killed after the first files were written and before the first batch.
    _ = try Self.begin(plan, set, killed.folder)
    #expect(
      try Self.run(plan, set, in: killed, resumes: true) == Self.run(plan, set, in: Scratch()))
  }

  @Test func neverWritesANetworkThatDiverged() throws {
    let set = Pictures.synthetic(12)
    var plan = Self.plan(clients: 1, cleanEpochs: 1)
    // One batch. Its own loss is still finite.
    plan.stages[0].recipe.batchSize = 12
    plan.stages[0].recipe.optimizer = .sgd
    plan.stages[0].recipe.weightDecay = 0
    plan.stages[0].recipe.averageDecay = 0
    plan.stages[0].recipe.schedule.rate = 1e30
    plan.stages[0].recipe.schedule.warmUpEpochs = 0
    plan.stages[0].recipe.schedule.shape = .constant
    let scratch = try Scratch()
    let run = try Self.begin(plan, set, scratch.folder)
    let before = try Data(contentsOf: URL(filePath: scratch.folder.checkpointPath))
    var stages = 0
    let error = #expect(throws: TrainingError.self) {
      try run.run(
        observer: { _, _ in true }, epochDone: { _ in }, stageDone: { _, _ in stages += 1 })
    }
    #expect(error == .notFinite(what: "network's output", epoch: 0, batch: nil))
    #expect(stages == 0)
    #expect(try Data(contentsOf: URL(filePath: scratch.folder.checkpointPath)) == before)
  }

  @Test func refusesTwoTrainingsInOneFolder() throws {
    let scratch = try Scratch()
    #expect(throws: RunFolderError.locked(path: scratch.path)) {
      try RunFolder(path: scratch.path)
    }
  }

  @Test func failedWritesLeaveNoFile() throws {
    let scratch = try Scratch()
    try scratch.write("x", to: "model/inside")
    #expect(throws: RunFolderError.self) { try scratch.folder.write([1, 2, 3], to: "model") }
    #expect(
      try FileManager.default.contentsOfDirectory(atPath: scratch.path).sorted()
        == ["lock", "model"])
  }

  @Test func doesNotOverwriteOtherModels() throws {
    let scratch = try Scratch()
    try scratch.write("a model", to: "clean-8.safetensors")
    #expect(throws: RunFolderError.inUse(path: scratch.path)) {
      try Self.begin(Self.plan(clients: 1), Pictures.synthetic(12), scratch.folder)
    }
  }

  @Test func reportsDamagedLogsAndCheckpoints() throws {
    let set = Pictures.synthetic(12)
    let plan = Self.plan(clients: 1)
    let scratch = try Scratch()
    try Self.run(plan, set, in: scratch, stopAfter: 4)
    let log = try Data(contentsOf: URL(filePath: scratch.folder.logPath))
    let line = try #require(String(decoding: log, as: UTF8.self).split(separator: "\n").first)
    let absurd = line.replacing("\"epoch\":1,", with: "\"epoch\":-9223372036854775808,")
    #expect(absurd != line)
    try scratch.write(Array(absurd.utf8) + [0x0A, 0xFF, 0xFE, 0x0A] + Array(log), to: "log.jsonl")
    _ = try Self.begin(plan, set, scratch.folder, resumes: true)
    #expect(try scratch.folder.log().map(\.epoch) == [1])
    try FileManager.default.removeItem(atPath: scratch.folder.checkpointPath)
    try FileManager.default.createDirectory(
      atPath: scratch.folder.checkpointPath, withIntermediateDirectories: false)
    let error = #expect(throws: RunFolderError.self) {
      try Self.begin(plan, set, scratch.folder, resumes: true)
    }
    #expect(error?.description.hasPrefix("cannot resume from \(scratch.path)") == true)
  }

  @Test func reportsClientsWithTooFewPictures() throws {
    var plan = Self.plan(clients: 3)
    plan.stages[0].recipe.batchSize = 9
    let scratch = try Scratch()
    #expect(
      throws: TrainingError.clientWithTooFewImages(client: 0, count: 8, batchSize: 9)
    ) { try Self.begin(plan, Pictures.synthetic(24), scratch.folder) }
  }

  @Test func aRoundSelectsItsFractionOfClients() {
    var plan = Self.plan(clients: 5)
    plan.fraction = 0.5
    let rounds = (0..<40).map { plan.selection(stage: 0, round: $0) }
    #expect(rounds.allSatisfy { $0.count == 3 && Set($0).count == 3 && $0 == $0.sorted() })
    #expect(Set(rounds.joined()) == Set(0..<5))
    plan.fraction = 1
    #expect(plan.selection(stage: 0, round: 3) == Array(0..<5))
  }

  @Test func refusesDamagedCheckpointsAndThoseOfOtherTrainings() throws {
    let set = Pictures.synthetic(8)
    let plan = Self.plan(clients: 1)
    let scratch = try Scratch()
    try Self.run(plan, set, in: scratch, stopAfter: 2)
    let path = scratch.folder.checkpointPath
    let intact = try Data(contentsOf: URL(filePath: path))

    func resume(
      _ pictures: TrainingSet? = nil, description: String = "a test", seed: UInt64 = 1
    ) throws {
      _ = try Self.begin(
        plan, pictures ?? set, scratch.folder, resumes: true, description: description,
        images: Array(0..<8), seed: seed)
    }
    try resume()
    let other = TrainingSet(
      labels: set.labels, classes: set.classes, side: 32
    ) { number, out in
      _ = out.initialize(from: set.pixels(number))
      if number == 5 { out[77] += 0.25 }
    }
    #expect(throws: RunFolderError.otherOrigin(what: "pictures")) { try resume(other) }
    // With another test picture, the results of one run would come from two test sets.
    #expect(throws: RunFolderError.otherOrigin(what: "test pictures")) {
      try resume(Pictures.synthetic(9))
    }
    #expect(throws: RunFolderError.otherOrigin(what: "initial parameters")) { try resume(seed: 2) }
    #expect(throws: RunFolderError.otherTraining(theirs: "a test", ours: "another")) {
      try resume(description: "another")
    }
    for length in stride(from: 0, to: intact.count, by: max(1, intact.count / 60)) {
      try intact.prefix(length).write(to: URL(filePath: path))
      #expect(throws: RunFolderError.self, "\(length) bytes") { try resume() }
    }
    // A flipped bit anywhere is detected: in the header, in positions, in parameters and in
    // moments.
    for at in stride(from: 0, to: intact.count, by: 509) {
      var damaged = intact
      damaged[at] ^= 1 << UInt8(at % 8)
      try damaged.write(to: URL(filePath: path))
      #expect(throws: RunFolderError.self, "byte \(at)") { try resume() }
    }
    // Only spaces after the header may be damaged without an error. They have no meaning.
    try intact.write(to: URL(filePath: path))
    try resume()
  }

  @Test func trainingNeedsPicturesOfEveryClass() throws {
    let set = Pictures.synthetic(12)
    let scratch = try Scratch()
    #expect(throws: TrainingError.classWithoutImages("c")) {
      try Self.begin(
        Self.plan(clients: 1), set, scratch.folder,
        images: (0..<12).filter { set.labels[$0] != 2 })
    }
  }
}
