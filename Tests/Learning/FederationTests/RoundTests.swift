import Base
import Messages
import Simulator
import TestScheduling
import Testing

@testable import Federation

@Suite(.computes) struct SumRoundTests {
  @Test func aRoundPassesAllPhasesAndSumsTheStatistics() throws {
    let session = try Session()
    try session.step(.verdict(from: "mo-00", objects: false))
    try session.run()
    let phases = session.actions.compactMap {
      if case .entered(let phase) = $0 { phase } else { nil }
    }
    #expect(phases == [.training, .joining, .sharing, .uploading, .agreeing, .opening, .done])
    let aggregate = try #require(session.aggregate)
    let sums = RoundStatistics(
      weight: 3630, steps: 465, loss: -2, clean: .init(queries: 50, sum: 45),
      attacked: .init(queries: 20, sum: 5), pictures: [1500, 2000])
    #expect(aggregate.statistics == sums && session.actions.last == .ended(.done(aggregate)))
    #expect(session.participants[0].counted == aggregate.counted)
  }

  @Test func aClosingOrderSumsOnlyStatistics() throws {
    let session = try Session { _ in [] }
    try session.run()
    #expect(session.round.order.isClosing && session.aggregate?.statistics.attacked.mean == 0.25)
  }

  @Test func theNormBoundFollowsTheMeanNorm() throws {
    let session = try Session(3) { [$0 == 0 ? 40 : 10] }
    try session.run()
    let aggregate = try #require(session.aggregate)
    #expect(aggregate.clipped == 1 && aggregate.meanNorm == 20)
    #expect([4, 32, 200].map(aggregate.nextNormBound) == [8, 40, 100])
  }

  @Test(arguments: [(3, 0, 1), (5, 1, 1), (10, 3, 3)])
  func dropOutsAreToleratedUpToTheThreshold(count: Int, before: Int, after: Int) throws {
    func run(_ phase: Round.Phase, _ silent: Int) throws -> Session {
      let session = try Session(count)
      try session.run(until: phase)
      try session.run(silent: 0..<silent)
      return session
    }
    #expect(try run(.uploading, before).aggregate?.counted.count == count - before)
    #expect(try run(.uploading, before + 1).failure == .tooFewParticipants)
    #expect(try run(.agreeing, after).aggregate == run(.done, 0).aggregate)
    #expect(try run(.agreeing, after + 1).failure == .tooFewAgree)
    #expect(try run(.opening, after + 1).failure == .tooFewShares)
  }

  @Test func aWithdrawalBeforeTheSharesStartsAnotherSessionWithoutWaiting() throws {
    let session = try Session()
    try session.run(until: .sharing)
    let timer = try #require(session.round.timer)
    try session.step(.withdrew("mo-00"))
    for site in 1..<5 { try session.send(site, session.answer(site)) }
    #expect(session.actions.last == .startTimer(.init(limit: .join, session: 2)))
    try session.run(until: .sharing)
    #expect(try session.step(.expired(timer)).isEmpty)
    try session.run()
    #expect(session.aggregate?.counted == (1..<5).map(SumSites.name))
  }

  @Test func anUploadIsAddedOnceAndOnlyBeforeTheCountedSet() throws {
    let session = try Session()
    try session.run(until: .uploading)
    let late = try session.answer(0)
    let upload = try session.answer(1)
    #expect(try session.send(1, upload) == [.save] && session.send(1, upload) == [])
    #expect(refusal { try session.send(1, upload.altered()) } == .otherUpload)
    try session.run(until: .agreeing, silent: 0..<1)
    #expect(refusal { try session.send(0, late) } == .tooLate)
    #expect(try session.send(1, upload) == [])
    // The late participant helps to open.
    try session.run(silent: 4..<5)
    #expect(session.aggregate?.statistics.steps == 372)
  }

  @Test(arguments: [(10, 2), (10, 3), (10, 4), (64, 21)])
  func wrongSharesAreNamedAndAnyThresholdOfRightOnesSuffices(count: Int, liars: Int) throws {
    let session = try Session(count)
    session.restarts = count < 64
    try session.run(until: .opening)
    for site in 0..<liars { try session.send(site, session.answer(site).altered()) }
    try session.run()
    let faults = (0..<liars).map { Fault(participant: SumSites.name($0), reason: .badShares) }
    #expect(session.round.faults == faults && session.actions.contains(.fault(faults[0])))
    #expect(session.failure == (3 * liars > count ? .tooFewShares : nil))
  }

