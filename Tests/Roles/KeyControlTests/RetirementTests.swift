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

  private func retire(backup unneeded: [KnownKey]?) -> RPCError? {
    rules.contents.state.lastBackup = unneeded.map { BackupRecord(unneededKeys: $0) }
    return rules.refusal { [keys = rules.contents.liveKeys.filter { $0.id == first }] in
      try $0.retire(keys, leader: leader, at: $1)
    }
  }

  @Test func retiringNeedsABackupFromAfterTheRewrap() {
    #expect(retire(backup: nil)?.reason == .backupNeeded)
    #expect(retire(backup: [])?.reason == .backupNeeded)
    #expect(retire(backup: closed) == nil)
    #expect(rules.contents.secrets[first] == nil)
  }

  @Test func anOlderKeyStoreKeepsAKeyThatNodesCallRetired() throws {
    #expect(retire(backup: closed) == nil)
    let retired = rules.contents
    rules.contents = older
    #expect(rules.contents.adoptStates(of: retired.state.keys).map(\.id) == [first])
    #expect(rules.contents.adoptStates(of: retired.state.keys) == [])
    #expect(rules.contents.secrets[first] == older.secrets[first])
    #expect(
      try rules.contents.signedInventory(at: 0).revision > retired.signedInventory(at: 0).revision)

    // A copy from between the retirement and the revival lacks the key.
    var between = retired
    _ = between.adoptStates(of: rules.contents.state.keys)
    #expect(!between.state.keys.contains { $0.id == first })
    #expect(retire(backup: rules.contents.liveKeys) == nil)
  }

  @Test func aBackupReturnsRetiredKeysButNotThoseOfAnErasedSite() throws {
    #expect(retire(backup: closed) == nil)
    var erased = rules.contents
    _ = try erased.order(ErasureOrder(site: "main", wholeSite: true), Decision(), at: rules.now)
    #expect(erased.takeKeys(of: older, at: 0) == [])
    #expect(rules.contents.takeKeys(of: older, at: 0).map(\.state) == [.closed])
    #expect(rules.contents.secrets == older.secrets)
  }

  @Test func noNewKeyGetsTheNumberOfOneThatWasGivenUp() throws {
    let lost = try rules.change { try $0.addKey(.images, at: $1) }
    rules.contents = older
    try rules.change { try $0.giveUp([lost], at: $1) }
    #expect(try rules.change { try $0.addKey(.images, at: $1) }.version == lost.version + 1)
  }
}
