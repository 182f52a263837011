import Raft
import TestScheduling
import Testing

/// The age that a follower may claim for its state. Each test repeats a case in which the simulator
/// found a wrong claim.
@Suite(.computes) struct FreshnessTests {
  private func follower(startedAt now: Tick = 0) -> Raft {
    Raft(
      id: "b", configuration: RaftConfiguration(), hardState: HardState(term: 1),
      base: LogBase(membership: threeNodes), applied: 0, now: now)
  }

  /// Delivers a heartbeat from leader a in term 1 to b. Returns the stamp of b's answer.
  private func receive(
    _ follower: inout Raft, round: UInt64, answered: UInt64, at now: Tick
  ) throws -> UInt64 {
    let heartbeat = Message.Heartbeat(
      commit: 0, matched: 0, round: round, answered: answered, retained: 0)
    let message = Message(from: "a", to: "b", term: 1, body: .heartbeat(heartbeat))
    let stamps = follower.step(.received(message), at: now).compactMap { action -> UInt64? in
      guard case .send(let answer) = action, case .heartbeatAnswer(let body) = answer.body
      else { return nil }
      return body.stamp
    }
    return try #require(stamps.first)
  }

  /// The age stays known without a leader.
  @Test func theAgeGrowsWithoutALeader() throws {
    var b = follower()
    let stamp = try receive(&b, round: 1, answered: 0, at: 10)
    _ = try receive(&b, round: 2, answered: stamp, at: 50)
    _ = b.step(.tick, at: 2000)
    #expect(b.leadership.role == .preCandidate)
    #expect(b.staleness(at: 3000)?.ticks == 2990)
  }

  /// The leader may have repeated an answer of the earlier process before the restart.
  @Test func aRestartedNodeIgnoresEarlierAnswers() throws {
    var b = follower()
    var stamps: [UInt64] = []
    for round in 1...5 { stamps.append(try receive(&b, round: UInt64(round), answered: 0, at: 10)) }
    for stamp in stamps {
      var restarted = follower(startedAt: 400)
      _ = try receive(&restarted, round: 2, answered: 0, at: 410)
      _ = try receive(&restarted, round: 3, answered: stamp, at: 420)
      #expect(restarted.staleness(at: 420) == nil)
    }
  }

  /// A new leader does not know what was committed until its first entry commits.
  @Test func aNewLeaderRepeatsNoAnswer() throws {
    var a = Raft(
      id: "a", configuration: RaftConfiguration(), base: LogBase(membership: threeNodes),
      applied: 0, now: 0)
    var now: Tick = 0
    func send(_ body: Message.Body, term: Term) -> [Action] {
      a.step(.received(Message(from: "b", to: "a", term: term, body: body)), at: now)
    }
    func repeated(_ actions: [Action]) -> [UInt64] {
      actions.compactMap { action in
        guard case .send(let message) = action, message.to == "b",
          case .heartbeat(let heartbeat) = message.body
        else { return nil }
        return heartbeat.answered
      }
    }
    while a.role == .follower {
      now += 10
      _ = a.step(.tick, at: now)
    }
    _ = send(.vote(.init(isPreVote: true, isGranted: true)), term: 1)
    _ = a.step(.persisted(number: 1), at: now)
    _ = send(.vote(.init(isPreVote: false, isGranted: true)), term: 1)
    #expect(a.role == .leader)
    _ = send(.heartbeatAnswer(.init(round: 1, stamp: 77)), term: 1)
    now += 40
    #expect(repeated(a.step(.tick, at: now)) == [0])
    _ = a.step(.persisted(number: 2), at: now)
    _ = send(.appended(.matched(1)), term: 1)
    now += 40
    #expect(repeated(a.step(.tick, at: now)) == [77])
  }
}