  @Test func aDealerCannotFrameTheHolderOfAShare() throws {
    let session = try Session()
    try session.run(until: .sharing)
    // The last participant has one commitment. The digest of the first participant's share follows
    // it.
    try session.send(4, session.answer(4).altered(at: SumMessage.headerBytes + 32))
    try session.run()
    #expect(
      session.round.faults == [Fault(participant: "mo-04", reason: .badShares, reporter: "mo-00")])
    #expect(session.aggregate?.counted == (1..<5).map(SumSites.name))
  }

  @Test func aDealerWithAWrongCommitmentIsNamed() throws {
    let session = try Session()
    try session.run(until: .sharing)
    try session.send(4, session.answer(4).altered(at: SumMessage.headerBytes))
    try session.run()
    #expect(
      session.failure == .sharesDoNotFit && session.round.faults.map(\.participant) == ["mo-04"])
  }

  /// The offsets are the highest bytes of a parameter and of the weight.
  @Test(arguments: [3, 15]) func aSumOutOfBoundsFailsTheRound(offset: Int) throws {
    let session = try Session()
    try session.run(until: .uploading)
    try session.send(0, session.answer(0).altered(at: SumMessage.headerBytes + offset))
    try session.run()
    #expect(session.failure == .sumOutOfBounds)
  }

  @Test(arguments: [UInt8.min, .max]) func aSignedButUnusableKEMKeyIsRefused(byte: UInt8) throws {
    let session = try Session(3, cryptography: StandardCryptography())
    let order = session.round.order
    let key = [UInt8](repeating: byte, count: 1216)
    let text = Roster.joinText(order: order, session: 1, name: "mo-00", kemKey: key)
    let body = try key + session.sites.contexts[0].sign(text)
    let join = SumMessage.bytes(.join, order: order, session: 1, body: body)
    #expect(refusal { try session.send(0, join) } == .badKey)
  }

  @Test func damagedMessagesAndStatesAreRefused() throws {
    let session = try Session(3)
    for phase in [Round.Phase.ordered, .sharing, .uploading, .agreeing, .opening] {
      try session.run(until: phase)
      let answer = try session.answer(0)
      let saved = SavedRound(session.round)
      var damaged = [[], answer.dropLast(), answer + [0]] + [0, 1, 36].map(answer.altered)
      if phase != .uploading && phase != .opening { damaged.append(answer.altered()) }
      for bytes in damaged { #expect(refusal { try session.send(0, bytes) } != nil) }
      #expect(refusal { try session.send(9, answer) } == .unknownParticipant)
      #expect(SavedRound(session.round) == saved)
      var cut = saved
      cut.vector.append(0)
      if phase != .ordered { #expect(refusal { try cut.restored() } == .badState) }
      #expect(
        refusal { try SumParticipant(bytes: session.participants[0].bytes.dropLast()) } == .badState
      )
    }
    #expect(refusal { try session.train(0, session.round.order, [0, .nan, 0]) } == .notFinite)
    #expect(refusal { try session.train(0, session.round.order, [0]) } == .badLength)
  }

  @Test(arguments: [(3, 2), (6, 2), (7, 3), (10, 4)], [true, false])
  func aThirdOfTheParticipantsRollsBack(size: (count: Int, needed: Int), mayRollBack: Bool) throws {
    let session = try Session(size.count)
    session.round = try session.sites.round(session.round.order, mayRollBack: mayRollBack)
    for name in (0..<size.needed).map(SumSites.name) {
      #expect(session.round.outcome == nil)
      for _ in 0..<2 { try session.step(.verdict(from: name, objects: true)) }
    }
    #expect(session.round.outcome == (mayRollBack ? .rolledBack : nil))
    #expect(session.round.objectors.count == size.needed)
  }

  @Test func medianAndTrimmedMeanIgnoreAnOutlier() throws {
    let values: [Float] = [1e30, 2, 9, 0, 1]
    for (aggregation, count, mean) in [
      (Round.Aggregation.median, 5, 2), (.median, 4, 5.5), (.trimmed(1), 5, 4),
    ] {
      let session = try Session(count, aggregation) { [values[$0]] }
      try session.run()
      #expect(session.aggregate?.mean == [Float(mean)])
    }
    let session = try Session(5, .trimmed(2))
    try session.run(silent: 0..<1)
    #expect(session.failure == .tooFewParticipants)
  }

  @Test func plainUpdatesAreCheckedAndNeverSaved() throws {
    let session = try Session(3, .median)
    try session.run(until: .uploading)
    let upload = try session.answer(1)
    let saved = SavedRound(session.round)
    let damages: [Int: Reason] = [
      3: .sumOutOfBounds, 7: .notFinite, 15: .badStatistics,
    ]
    for (offset, reason) in damages {
      let damaged = upload.altered(at: SumMessage.headerBytes + offset)
      #expect(refusal { try session.send(1, damaged) } == reason)
    }
    try session.send(1, upload)
    #expect(session.round.awaited.count == 2 && SavedRound(session.round) == saved)
    #expect(try saved.restored().awaited.count == 3 && session.answer(0).count == upload.count)
  }

  @Test func statisticsAreClampedToTheirRange() {
    let statistics = RoundStatistics(
      weight: 1, steps: .max, loss: .nan, clean: .init(queries: 8192, sum: 4096),
      attacked: .init(queries: -1, sum: .infinity), pictures: [-1])
    let expected: [UInt32] = [1, 0x3FF_FFFF, 0, 0, 4096, 0x80_0000, 0, 0, 0, 0]
    #expect(statistics.words == expected)
  }
}
