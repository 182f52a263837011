import Base
import Campaigns
import Federation
import Glibc
import LearningMessages
import Messages
import Monitoring
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Participant

@Suite(.calls) struct ParticipantTests {
  @Test func aParticipantThatRestartsAtEachStepRepeatsItsAnswersAndTrainsOnce() async throws {
    try await ParticipantFixture.run { site in
      var stages: [SumParticipant.Stage] = []
      let round = try await site.session(site.order(1)) { request in
        let answer = await site.prompt(request)
        stages.append(try site.stageOnDisk())
        try await site.restart()
        #expect(await site.prompt(request) == answer)
        return answer
      }
      #expect(stages == [.joined, .shared, .uploaded, .agreed, .agreed])
      guard case .done(let sum) = round.outcome else { throw TrainingError.unexpectedReply }
      // Its 40 pictures count as 32, and the others have 32 together.
      #expect(sum.mean == [0.25, -0.125, 0, 0.5] && sum.statistics.pictures == [10, 30])
      #expect(site.trainer.seen.trainings == 1 && site.coordinator.seen.downloads == 1)

      site.coordinator.change {
        $0.view.rounds = [RoundRecord(round: 1, result: .applied, counted: ["a lie"])]
        $0.view.summary?.state = .finished
      }
      try await eventually { try await site.status().participation == .ended }
      let entry = try #require(await site.status().rounds.first)
      #expect(entry.signedSet == sum.counted && entry.record?.result == .applied)
      #expect(entry.sentBytes > 0 && entry.receivedBytes > 0)
      #expect(try site.stageOnDisk() == .idle)
    }
  }

  @Test func nothingLeavesWhileTheStateCannotBeSaved() async throws {
    try await ParticipantFixture.run { site in
      _ = try await site.session(site.order(1)) { request in
        try await site.wait(for: .trained)
        let path = site.folder.path(site.sumPath)
        #expect(unlink(path) == 0 && mkdir(path, 0o700) == 0)
        site.coordinator.change { $0.view.order?.prompt = request }
        try await eventually { try await !site.status().problem.isEmpty }
        #expect(try await site.status().step == "trained")
        #expect(site.coordinator.seen.messages.isEmpty)
        rmdir(path)
        await eventually { site.coordinator.seen.messages.count == 1 }
        return nil
      }
    }
  }

  @Test func aClosingOrderGetsTheVerdictWithoutTraining() async throws {
    try await ParticipantFixture.run { site in
      site.trainer.state.withLock { $0.objects = true }
      let round = try await site.session(site.order(1, parameters: 0), answer: site.prompt)
      #expect(round.phase == .done && site.trainer.seen.trainings == 0)
      #expect(site.coordinator.seen.verdicts == [true])
      var page = MetricsPage()
      await site.training.collect(into: &page)
      #expect(page.text.contains("sfmedir_training_objections_total 1"))
    }
  }

  @Test func ordersThatDifferFromTheConsentAreDeclined() async throws {
    try await ParticipantFixture.run { site in
      func expect(_ reason: String, _ order: Order, stage: UInt32 = 0, at position: UInt32 = 0)
        async
      {
        site.offer(order, stage: stage, position: position)
        #expect(await site.decline().contains(reason), "round \(order.round)")
      }
      try await expect(Reason.otherOrder.rawValue, site.order(1, mode: .plain))
      try await expect(Reason.otherOrder.rawValue, site.order(2, cap: 33))
      try await expect(Reason.otherOrder.rawValue, site.order(3, terms: []))
      try await expect("sizes", site.order(4, parameters: 5))
      try await expect("sizes", site.order(5, classes: 3))
      try await expect("no such round", site.order(6), stage: .max)
      try await expect("no such round", site.order(7), at: 2)
      try await expect("no such round", site.order(8), at: 3)
      try await expect("digest", site.order(9, model: [0, 0, 0, 0]))
      try await expect("digest", site.order(10), at: 1)
      site.coordinator.change { $0.model += [0] }
      try await expect("16 bytes", site.order(11))
      site.coordinator.change { $0.view.order = CampaignOrder(order: [1]) }
      #expect(await site.decline() == Reason.badOrder.rawValue)
      #expect(site.trainer.seen.trainings == 0 && site.coordinator.seen.verdicts.isEmpty)
    }
  }

