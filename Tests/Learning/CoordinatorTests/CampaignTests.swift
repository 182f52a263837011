import Campaigns
import Federation
import LearningMessages
import Messages
import RPC
import TestScheduling
import Testing

@testable import Coordinator

@Suite(.calls) struct CampaignTests {
  @Test func theFirstRoundWaitsForAllNamedParticipantsOrForAnOfficer() throws {
    let five = try Consortium(named: "abcde")
    try five.accept("abcde", by: "abce")
    try five.accept("abcd", by: "d")
    let shown = try five.campaign.description(
      for: #require(Identity(cluster: "test", role: .officer, node: "alice")),
      enrolled: five.enrolled)
    #expect(shown.participants.map { $0.waitsFor.joined() } == ["", "", "", "", "d", "", ""])
    #expect(five.state == .registered)
    try five.accept("abcde", by: "d")
    #expect(five.invited == "abcde")

    let open = try Consortium(named: "")
    try open.accept("abc", by: "abc")
    #expect(open.state == .registered)
    try open.step(.resume)
    #expect(open.invited == "abc")
  }

  @Test func newcomersJoinByEverybodysConsentAndNobodyExpelsAnother() throws {
    let sites = try Consortium.running()
    try sites.accept("abcdefg", by: "defg")
    try sites.accept("abcd", by: "ab")
    #expect(sites.campaign.invitation.joined() == "abc")
    try sites.accept("abcd", by: "c")
    #expect(sites.invited == "abc")
    try sites.play()
    #expect(sites.invited == "abcd")
    #expect(sites.campaign.view(for: "d").rounds.count == 1)
    #expect(sites.campaign.view(for: "e").rounds.isEmpty)
    for (node, rounds) in [("alice", 1), ("north/nora", 0)] {
      let person = try #require(Identity(cluster: "test", role: .officer, node: node))
      #expect(
        sites.campaign.description(for: person, enrolled: sites.enrolled).rounds.count
          == rounds)
    }
    try sites.accept("abc", by: "a")
    #expect(sites.campaign.invitation.joined() == "bcd")
  }

  @Test func aRoundWaitsForNobodyWhoDeclinedLeftOrWasRevoked() throws {
    let sites = try Consortium.running("abcdef")
    try sites.play("abc")
    try sites.step(.decline(from: "d", round: 1, reason: String(repeating: "x", count: 999)))
    try sites.step(.leave("e"))
    sites.enrolled["f"] = sites.enrolled["g"]
    try sites.step(.tick)
    #expect(sites.campaign.view(for: "f").order == nil)
    try sites.play("abc")
    #expect(sites.outcomes == [.applied])
    #expect(sites.invited == "abcd")
    #expect(sites.campaign.declines.map(\.reason.count) == [200])
  }

  @Test func eachStageEndsWithACheckOfItsAverageAndTheNextStartsFromIt() throws {
    let sites = try Consortium.running()
    var expected = CommonModel(parameters: Consortium.first)
    for _ in 1...2 {
      try sites.play()
      expected.apply(mean: [0.5, -0.25], steps: 3, momentum: 0.5, averageDecay: 0.9)
    }
    #expect(sites.campaign.model.values == expected)
    let digest = Order.digest(
      model: Order.digest(of: expected.average), stage: 0, position: UInt32(expected.rounds))
    #expect(sites.campaign.round?.order.modelDigest == digest)
    #expect(sites.campaign.round?.order.normBound == 4)
    try sites.play()
    #expect(sites.results == [0: expected.average])
    #expect(sites.campaign.model.values == CommonModel(parameters: expected.average))
    #expect(sites.campaign.round?.order.normBound == 16)
    for _ in 1...2 { try sites.play() }
    #expect(sites.outcomes == [.applied, .applied, .checked, .applied, .checked])
    #expect(sites.campaign.history.last?.clean?.mean == 0.75.bitPattern)
    let applied = try #require(sites.campaign.history.first)
    #expect(applied.invited == applied.counted.count)
    let errors = [3, 12].map { sites.campaign.terms.roundingError(counted: 3, invited: $0) }
    #expect(errors[1] == 4 * errors[0])
    #expect(sites.state == .finished)
  }

  @Test func objectionsRestoreTheWholeModelAndThreeRollbacksHalt() throws {
    let sites = try Consortium.running()
    try sites.play()
    let good = sites.campaign.model
    for _ in 1...3 {
      #expect(sites.state == .running)
      try sites.play()
      try sites.judge("aab", objects: true)
      #expect(sites.campaign.model == good)
    }
    #expect(sites.outcomes.prefix(3) == [.applied, .rolledBack, .cancelled])
    #expect(sites.campaign.history[1].objectors == ["a", "b"])
    #expect(sites.state == .halted)
  }

  @Test func twoFailuresInARowHaltUntilAnOfficerResumes() throws {
    let sites = try Consortium.running()
    try sites.step(.expired)
    try sites.play()
    try sites.step(.expired)
    #expect(!sites.campaign.needsHelp)
    try sites.step(.expired)
    #expect(sites.state == .halted)
    try sites.step(.resume)
    // The participants had not judged the model, so it can still be rolled back.
    try sites.judge("ab", objects: true)
    #expect(sites.outcomes == [.failed, .rolledBack, .failed, .failed, .cancelled])
  }

  @Test func aPauseLetsTheRoundEndAndTheLastDayKeepsTheJudgedModel() throws {
    let sites = try Consortium.running()
    try sites.step(.pause)
    try sites.play()
    #expect(sites.invited.isEmpty)
    let judged = sites.campaign.model.values.average
    try sites.step(.resume)
    try sites.play()
    sites.now = sites.campaign.terms.endsAtMilliseconds
    try sites.step(.tick)
    #expect(sites.results == [0: judged])
    #expect(sites.refusal(.resume)?.reason == .campaignEnded)
  }

  @Test func falseEventsAreRefusedAndRepeatedOnesWriteNothing() throws {
    let sites = try Consortium.running()
    let good = try sites.consent(of: "a")
    var twice = good
    twice.participants += good.participants
    #expect(sites.refusal(.consent(from: "a", twice))?.reason == .badConsent)
    #expect(sites.refusal(.consent(from: "d", good))?.reason == .badConsent)
    #expect(sites.refusal(.consent(from: "b", good))?.reason == .badSignature)
    #expect(sites.refusal(.consent(from: "alice", good))?.reason == .unknownParticipant)
    #expect(
      sites.refusal(.judge(from: "d", round: 1, objects: true))?.reason == .unknownParticipant)
    #expect(sites.refusal(.decline(from: "a", round: 2, reason: ""))?.reason == .otherOrder)
    #expect(sites.refusal(.message(from: "a", round: 1, []))?.reason == .wrongStage)
    let events: [Campaign.Event] = [
      .consent(from: "a", good), .judge(from: "a", round: 1, objects: true),
      .decline(from: "a", round: 1, reason: ""), .leave("b"), .pause, .resume, .stop(by: "alice"),
    ]
    for event in events {
      #expect(try sites.step(event).first == .save)
      #expect(try sites.step(event).isEmpty)
    }
  }

  @Test func theHistoryDropsOldRoundsButNotTheResultsOfStages() throws {
    let sites = try Consortium.running()
    let long = String(repeating: "x", count: Campaign.maximumHistoryBytes / 64)
    sites.campaign.history = (1...64).map {
      RoundRecord(round: $0, result: $0 == 2 ? .checked : .failed, reason: long)
    }
    sites.campaign.summary.round = 65
    try sites.step(.expired)
    #expect(sites.campaign.history.map(\.round) == [2] + Array(17...65))
  }
}
