import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// The root, and the key store that is restored from it.
@Suite(.calls, .teardown) struct RootTests {
  private let rules: Rules

  init() throws {
    rules = try Rules(daysAgo: 5, ["mo-1": .imageOwner, "mcs-1": .master, "eva": .reader])
  }

  private func restored() throws -> RestoredKeyStore {
    let root = try rules.contents.root()
    return try #require(RestoredKeyStore(root, key: rules.recoveryKey))
  }

  @Test func onlyItsKeyOpensARootAndOnlyUnderItsName() throws {
    let root = try rules.contents.root()
    #expect(try restored().contents == rules.contents)
    #expect(RestoredKeyStore(root, key: RecoveryKey()) == nil)
    for place in [3, 7, 15, 31, 32, 50, 500] {
      var bytes = root.name.bytes + root.bytes
      bytes[place] ^= 1
      let name = try #require(BlockName(Array(bytes[..<32])))
      let changed = SealedBlock(name: name, bytes: Array(bytes[32...]))
      #expect(RestoredKeyStore(changed, key: rules.recoveryKey) == nil, "byte \(place)")
    }
  }

  @Test func mastersGetANewRootAfterAJoinButNotAfterARenewal() async throws {
    let fixture = try await Fixture(rules)
    let first = try await fixture.root()
    let request = try CertificateRequest.der(for: rules.identity("mo-1"), key: rules.key("mo-1"))
    try await fixture.anonymous().call(KeyControlMethods.renew, .init(certificateRequest: request))
    #expect(try await fixture.root().key == first.key)
    let slave = try Fixture.identity(.slave, "scs-1")
    _ = try await fixture.anonymous().join(Requests.join(fixture.token(.slave, "scs-1"), slave))
    #expect(try await fixture.root().name.sequence > first.name.sequence)
    for role in [Role.slave, .witness, .imageOwner, .operator] {
      #expect(await failure { try await fixture.root(as: role) }?.code == .permissionDenied)
    }
    #expect(throws: KeyStoreError.inUse(path: fixture.folder.path("state"))) {
      try restored().install(as: fixture.configuration)
    }
  }

  @Test func aRestoreToAnEarlierTimeKeepsLaterKeysAndAllThatEndsAnAccess() throws {
    rules.contents.state.grants = [Grant(collection: "main:research", site: "north")]
    var store = try restored()
    try rules.change { try $0.addKey(.images, at: $1) }
    try rules.revoke("eva")
    try rules.admit(.officer, "thief")
    rules.contents.state.grants = [Grant(collection: "main:research", site: "thieves")]
    rules.contents.state.erasures = [Erasure(order: ErasureOrder(number: 7))]
    rules.contents.advanceRoot(at: Timestamp(milliseconds: 2 * rules.now.milliseconds))
    store.merge(try restored(), isLater: true)

    let folder = try TemporaryDirectory()
    var configuration = Fixture.configuration(folder)
    configuration.policy.certificateDays = 365
    try store.install(as: configuration)
    var contents = try configuration.openStore().contents
    #expect(contents.secrets == rules.contents.secrets)
    #expect(contents.state.members.filter(\.isActive).map(\.name) == ["mo-1", "mcs-1"])
    #expect(contents.state.grants == [] && contents.state.erasures == [])
    #expect(store.laterNumbers == [7])
    #expect(contents.state.rootSerial > rules.contents.state.rootSerial)
    // The member may have renewed its certificate after the root.
    try contents.revoke("mo-1", by: "test", at: rules.now)
    let inAYear = rules.now + .days(365)
    #expect(contents.state.revocations[1].untilMilliseconds > inAYear.milliseconds)
    rules.contents.state.officersNeeded = 2
    for needed in [1, 2] {
      configuration.policy.officersNeeded = needed
      #expect(try restored().rekeyLosesSecondOfficer(under: configuration) == (needed == 1))
    }
    configuration.common.cluster = "clinic"
    #expect(throws: KeyStoreError.self) { try store.install(as: configuration) }
  }

  @Test func aRekeyLeavesTheThiefOnlyOldKeysEvenAfterAFloodOfKeys() throws {
    let stolen = rules.contents
    var store = try restored()
    rules.contents.state.keys += (1...2500).map { (version: UInt32) in
      KnownKey(
        kind: .image, version: version, scope: String(repeating: "x", count: 127), state: .retired)
    }
    store.merge(try restored(), isLater: true)
    let folder = try TemporaryDirectory()
    try store.rekey(sheet: folder.path("sheet"))
    var contents = store.contents
    for key in stolen.liveKeys {
      #expect(contents.secrets[key.id] == stolen.secrets[key.id])
      #expect(contents.currentKey(key.name)?.version == (key.kind == .identity ? 1 : 2))
    }
    #expect(try !contents.hasSigned(stolen.signedInventory(at: rules.now)))
    let master = try rules.key("mcs-1").publicKey
    #expect(errorOf { try contents.renew(master, rules.policy, at: rules.now) } != nil)
    let root = try contents.root()
    let key = try RecoveryKey(sheets: [("sheet", folder.read("sheet"))])
    #expect(RestoredKeyStore(root, key: rules.recoveryKey) == nil)
    #expect(RestoredKeyStore(root, key: key)?.contents == contents)
  }
}
