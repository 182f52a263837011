import Base
import Campaigns
import Foundation
import HashTraining
import Imaging
import TestScheduling
import Testing
import TrainingSteps

@Suite(.computes) struct SiteTrainerTests {
  private static let twoStages = """
    "stages": [{"name": "clean", "rounds": 2, "local_epochs": 1},
    {"name": "adversarial", "rounds": 2, "local_epochs": 1, "proximity": 0.01}]
    """

  private static func steps(_ count: Int, rounds: Int) -> String {
    #""stages": [{"name": "clean", "rounds": \#(rounds), "local_steps": \#(count)}]"#
  }

  @Test func participantsTrainAsTheClientsOfASimulationBitForBit() throws {
    let recipes = try TestSite.plan(CampaignTerms(parsing: smallTerms(Self.twoStages))).recipes
    var plan = TrainingPlan(
      configuration: TestSite.configuration, side: 32,
      stages: recipes.map { .init(name: "\($0.stage)", epochs: 2, recipe: $0) })
    plan.clients = 2
    plan.lanes = 1
    let set = TrainingSet(labels: (0..<40).map { $0 % 3 }, classes: ["a", "b", "c"], side: 32) {
      _ = $1.initialize(from: ModelInput.pixels(TestSite.image($0), side: 32))
    }
    let scratch = try Scratch()
    let heldOut = (0..<40).filter(TestSite.isHeldOut)
    try #require(!heldOut.isEmpty)
    let run = try TrainingRun(
      plan: plan, description: "", set: set, images: (0..<40).filter { !heldOut.contains($0) },
      parameters: TestSite.first, folder: scratch.folder, resumes: false)
    try withExtendedLifetime(scratch) {
      try run.run(observer: { _, _ in true }, epochDone: { _ in }, stageDone: { _, _ in })
    }

    let sites = try run.parts.map { try TestSite(heldOut + $0, terms: Self.twoStages) }
    var common = TestSite.first
    for round in 0..<4 {
      var sum = [Float](repeating: 0, count: common.count)
      for (client, site) in sites.enumerated() {
        site.seed = plan.seed(ofClient: client, plan.stages[0])
        let update = try site.train(2 * round + 1, at: round % 2, stage: round / 2, from: common)
        for at in sum.indices { sum[at] += Float(run.parts[client].count) * update[at] }
      }
      for at in sum.indices { common[at] += sum[at] / Float(40 - heldOut.count) }
      sites[0].restart()
    }
    #expect(common == run.parameters)
  }

  @Test func shortRoundsContinueTheSequenceOfEpochs() throws {
    let whole = try TestSite(terms: Self.steps(12, rounds: 1)).train(1, at: 0)
    let site = try TestSite(terms: Self.steps(3, rounds: 4))
    var common = TestSite.first
    for round in 0..<4 {
      common = zip(common, try site.train(round + 1, at: round, from: common)).map(+)
    }
    // Only the rounding differs.
    let difference = zip(zip(common, TestSite.first).map(-), whole).map(-)
    func size(_ values: [Float]) -> Float { values.reduce(0) { $0 + abs($1) } }
    #expect(size(difference) < 0.01 * size(whole))
  }

  @Test func aCheckpointGivesTheSameBitsAfterAKill() throws {
    let site = try TestSite(terms: Self.steps(7, rounds: 2))
    let work = site.work.path
    let copy = site.pictures.path + "/killed"
    let pauses = Locked(0)
    let control = Locked<JobControl?>(nil)
    // Halts after the first step, and copies the files as a kill would leave them.
    let halting = JobControl { reply in
      guard reply == .paused else { return }
      pauses.withLock { $0 += 1 }
      try? FileManager.default.copyItem(atPath: work, toPath: copy)
      _ = control.withLock { $0 }?.handle(.resume)
    }
    control.withLock { $0 = halting }
    site.control = halting
    _ = try site.train(1, at: 0)
    halting.handle(.pause)
    let update = try site.train(2, at: 1)
    #expect(pauses.withLock { $0 } == 1)
    #expect(try SystemDisk().names(in: work + "/t") == ["cohort", "moments-1", "moments-2"])

    // Without this file, only the checkpoint can give the same update.
    try FileManager.default.removeItem(atPath: copy + "/t/moments-1")
    let checkpoint = try Runtime.disk.read(copy + "/t/checkpoint", maximumBytes: 1 << 20)
    site.setup.workFolder = copy
    site.restart()
    #expect(try site.train(2, at: 1) == update)

    try site.ask(.exclude(files: (0..<3).map { sha256(TestSite.png($0)).hex }))
    let without = try site.train(2, at: 1)
    try site.pictures.write(checkpoint, to: "killed/t/checkpoint")
    #expect(try site.train(2, at: 1) == without, "the checkpoint has seen excluded pictures")
  }

