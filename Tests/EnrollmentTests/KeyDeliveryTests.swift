import Base
import Messages
import RPC
import TestSupport
import Testing

@testable import Enrollment

@Suite struct KeyDeliveryTests {
  private let user: Identity
  private let key = SecretBytes([UInt8](100..<132))

  init() throws { user = try #require(Identity(cluster: "test", role: .imageUser, node: "mu-1")) }

  private func seal(_ recipient: KeyDelivery.Recipient) throws -> SealedKey {
    try KeyDelivery.seal(
      kind: .image, version: 3, key: key, to: recipient.publicKey, identity: user)
  }

  @Test func theRecipientOpensASealedKey() throws {
    let recipient = try KeyDelivery.Recipient()
    let sealed = try seal(recipient)
    #expect(sealed.encapsulatedKey.count == 1120)
    #expect(sealed.sealed.count == 48)
    #expect(try recipient.open(sealed, identity: user) == key)
  }

  @Test func noOtherKeyPairOrIdentityOpensIt() throws {
    let recipient = try KeyDelivery.Recipient()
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

  @Test func aChangedKindVersionOrByteIsRefused() throws {
    let recipient = try KeyDelivery.Recipient()
    let sealed = try seal(recipient)
    var changes: [(inout SealedKey) -> Void] = [{ $0.version = 4 }, { $0.kind = .index }]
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
    changed.sealed.removeLast()
    #expect(throws: EnrollmentError.keyDelivery("kind 1, version 3 has the wrong size")) {
      try recipient.open(changed, identity: user)
    }
  }

  @Test func aHostileRecipientKeyIsAnError() throws {
    for bytes in [[], [UInt8](repeating: 255, count: 1216), [UInt8](repeating: 1, count: 1215)] {
      #expect(throws: EnrollmentError.self, "\(bytes.count)") {
        try KeyDelivery.seal(kind: .image, version: 1, key: key, to: bytes, identity: user)
      }
    }
  }

  private static func inventory(_ keys: [KnownKey]) -> SignedInventory {
    SignedInventory(inventory: KeyInventory(keys: keys).encoded())
  }

  @Test func invalidDeliveriesAreRefused() throws {
    let recipient = try KeyDelivery.Recipient()
    func sealed(_ kind: KeyKind, _ version: UInt32, _ fill: UInt8) throws -> SealedKey {
      try KeyDelivery.seal(
        kind: kind, version: version, key: SecretBytes([UInt8](repeating: fill, count: 32)),
        to: recipient.publicKey, identity: user)
    }
    let known = KnownKey(kind: .threshold, version: 7)
    let keys = try [
      sealed(.image, 1, 1), sealed(.index, 1, 2), sealed(.image, 2, 3), sealed(.identity, 1, 4),
    ]
    let reply = FetchKeysReply(
      keys: keys, codeSpaces: ["radiology-1", "eyes-2"], inventory: Self.inventory([known]))
    let ring = try KeyDelivery.open(reply, recipient, user)
    #expect(ring.versions(.image) == [1, 2])
    #expect(ring.current(.image)?.version == 2)
    #expect(ring.current(.image)?.key == SecretBytes([UInt8](repeating: 3, count: 32)))
    #expect(ring.key(.image, version: 1) == SecretBytes([UInt8](repeating: 1, count: 32)))
    #expect(ring.key(.image, version: 3) == nil)
    #expect(ring.current(.threshold) == nil)
    #expect(ring.codeSpaces == ["radiology-1", "eyes-2"])
    #expect(ring.knows(.threshold, version: 7) && ring.knows(.image, version: 2))
    #expect(!ring.knows(.threshold, version: 1) && !ring.knows(.image, version: 3))

    let threshold = try sealed(.threshold, 1, 4)
    let deliveryErrors: [(String, (inout FetchKeysReply) -> Void)] = [
      ("kind 2 is not for role mu", { $0.keys.append(threshold) }),
      ("kind 1, version 1 is repeated or 0", { $0.keys.append($0.keys[0]) }),
      ("a key of kind 3 is missing", { $0.keys = [$0.keys[0]] }),
    ]
    for (problem, change) in deliveryErrors {
      var wrong = reply
      change(&wrong)
      #expect(throws: EnrollmentError.keyDelivery(problem)) {
        try KeyDelivery.open(wrong, recipient, user)
      }
    }
    var wrong = reply
    for codeSpaces in [[], ["No Name"], (0...16).map { "space-\($0)" }] {
      wrong.codeSpaces = codeSpaces
      #expect(throws: EnrollmentError.self, "\(codeSpaces)") {
        try KeyDelivery.open(wrong, recipient, user)
      }
    }
    wrong = reply
    wrong.inventory = Self.inventory(Array(repeating: known, count: 1025))
    #expect(throws: EnrollmentError.malformedReply("its inventory has 1025 keys, too many")) {
      try KeyDelivery.open(wrong, recipient, user)
    }
  }

  @Test func eachRoleGetsOnlyItsOwnKeys() {
    #expect(Role.imageOwner.profile.keys == [.image, .index, .identity])
    #expect(Role.imageUser.profile.keys == [.image, .index, .identity])
    #expect(Role.master.profile.keys == [.threshold])
    for role in [Role.slave, .witness, .keyControl, .operator] {
      #expect(role.profile.keys.isEmpty)
    }
  }

  /// Every later version must open these bytes (docs/formats/key-delivery.md).
  @Test func goldenBytesOpen() throws {
    let recipient = try KeyDelivery.Recipient(seed: [UInt8](0..<32))
    #expect(sha256(recipient.publicKey).hex == Golden.publicKeyDigest)
    let sealed = SealedKey(
      kind: .image, version: 3, encapsulatedKey: try #require([UInt8](hex: Golden.encapsulatedKey)),
      sealed: try #require([UInt8](hex: Golden.sealed)))
    #expect(try recipient.open(sealed, identity: user) == key)
  }
}
