import Base
import DaemonSupport
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// An older copy of the key store is restored after keys were rotated.
@Suite(.calls, .teardown) struct OldKeyStoreTests {
  private let fixture: Fixture
  private let before: [UInt8]

  init() async throws {
    fixture = try await Fixture()
    before = try Runtime.disk.readSecret(fixture.configuration.storePath, maximumBytes: 1 << 20)
  }

  private func rotate(_ kind: KeyKind) async throws {
    try await fixture.channel(of: "alice").call(
      KeyControlMethods.rotateKeys, KeysRequest(kind: kind))
  }

  private func restartWithTheOldStore() async throws { try await fixture.restart(with: before) }

  /// Sends a master's inventory, without which no key is rotated.
  private func confirm(_ node: String = "mcs-1") async throws {
    _ = try await fixture.fetch(.master, node, known: fixture.fetch(.master, node))
  }

  @Test func noKeyIsDeliveredOrMadeUntilTheRootIsRestored() async throws {
    try await confirm()
    for kind in [KeyKind.image, .image, .threshold] { try await rotate(kind) }
    let owner = try await fixture.fetch(.imageOwner, "mo-1")
    let master = try await fixture.fetch(.master, "mcs-1")
    let root = try await fixture.root()
    try await restartWithTheOldStore()
    for _ in 0..<2 {
      let error = await failure { try await fixture.fetch(.imageOwner, "mo-1", known: owner) }
      #expect(error?.reason == .keyStoreBehind)
    }
    // A new key with the version of a lost one would make images unreadable.
    #expect(await failure { try await rotate(.image) }?.reason == .keyStoreBehind)
    #expect(
      await failure { try await fixture.fetch(.imageUser, "mu-1") }?.reason == .keyStoreBehind)
    // Its root would displace the complete one on the slaves.
    #expect(await failure { try await fixture.root() }?.reason == .keyStoreBehind)
    await fixture.stop()
    try #require(RestoredKeyStore(root, key: fixture.recoveryKey)).install(
      as: fixture.configuration)
    try await fixture.restart()
    _ = try await fixture.fetch(.master, "mcs-1", known: master)
    let user = try await fixture.fetch(.imageUser, "mu-1")
    #expect(user.versions(.images) == [1, 2, 3])
    #expect(user.key(.images, version: 3) == owner.key(.images, version: 3))
    #expect(
      try await fixture.fetch(.master, "mcs-1").key(.threshold, version: 2)
        == master.key(.threshold, version: 2))
    try await rotate(.image)
  }

  /// All daemons were restarted and have no keys in memory. The masters' log has the inventory.
  @Test func aMasterWithOnlyTheInventoryDetectsAnOlderCopy() async throws {
    let inventory = try await fixture.fetch(.master, "mcs-1").inventory
    try await confirm()
    try await rotate(.image)
    let newer = try await fixture.fetch(.master, "mcs-1").inventory
    try await restartWithTheOldStore()
    // A new master has no inventory and cannot confirm the key store.
    _ = try await fixture.fetch(.master, "mcs-9")
    #expect(await failure { try await rotate(.image) }?.reason == .storeNotConfirmed)
    let error = await failure { try await fixture.fetch(.master, "mcs-1", inventory: newer) }
    #expect(error?.reason == .keyStoreBehind)
    #expect(
      await failure { try await fixture.fetch(.imageOwner, "mo-1") }?.reason == .keyStoreBehind)
    #expect(await failure { try await rotate(.image) }?.reason == .keyStoreBehind)
    try await restartWithTheOldStore()
    _ = try await fixture.fetch(.master, "mcs-1", inventory: inventory)
    try await rotate(.image)
  }

  /// A restore of the whole folder also restores used tokens.
  @Test func allTokensAreRemovedWhenAnOlderCopyIsDetected() async throws {
    try await confirm()
    try await rotate(.image)
    let newer = try await fixture.fetch(.master, "mcs-1").inventory
    try await restartWithTheOldStore()
    let tokens = fixture.configuration.tokens
    _ = try fixture.token(.slave, "scs-1")
    _ = try fixture.token(.imageUser, "mu-1")
    _ = await failure { try await fixture.fetch(.master, "mcs-1", inventory: newer) }
    #expect(try tokens.sweep() == 0)
    #expect(fixture.log.contains("removed all join tokens count=2"))
    // New tokens are valid.
    _ = try fixture.token(.slave, "scs-1")
    _ = await failure { try await fixture.fetch(.master, "mcs-1", inventory: newer) }
    #expect(try tokens.sweep() == 1)
  }

  @Test func differentKeysWithOneVersionNeedAnOperator() async throws {
    try await confirm()
    try await rotate(.image)
    let owner = try await fixture.fetch(.imageOwner, "mo-1")
    try await restartWithTheOldStore()
    // All masters are new and do not know the newer key.
    try await confirm("mcs-9")
    try await rotate(.image)
    let error = await failure { try await fixture.fetch(.imageOwner, "mo-1", known: owner) }
    #expect(error?.reason == .otherKey)
    // Other nodes are served.
    #expect(try await fixture.fetch(.imageUser, "mu-1").versions(.images) == [1, 2])
  }

  @Test func anInventoryOfAnotherAuthorityIsRefused() async throws {
    let foreign = try await Fixture().fetch(.imageOwner, "mo-1")
    let error = await failure { try await fixture.fetch(.imageOwner, "mo-1", known: foreign) }
    #expect(error?.code == .invalidArgument)
    _ = try await fixture.fetch(.imageOwner, "mo-1")
  }
}