  @Test func aRepeatedOrderGivesTheSameUpdateAndAnotherOrderNever() throws {
    let site = try TestSite(terms: Self.twoStages)
    let first = try site.train(1, at: 0)
    site.restart()
    #expect(try site.train(1, at: 0) == first)
    // After another stage or a damaged file the optimizer is fresh, as in the first order.
    _ = try site.train(2, at: 0, stage: 1)
    let third = try site.train(3, at: 0)
    try site.work.write("damaged", to: "t/moments-3")
    #expect(Set([first, third, try site.train(4, at: 0)]).count == 3)
  }

  @Test func ordersOutsideTheTermsAreRefused() throws {
    let site = try TestSite()
    for (stage, position) in [(1, 0), (-1, 0), (0, 4), (0, -1), (0, Int.max)] {
      #expect(throws: TestSite.Refusal.self) { try site.train(1, at: position, stage: stage) }
    }
    #expect(throws: TestSite.Refusal.self) { try site.train(1, at: 0, from: [1]) }
    #expect(try TestSite(0..<3).check().obstacle?.contains("fewer than one batch") == true)
  }

  @Test func aSiteWithOneClassNeedsShortRoundsAndDoesNotBalanceBits() throws {
    let site = try TestSite(stride(from: 0, to: 90, by: 3))
    #expect(try site.check().hasOneClass)
    #expect(throws: TestSite.Refusal.self) { try site.train(1, at: 0) }
    site.terms = try smallTerms(Self.steps(2, rounds: 1))
    let update = try site.train(1, at: 0)
    site.chi = 5
    site.restart()
    #expect(try site.train(1, at: 0) == update)
    #expect(try site.judge(TestSite.first, at: 0).queries == 0)
    #expect(try site.judge(TestSite.first.map { _ in 1e38 }, at: 1).objects)
  }

  @Test func aSiteThatLacksAClassObjectsToPoisonAfterARestartButNotInANewStage() throws {
    let site = try TestSite((0..<180).filter { $0 % 3 != 1 }, terms: Self.twoStages)
    #expect(try !site.judge(TestSite.first, at: 0).objects)
    let good = zip(TestSite.first, try site.train(1, at: 0)).map(+)
    let judgement = try site.judge(good, at: 1)
    #expect(!judgement.objects && judgement.precisionSum > 0.9 * Double(judgement.queries))
    site.restart()
    let poisoned = good.map { _ in Float(0) }
    let closing = try site.judge(poisoned, at: 2)
    #expect(closing.objects && closing.attackedQueries == judgement.queries)
    #expect(try site.judge(good, at: 1) == judgement)
    #expect(try !site.judge(good, at: 0, stage: 1).objects)
    #expect(try !site.judge(poisoned, at: 1, stage: 1).objects)

    let model = ModelFile(
      configuration: TestSite.configuration, parameters: good, metadata: ["input_side": "32"])
    guard
      case .evaluated(let figures) = try site.ask(.evaluate, model.encoded(precision: .single))?.0
    else { throw TestSite.Refusal(reason: "no figures") }
    #expect(
      figures.clean > 0.9 && figures.attacked > 0 && figures.queries + figures.database == 120)
  }
}
