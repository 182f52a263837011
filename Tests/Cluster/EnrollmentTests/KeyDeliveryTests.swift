import Base
import Messages
import RPC
import Secrets
import TestScheduling
import TestSupport
import Testing

@testable import Enrollment
@testable import Keys

@Suite(.calls) struct KeyDeliveryTests {
  private let user: Identity
  private static let images = KeyName.image(CollectionName(site: "mo-1"))
  private let keys = [KeyID(Self.images, 3): SecretBytes([UInt8](100..<132))]

  init() throws { user = try #require(Identity(cluster: "test", role: .imageUser, node: "mu-1")) }

  private func seal(_ recipient: KeyDelivery.Recipient) throws -> SealedKeys {
    try KeyDelivery.seal(
      keys, to: recipient.publicKey, identity: user)
  }

  @Test func theRecipientOpensASealedKey() throws {
    let recipient = KeyDelivery.Recipient()
    let sealed = try seal(recipient)
    #expect(sealed.encapsulatedKey.count == 1120)
    #expect(sealed.sealed.count == 70)
    #expect(try recipient.open(sealed, identity: user) == keys)
  }

  @Test func noOtherKeyPairOrIdentityOpensIt() throws {
    let recipient = KeyDelivery.Recipient()
    let sealed = try seal(recipient)
    #expect(throws: EnrollmentError.self) {
      try KeyDelivery.Recipient().open(sealed, identity: user)
    }
    let others = [
      ("test", Role.imageUser, "mu-2"), ("test", .imageOwner, "mu-1"), ("tess", .imageUser, "mu-1"),
    ]
    for (cluster, role, node) in others {
      let other = try #require(Identity(cluster: cluster, role: role, node: node))
      #expect(throws: EnrollmentError.self, "\(other)") {
        try recipient.open(sealed, identity: other)
      }
    }
  }

  @Test func aChangedByteIsRefused() throws {
    let recipient = KeyDelivery.Recipient()
    let sealed = try seal(recipient)
    var changes: [(inout SealedKeys) -> Void] = [{ $0.sealed.removeLast() }]
    changes += sealed.sealed.indices.map { index in { $0.sealed[index] ^= 1 } }
    changes += stride(from: 0, to: sealed.encapsulatedKey.count, by: 97).map { index in
      { $0.encapsulatedKey[index] ^= 1 }
    }
    for (number, change) in changes.enumerated() {
      var changed = sealed
      change(&changed)
      #expect(throws: EnrollmentError.self, "change \(number)") {
        try recipient.open(changed, identity: user)
      }
    }
    var changed = sealed
    changed.encapsulatedKey.removeLast()
    #expect(throws: EnrollmentError.keyDelivery("the sealed keys have the wrong size")) {
      try recipient.open(changed, identity: user)
    }
  }

  @Test func aHostileRecipientKeyIsAnError() throws {
    for bytes in [[], [UInt8](repeating: 255, count: 1216), [UInt8](repeating: 1, count: 1215)] {
      #expect(throws: EnrollmentError.self, "\(bytes.count)") {
        try KeyDelivery.seal(keys, to: bytes, identity: user)
      }
    }
  }

  private static func inventory(_ keys: [KnownKey]) -> SignedInventory {
    SignedInventory(inventory: KeyInventory(keys: keys).encoded())
  }

  @Test func invalidDeliveriesAreRefused() throws {
    let recipient = KeyDelivery.Recipient()
    func open(_ more: [KeyName] = [.index], _ change: (inout FetchKeysReply) -> Void = { _ in })
      throws -> KeyRing
    {
      var all = keys
      for name in more { all[KeyID(name, 1)] = SecretBytes([UInt8](0..<32)) }
      var reply = FetchKeysReply(
        keys: try KeyDelivery.seal(all, to: recipient.publicKey, identity: user),
        codeSpaces: ["radiology-1", "eyes-2"],
        inventory: Self.inventory([KnownKey(kind: .threshold, version: 7)]))
      change(&reply)
      return try KeyDelivery.open(reply, recipient, user)
    }
    let ring = try open([.index, Self.images])
    #expect(ring.versions(Self.images) == [1, 3])
    #expect(ring.current(Self.images)?.key == keys.first?.value)
    #expect(ring.key(Self.images, version: 2) == nil && ring.current(.threshold) == nil)
    #expect(ring.codeSpaces == ["radiology-1", "eyes-2"])
    #expect(ring.meets(.version(.threshold, 7)) && !ring.meets(.version(.threshold, 1)))
    for name in [KeyName.threshold, .identity(of: "mo-1")] {
      #expect(throws: EnrollmentError.keyDelivery("\(KeyID(name, 1)) is not for role mu")) {
        try open([.index, name])
      }
    }
    #expect(throws: EnrollmentError.keyDelivery("the index key is missing")) { try open([]) }
    for codeSpaces in [[], ["No Name"], (0...16).map { "space-\($0)" }] {
      #expect(throws: EnrollmentError.self) { try open { $0.codeSpaces = codeSpaces } }
    }
    #expect(throws: EnrollmentError.self) { try open { $0.inventory = nil } }
  }

  @Test func truncatedBundlesAndRepeatedKeysAreRefused() {
    let bytes = KeyBundle.encode(keys)
    for count in 0..<bytes.count { #expect(KeyBundle.decode(Array(bytes[..<count])) == nil) }
    let entry = Array(bytes[4...])
    let repeated: [UInt8] = [0, 0, 0, 2] + entry + entry
    #expect(KeyBundle.decode(repeated) == nil)
    var versionZero = bytes
    versionZero[8] = 0
    #expect(KeyBundle.decode(versionZero) == nil)
  }

  @Test func eachRoleGetsOnlyItsOwnKeys() {
    #expect(Role.imageOwner.profile.keys == [.image, .index, .identity])
    #expect(Role.imageUser.profile.keys == [.image, .index])
    #expect(Role.master.profile.keys == [.threshold])
    for role in Role.people.union([.slave, .witness, .keyControl]) {
      #expect(role.profile.keys.isEmpty)
    }
  }

  /// Every later version must open these bytes (docs/formats/key-delivery.md).
  @Test func goldenBytesOpen() throws {
    let recipient = try KeyDelivery.Recipient(#require(SealingKey(seed: [UInt8](0..<32))))
    #expect(sha256(recipient.publicKey).hex == Golden.publicKeyDigest)
    let sealed = SealedKeys(
      encapsulatedKey: try #require([UInt8](hex: Golden.encapsulatedKey)),
      sealed: try #require([UInt8](hex: Golden.sealed)))
    #expect(try recipient.open(sealed, identity: user) == keys)
  }
}
