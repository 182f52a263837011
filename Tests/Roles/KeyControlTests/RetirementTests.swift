import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import Testing

@testable import KeyControl

/// Keys and records that go back to different times.
@Suite(.calls) struct RetirementTests {
  private let rules: Rules
  private let first = KeyID(.images, 1)
  /// The key store with both versions open.
  private let older: KeyStoreContents
  private let closed: [KnownKey]
  private let leader: LeaderReport

  init() throws {
    rules = try Rules(["mo-1": .imageOwner])
    try rules.change { try $0.addKey(.images, at: $1) }
    older = rules.contents
    closed = try rules.change { contents, _ in contents.close(contents.liveKeys) }
    leader = LeaderReport(usage: closed.map { KeyUsage(key: $0) })
  }

  private func retire() -> RPCError? {
    rules.refusal { [keys = rules.contents.liveKeys.filter { $0.id == first }] in
      try $0.retire(keys, leader: leader, at: $1)
    }
  }

  @Test func retiringDestroysTheKeyAndBeginsAnotherGenerationOfRoots() throws {
    #expect(try rules.contents.root().name.generation == older.root().name.generation)
    #expect(retire() == nil)
    #expect(rules.contents.secrets[first] == nil)
    #expect(try rules.contents.root().name.generation != older.root().name.generation)
  }

  @Test func anOlderKeyStoreKeepsAKeyThatNodesCallRetired() throws {
    #expect(retire() == nil)
    let retired = rules.contents
    rules.contents = older
    #expect(rules.contents.adoptStates(of: retired.state.keys).map(\.id) == [first])
    #expect(rules.contents.adoptStates(of: retired.state.keys) == [])
    #expect(rules.contents.secrets[first] == older.secrets[first])
    #expect(
      try rules.contents.signedInventory(at: .earliest).revision
        > retired.signedInventory(at: .earliest).revision)

    // A copy from between the retirement and the revival lacks the key.
    var between = retired
    _ = between.adoptStates(of: rules.contents.state.keys)
    #expect(!between.state.keys.contains { $0.id == first })
    #expect(retire() == nil)
  }

  @Test func onlyARestoreToAnEarlierTimeRevivesARetiredKey() throws {
    #expect(retire() == nil)
    let before = try #require(try RestoredKeyStore(older.root(), key: rules.recoveryKey))
    let after = try #require(try RestoredKeyStore(rules.contents.root(), key: rules.recoveryKey))
    var plain = after
    plain.merge(before, isLater: false)
    #expect(plain.contents.secrets[first] == nil)

    var earlier = before
    for _ in 0..<2 { earlier.merge(after, isLater: true) }
    var contents = earlier.contents
    #expect(earlier.revived.map(\.id) == [first] && contents.secrets == older.secrets)
    #expect(contents.adoptStates(of: rules.contents.state.keys) == [])
    #expect(
      try contents.signedInventory(at: .earliest).revision
        > rules.contents.signedInventory(at: .earliest).revision)
  }
}
