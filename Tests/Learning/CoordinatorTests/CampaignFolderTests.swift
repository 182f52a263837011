import Base
import Federation
import Glibc
import Messages
import Simulator
import TestScheduling
import Testing

@testable import Coordinator

@Suite(.calls) struct CampaignFolderTests {
  private func folder(_ disk: SimulatedDisk) -> CampaignFolder {
    CampaignFolder("/campaigns/trial", disk: disk)
  }

  private func isSame(_ one: Campaign?, _ other: Campaign?) -> Bool {
    guard let one, let other else { return one == nil && other == nil }
    return one.stored == other.stored && one.participants == other.participants
      && one.model == other.model
      && one.previous == other.previous && one.history == other.history
      && one.round.map(SavedRound.init) == other.round.map(SavedRound.init)
  }

  @Test func aRestartAfterEveryCommitGivesTheSameBits() throws {
    let disk = SimulatedDisk()
    let calm = try Consortium.running()
    let restarted = try Consortium(aggregation: "secure")
    var present = folder(disk)
    var steps = Set<String>()
    restarted.save = { campaign, actions in
      try present.save(campaign, after: actions)
      present = folder(disk)
      campaign = try #require(try present.load())
      steps.insert(campaign.summary.step)
    }
    try restarted.accept("abc", by: "abc")
    for sites in [calm, restarted] { for _ in 1...5 { try sites.play() } }
    #expect(steps.subtracting([""]).count == 7)
    #expect(
      restarted.campaign.history
        == calm.campaign.history.map {
          var record = $0
          record.endedAtMilliseconds = restarted.now
          return record
        })
    #expect(try present.result(ofStage: 1).map(sha256) == calm.campaign.history.last?.modelDigest)
    #expect(!disk.paths.contains { $0.contains("model") })
  }

  @Test func aCrashOrAnErrorAtAnyOperationLeavesAllOfACommitOrNothing() throws {
    let disk = SimulatedDisk()
    let sites = try Consortium()
    let present = folder(disk)
    var before: Campaign?
    sites.save = { campaign, actions in
      if before?.summary.round != campaign.summary.round {
        try interrupt(disk, saving: campaign, actions, over: before)
      }
      try present.save(campaign, after: actions)
      before = campaign
    }
    try sites.accept("abc", by: "abc")
    try sites.play()
    try sites.judge("ab", objects: true)
    for _ in 1...3 { try sites.play() }
    #expect(sites.outcomes == [.rolledBack, .cancelled, .applied, .applied, .checked])
  }

  private func interrupt(
    _ original: SimulatedDisk, saving campaign: Campaign, _ actions: [Campaign.Action],
    over before: Campaign?
  ) throws {
    var random = SplitMix64(seed: 1)
    for operation in 1... {
      let cut = original.copy()
      let failing = original.copy()
      let first = folder(cut)
      let second = folder(failing)
      _ = try (first.load(), second.load())
      cut.cutPower(atOperation: cut.operations + operation)
      let isSaved = (try? first.save(campaign, after: actions)) != nil
      for model in CrashModel.allCases {
        let found = try folder(cut.afterCrash(model, &random)).load()
        #expect(isSame(found, campaign) || (!isSaved && isSame(found, before)))
      }
      guard cut.isWithoutPower else {
        #expect(operation > 8)
        return
      }
      failing.fail(operation: failing.operations + operation, code: EIO)
      try? second.save(campaign, after: actions)
      try second.save(campaign, after: actions)
      #expect(try isSame(folder(failing).load(), campaign))
    }
  }

  @Test func damageInAnyFileIsFoundAndTheReserveStaysFree() throws {
    let disk = SimulatedDisk()
    let sites = try Consortium.running()
    try folder(disk).save(sites.campaign)
    #expect(disk.paths.count == 5)
    for path in disk.paths {
      let damaged = disk.copy()
      var bytes = try #require(disk.content(path))
      bytes[bytes.count / 2] ^= 1
      damaged.setContent(path, bytes)
      #expect(throws: CampaignFolder.Damage.self) { try folder(damaged).load() }
    }
    let small = SimulatedDisk()
    small.limitCapacity(CampaignFolder.reserveBytes)
    #expect(throws: DiskError.self) { try folder(small).save(sites.campaign) }
  }
}
