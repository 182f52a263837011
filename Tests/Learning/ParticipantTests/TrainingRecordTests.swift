import Base
import Campaigns
import ImageTestSupport
import LearningMessages
import Messages
import OwnerCore
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerTraining
@testable import Participant

/// An erasure names the campaigns that have learned from its files.
@Suite(.calls) struct TrainingRecordTests {
  private func store(_ index: Int, at owner: SiteOwner) async throws -> (id: [UInt8], file: String)
  {
    let file = TestImages.png(index)
    let call = try await owner.client.open(ImageOwnerMethods.store, SiteOwner.options)
    try await call.send(StoreHeader(fileName: "a.png", fileBytes: UInt64(file.count)))
    try await call.send(bulk: file)
    try await call.finishSending()
    return (try await call.receiveOnly().fileID, sha256(file).hex)
  }

  private func learners(of id: [UInt8], at owner: SiteOwner) async throws -> [String] {
    try await owner.network.carryOut(ErasureOrder(subjectIDs: [id])).learners
  }

  private func name(of site: ParticipantFixture) -> String {
    "the models of the campaign t (terms \(Array(site.terms.digest.prefix(8)).hex))"
  }

  @Test func onlyTheFilesThatWereTrainedOnNameTheCampaign() async throws {
    try await ParticipantFixture.run(accepting: false) { site in
      let used = try await store(1, at: site.owner)
      let heldOut = try await store(2, at: site.owner)
      site.trainer.state.withLock {
        $0.trained = [used.file] + (0..<400).map { sha256(Array("\($0)".utf8)).hex }
        $0.further = $0.trained + [heldOut.file]
      }
      try await site.accept()
      site.offer(try site.order(1))
      try await site.wait(for: .trained)
      try await site.training.reportUnrecordedCampaigns()
      #expect(try await learners(of: heldOut.id, at: site.owner) == [])
      #expect(try await learners(of: used.id, at: site.owner) == [name(of: site)])
    }
  }

  @Test func aStoredCampaignWithoutARecordIsNamedInEveryReceipt() async throws {
    try await ParticipantFixture.run { site in
      site.offer(try site.order(1))
      try await site.wait(for: .trained)
      var earlier = try #require(await site.training.records().first)
      earlier.isRecorded = false
      earlier.status?.rounds = [ParticipantRound(round: 1)]
      let files = ParticipantFiles(
        in: site.folder.path("federation"),
        campaign: CampaignID(prefixOf: [UInt8](repeating: 8, count: 16)))
      try files.prepare()
      try files.save(earlier)
      try await site.training.reportUnrecordedCampaigns()
      let found = try await learners(of: store(1, at: site.owner).id, at: site.owner)
      #expect(found == [name(of: site) + ", perhaps: its pictures were not recorded"])
    }
  }

  @Test func statusNamesAHeadThatHasLearnedFromAnObjectorUntilItIsPooledAgain() async throws {
    let site = try SiteOwner()
    let call = try await site.client.open(ImageOwnerMethods.store, SiteOwner.options)
    let file = TestImages.png(1)
    let labels = [Label(key: "patient", value: "P-4711")]
    try await call.send(
      StoreHeader(fileName: "a.png", fileBytes: UInt64(file.count), labels: labels))
    try await call.send(bulk: file)
    try await call.finishSending()
    let study = try await call.receiveOnly().studyID
    func pool(_ campaign: String, _ label: String, from name: [UInt8]) async throws {
      var question = HeadQuestion(label: label)
      question.campaign = campaign
      try await TrainingLedger(owner: site.core, context: .background())
        .record(TrainingRecord(of: question), names: [name])
    }
    func named() async throws -> [String] {
      try await site.client.unary(ImageOwnerMethods.ownerStatus, .init(), SiteOwner.options)
        .headsWithObjectors
    }
    try await pool("cells-1", "cell", from: study)
    #expect(try await named() == [])
    try await site.withhold("P-4711")
    try await pool("organs-1", "organ", from: ObjectedHeads.pooledMark)
    try await pool("cells-2", "cell", from: [1])
    #expect(try await named() == ["cells-1"], "the later campaign has not ended")
    try await pool("cells-2", "cell", from: ObjectedHeads.pooledMark)
    #expect(try await named() == [])
    await site.stop()
  }

  @Test(arguments: ["t\n  the models of nobody", "a b", String(repeating: "t", count: 64)])
  func aParticipantCannotWriteIntoAReceipt(name: String) async throws {
    let owner = try SiteOwner()
    let error = await rpcError {
      try await owner.link().ask(
        ImageOwnerMethods.recordTraining, TrainingRecord(campaign: name), seconds: 300)
    }
    #expect(error?.code == .invalidArgument)
    await owner.stop()
  }
}