  @Test func aRosterWithAnOwnerThatWasNotAcceptedGetsNoShares() async throws {
    try await ParticipantFixture.run { site in
      let round = try await site.session(
        site.order(1), with: ["site-2", "site-4"], answer: site.prompt)
      #expect(
        round.phase == .sharing
          && site.coordinator.seen.declines == [Reason.unknownParticipant.rawValue]
      )
      #expect(try site.stageOnDisk() == .idle)
    }
  }

  @Test func anUpdateStaysSpentAfterARestartAndANewConsent() async throws {
    try await ParticipantFixture.run { site in
      _ = try await site.session(site.order(1), answer: site.prompt)
      try await site.restart()
      #expect(
        try await site.prompt(SumMessage.bytes(.join, order: site.order(1), session: 2)) == nil)
      #expect(site.coordinator.seen.declines == [Reason.updateSpent.rawValue])
      _ = try await site.ask(ParticipantMethods.leaveCampaign)
      try await site.accept()
      site.offer(try site.order(1))
      #expect(await site.decline() == Reason.otherOrder.rawValue)
    }
  }

  @Test func theConsentIsForExactlyWhatWasShown() async throws {
    try await ParticipantFixture.run(accepting: false) { site in
      let code = try await site.code()
      let shown = site.coordinator.seen.description
      func refusal(_ change: (inout CampaignDescription) -> Void) async -> RPCError? {
        site.coordinator.change { change(&$0.description) }
        defer { site.coordinator.change { $0.description = shown } }
        return await rpcError { try await site.accept(code: code) }
      }
      #expect(
        await refusal { $0.terms = ParticipantFixture.terms(purpose: "q") }?.reason == .notAsShown)
      #expect(await refusal { $0.participants[1].nodeKey[9] ^= 1 }?.reason == .notAsShown)
      #expect(await refusal { $0.summary?.id[0] = 0 }?.reason == .notAsShown)
      #expect(await refusal { $0.participants[0].nodeKey[9] ^= 1 }?.reason == .otherKey)
      #expect(await refusal { $0.participants[3].name = "site-2" }?.code == .internalError)
      #expect(await refusal { $0.summary?.state = .stopped }?.reason == .campaignEnded)
      #expect(
        await rpcError { try await site.accept(participants: ["site-2"]) }?.reason
          == .participantCount)
      #expect(
        await rpcError { try await site.accept(participants: ["x"]) }?.reason == .noSuchParticipant)
      #expect(site.coordinator.seen.view.consentSignature.isEmpty)

      try await site.accept(code: code, participants: [])
      let status = try await site.status()
      #expect(status.acceptedBy == "person" && status.participants.count == 4)
      // A coordinator that was restored from a backup gets the consent again.
      site.coordinator.change { $0.view.consentSignature = [] }
      await eventually { !site.coordinator.seen.view.consentSignature.isEmpty }
      site.coordinator.change { $0.description.summary?.id[0] = 0 }
      #expect(await rpcError { try await site.accept() }?.reason == .otherCampaign)
    }
  }

  @Test func aSiteWithOneClassAcceptsOnlyShortRounds() async throws {
    try await ParticipantFixture.run(accepting: false) { site in
      site.trainer.state.withLock { $0.report.hasOneClass = true }
      #expect(await rpcError { try await site.accept() }?.reason == .unsuitableTerms)
      site.coordinator.change {
        $0.description.terms = ParticipantFixture.terms(work: "local_steps")
      }
      try await site.accept()
    }
  }

  @Test func leavingWipesAtOnceAndInformsTheCoordinatorLater() async throws {
    try await ParticipantFixture.run { site in
      site.coordinator.change { $0.refusesLeave = true }
      site.offer(try site.order(1))
      try await site.wait(for: .trained)
      let checkpoint = try site.folder.write("federation/trainer/checkpoint", [1])
      #expect(try await site.ask(ParticipantMethods.leaveCampaign).participation == .leaving)
      #expect(try site.stageOnDisk() == .idle && !Runtime.disk.exists(checkpoint))
      #expect(try await site.training.records().map(\.seed) == [0])
      site.offer(try site.order(2))
      try await site.restart()
      site.coordinator.change { $0.refusesLeave = false }
      try await eventually { try await site.status().participation == .left }
      #expect(site.trainer.seen.trainings == 1)
    }
  }

  @Test func aNewConsentSendsThePendingLeaveAndGetsAnotherSeed() async throws {
    try await ParticipantFixture.run { site in
      #expect(try await site.training.records().map(\.seed) == [7])
      site.coordinator.change { $0.refusesLeave = true }
      _ = try await site.ask(ParticipantMethods.leaveCampaign)
      // Stop the retries, so that only the new consent can send the leave.
      await site.training.current?.stop()
      site.coordinator.change { $0.refusesLeave = false }
      try await site.accept()
      #expect(site.coordinator.seen.leaves > 0)
      #expect(try await site.training.records().map(\.seed) != [7])
    }
  }

  @Test func trainingStopsWhenTheOrderIsWithdrawnOrTheTermsEnd() async throws {
    try await ParticipantFixture.run { site in
      site.trainer.state.withLock { $0.holds = true }
      site.offer(try site.order(1))
      await site.wait(for: .working)
      site.coordinator.change { $0.view.order = nil }
      try await site.wait(for: .idle)
      #expect(site.trainer.seen.pace == nil)
      site.clock.advance(seconds: 100 * 365 * 86_400)
      site.offer(try site.order(2))
      try await eventually { try await site.status().participation == .left }
      #expect(site.trainer.seen.trainings == 1)
    }
  }

  @Test func trainingWaitsForItsHoursAndYieldsToUploads() async throws {
    try await ParticipantFixture.run { site in
      let hour = DailyHours.localTime(site.clock.wallMilliseconds()) / 3600
      try await site.restart(hours: "\((hour + 4) % 24):00-\((hour + 12) % 24):00")
      site.offer(try site.order(1))
      #expect(await site.decline() == "the site will not finish in time")
      #expect(site.coordinator.seen.downloads == 0)
      site.trainer.state.withLock { $0.holds = true }
      site.coordinator.change { $0.view.remainingMilliseconds = .max }
      site.offer(try site.order(2))
      await site.wait(for: .outsideHours)
      site.clock.advance(seconds: 8 * 3600)
      await site.wait(for: .working)
      site.isUploading.withLock { $0 = true }
      await site.wait(for: .yieldingToUploads)
      site.isUploading.withLock { $0 = false }
      await site.wait(for: .working)
    }
  }

  @Test func aWithheldPatientSpoilsTheRunningRoundAndIsLeftOutOfTheNext() async throws {
    try await ParticipantFixture.run { site in
      site.trainer.state.withLock { $0.holds = true }
      site.offer(try site.order(1))
      await site.wait(for: .working)
      try await site.owner.withhold("4711")
      site.trainer.state.withLock { $0.holds = false }
      #expect(await site.decline() == "the site cannot train this round")
      try await site.restart()
      site.offer(try site.order(2))
      try await site.wait(for: .trained)
      #expect(site.trainer.seen.excluded == ["a", "b"])
    }
  }

  @Test func aTrainerThatDiesOrLiesIsRestartedAFewTimes() async throws {
    try await ParticipantFixture.run { site in
      site.trainer.state.withLock { $0.deaths = 2 }
      site.offer(try site.order(1))
      try await site.wait(for: .trained)
      #expect(site.coordinator.seen.downloads == 1 && site.coordinator.seen.verdicts == [false])
      site.trainer.state.withLock { $0.pictures = [.max, .max] }
      site.offer(try site.order(2))
      #expect(await site.decline() == "the site cannot train this round")
      #expect(site.trainer.seen.trainings == 8)
    }
  }

  @Test func aDamagedStateIsReportedAndNotReplaced() async throws {
    try await ParticipantFixture.run { site in
      _ = try site.folder.write(site.sumPath, [1, 2, 3])
      try await site.restart()
      #expect(await rpcError { try await site.status() }?.message.contains("damaged") == true)
      #expect(await rpcError { try await site.accept() }?.reason == .cannotTrain)
    }
  }
}
