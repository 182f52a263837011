import Base
import Logging
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Enrollment
@testable import Keys

@Suite(.calls) struct SealedKeyFileTests {
  private static let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

  private static func file(
    _ directory: TemporaryDirectory, node: String = "mcs-1", key: String? = "seal.key"
  ) throws -> SealedKeyFile {
    SealedKeyFile(
      path: directory.path("keys.sealed"), sealKey: key.map { .file(directory.path($0)) },
      identity: try #require(Identity(cluster: "c", role: .master, node: node)), logger: logger)
  }

  private static func ring(versions: UInt32 = 2, retired: UInt32 = 0) -> KeyRing {
    var keys: [KeyID: SecretBytes] = [:]
    var inventory = KeyInventory(cluster: "c", keys: [KnownKey(kind: .index, version: 1)])
    for version in 1...versions {
      let key = SecretBytes([UInt8](repeating: UInt8(version), count: 32))
      var known = KnownKey(KeyID(.threshold, version), fingerprint: KeyRing.fingerprint(of: key))
      if version == retired { known.state = .retired } else { keys[known.id] = key }
      inventory.keys.append(known)
    }
    return KeyRing(
      keys: keys, codeSpaces: ["a", "b"], known: inventory.keys,
      inventory: SignedInventory(inventory: inventory.encoded(), signature: [1, 2]))
  }

  @Test func keysSurviveARestart() throws {
    let directory = try TemporaryDirectory("keys")
    #expect(try Self.file(directory).load() == nil)
    try Self.file(directory).add(Self.ring())
    let loaded = try #require(try Self.file(directory).load())
    #expect(loaded.versions(.threshold) == [1, 2])
    #expect(loaded.key(.threshold, version: 2) == Self.ring().key(.threshold, version: 2))
    #expect(loaded.codeSpaces == ["a", "b"])
    #expect(loaded.inventory == Self.ring().inventory)
    #expect(loaded.meets(.version(.index, 1)))
  }

  /// An older copy of the key store may deliver fewer keys.
  @Test func keysThatTheStoreHasLostAreKept() throws {
    let directory = try TemporaryDirectory("keys")
    let file = try Self.file(directory)
    for (delivered, kept) in [(1, [1]), (3, [1, 2, 3]), (2, [1, 2, 3])] as [(UInt32, [UInt32])] {
      file.add(Self.ring(versions: delivered))
      #expect(try Self.file(directory).load()?.versions(.threshold) == kept)
    }
    let inventory = try #require(try Self.file(directory).load()?.inventory)
    #expect(inventory == Self.ring(versions: 3).inventory)
  }

  @Test func theFileHasNoKeyInPlainText() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory).add(Self.ring())
    let bytes = try Runtime.disk.readSecret(directory.path("keys.sealed"), maximumBytes: 1 << 20)
    #expect(!bytes.hex.contains(String(repeating: "02", count: 16)))
  }

  /// The KCE delivers the keys again.
  @Test func aFileOfAnotherNodeOrWithAnotherSealKeyIsIgnored() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory).add(Self.ring())
    #expect(try Self.file(directory, node: "mcs-2").load() == nil)
    try Runtime.disk.write([UInt8](repeating: 7, count: 32), to: directory.path("seal.key"))
    #expect(try Self.file(directory).load() == nil)
  }

  /// No key control entity answers at this channel.
  @Test func aNodeWithStoredKeysDoesNotWaitForTheKeyControlEntity() async throws {
    let directory = try TemporaryDirectory("keys")
    let file = try Self.file(directory)
    file.add(Self.ring())
    let authority = try TestAuthority()
    let group = EventLoopGroup(count: 1)
    let channel = Channel(
      address: Address(host: "127.0.0.1", port: 1),
      tls: try TLSContext.client(try authority.credentials(.master, "mcs-1")),
      expecting: PeerExpectation(cluster: "c", role: .keyControl), group: group,
      logger: Self.logger)
    defer { channel.close() }
    let source = try await KeySource.open(
      channel, identity: try #require(Identity(cluster: "c", role: .master, node: "mcs-1")),
      storedIn: file, logger: Self.logger)
    #expect(source.ring.current(.threshold)?.version == 2)
  }

  @Test func theKeyOfAWithdrawnGrantLeavesTheFileForGood() throws {
    let directory = try TemporaryDirectory("keys")
    let file = try Self.file(directory)
    let rotated = Self.ring(versions: 3).inventory
    file.add(Self.ring())
    let withdrawn = KeyRing(keys: [:], FetchKeysReply(codeSpaces: ["a"], inventory: rotated))
    for delivery in [withdrawn, Self.ring()] {
      file.add(delivery)
      #expect(try Self.file(directory).load()?.versions(.threshold) == [])
    }
  }

  @Test func aFileThatCannotBeReplacedKeepsNoRetiredKey() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory).add(Self.ring())
    try directory.write("seal.key", [1])
    try Self.file(directory).add(Self.ring(retired: 1))
    #expect(!Runtime.disk.exists(directory.path("keys.sealed")))
  }

  @Test func aRetiredKeyLeavesTheFileAndASlowDeliveryDoesNotBringItBack() throws {
    let directory = try TemporaryDirectory("keys")
    let file = try Self.file(directory)
    file.add(Self.ring())
    for delivery in [Self.ring(retired: 1), Self.ring()] {
      file.add(delivery)
      #expect(try Self.file(directory).load()?.versions(.threshold) == [2])
    }
  }

  @Test func aNodeWithoutASealKeyStoresNothing() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory, key: nil).add(Self.ring())
    #expect(try Runtime.disk.listDirectory(directory.path) == [])
  }

  @Test func keysUnderAPlainSealKeyServeUntilADeliveryHasThemAll() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory).add(Self.ring())
    let file = try Self.file(directory, key: nil)
    #expect(file.load()?.versions(.threshold) == [1, 2])
    file.add(Self.ring(versions: 1))
    #expect(try Self.file(directory, key: nil).load()?.versions(.threshold) == [1, 2])
    file.add(Self.ring())
    #expect(try Runtime.disk.listDirectory(directory.path) == [])
  }

  @Test func keysMoveFromAPlainSealKeyToTheGivenOne() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory).add(Self.ring())
    try Runtime.disk.write([UInt8](repeating: 7, count: 32), to: directory.path("secret"))
    let file = try Self.file(directory, key: "secret")
    #expect(file.load() != nil)
    file.add(Self.ring())
    #expect(!Runtime.disk.exists(directory.path("seal.key")))
    #expect(try Self.file(directory, key: "secret").load()?.versions(.threshold) == [1, 2])
  }

  @Test func aSettingThatNamesThePlainSealKeyByAnotherPathKeepsIt() throws {
    let directory = try TemporaryDirectory("keys")
    try Self.file(directory).add(Self.ring())
    try Self.file(directory, key: "./seal.key").add(Self.ring(versions: 3))
    #expect(try Self.file(directory).load()?.versions(.threshold) == [1, 2, 3])
  }
}
