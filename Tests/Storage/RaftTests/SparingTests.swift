import TestScheduling
import Testing

@testable import Raft

/// The witness gets entries only with the heartbeats while the data nodes can commit without it.
@Suite(.computes) struct SparingTests {
  /// Returns a leader whose follower has all of its log.
  private func makeLeader(_ change: (inout RaftConfiguration) -> Void = { _ in }) -> SingleNode {
    var configuration = RaftConfiguration()
    change(&configuration)
    var node = SingleNode("a", configuration: configuration)
    node.lead()
    node.receive(.appended(.matched(1)), from: "b", term: 1)
    node.receive(.appended(.matched(1)), from: "w", term: 1)
    exchangeHeartbeat(&node, matched: 1)
    return node
  }

  /// Sends a heartbeat that both others answer. Returns what was sent with it.
  @discardableResult
  private func exchangeHeartbeat(_ node: inout SingleNode, matched: Index) -> [Message] {
    node.now += 40
    let sent = node.step(.tick)
    for other in ["b", "w"] as [NodeID] {
      for case .heartbeat(let heartbeat) in sent.to(other).map(\.body) {
        node.receive(
          .heartbeatAnswer(.init(round: heartbeat.round, isFull: false, stamp: 1)), from: other,
          term: 1)
      }
    }
    node.receive(.appended(.matched(matched)), from: "b", term: 1)
    return sent
  }

  @Test func theWitnessGetsEntriesWithTheNextHeartbeat() {
    var node = makeLeader()
    for number in 2...4 as ClosedRange<Index> {
      let sent = node.step(.propose(id: number, command: [UInt8(number)]))
      #expect(sent.to("b").appends.count == 1)
      #expect(sent.to("w").appends.isEmpty)
      node.receive(.appended(.matched(number)), from: "b", term: 1)
      // The follower and the leader have it on disk.
      #expect(node.raft.commit == number)
    }
    #expect(exchangeHeartbeat(&node, matched: 4).to("w").appends.map(\.entries.count) == [3])
    #expect(node.step(.propose(id: 5, command: [5])).to("w").appends.isEmpty)
  }

  @Test func anIdleLeaderHalvesItsHeartbeatsUntilAVoterIsSilent() {
    var node = makeLeader { $0.restsWhenIdle = true }
    let sent = (0..<50).map { _ in exchangeHeartbeat(&node, matched: 1).to("b").count }
    #expect(sent.prefix(20).reduce(0, +) == 20 && sent.suffix(20).reduce(0, +) == 10)
    for _ in 0..<4 {
      node.now += 40
      node.step(.tick)
    }
    #expect(node.raft.heartbeatTicks == 40)
  }

  @Test func aSilentFollowerEndsSparing() {
    var node = makeLeader()
    for _ in 0..<2 {
      node.now += 40
      node.step(.tick)
    }
    #expect(node.step(.propose(id: 2, command: [2])).to("w").appends.count == 1)
    node.receive(.appended(.matched(2)), from: "w", term: 1)
    #expect(node.raft.commit == 2)
  }

  /// It answers heartbeats, but its disk is slow.
  @Test func aFollowerThatFallsBehindEndsSparing() {
    var node = makeLeader()
    #expect(node.step(.propose(id: 2, command: [2])).to("w").appends.isEmpty)
    exchangeHeartbeat(&node, matched: 1)
    exchangeHeartbeat(&node, matched: 1)
    #expect(node.step(.propose(id: 3, command: [3])).to("w").appends.count == 1)
  }

  @Test func anUnreachableFollowerEndsSparing() {
    var node = makeLeader()
    node.step(.unreachable("b"))
    #expect(node.step(.propose(id: 2, command: [2])).to("w").appends.count == 1)
  }

  @Test func theWitnessLagIsLimited() {
    var node = makeLeader { $0.maximumWitnessLagBytes = 1000 }
    var count = 0
    for number in 2...40 as ClosedRange<Index> {
      let sent = node.step(.propose(id: number, command: [UInt8](repeating: 0, count: 100)))
      count += sent.to("w").appends.count
      node.receive(.appended(.matched(number)), from: "b", term: 1)
    }
    #expect(count >= 2)
    #expect(count <= 5)
  }

  @Test func sparingCanBeTurnedOff() {
    var node = makeLeader { $0.sparesWitness = false }
    #expect(node.step(.propose(id: 2, command: [2])).to("w").appends.count == 1)
  }
}
