import Base
import Enrollment
import Foundation
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct KeyServiceTests {
  private let options = CallOptions(timeout: .seconds(280))

  /// Rotates a key after a master has confirmed the key store.
  private func rotate(_ fixture: Fixture, _ kind: KeyKind) async throws -> UInt32 {
    let master = try fixture.channel(.master, "mcs-1")
    defer { master.close() }
    _ = try await KeyDelivery.fetch(
      channel: master, identity: Fixture.identity(.master, "mcs-1"),
      known: try await fixture.fetch(.master, "mcs-1"), timeout: .seconds(280))
    let channel = try fixture.channel(of: "alice")
    defer { channel.close() }
    return try await channel.call(KeyControlMethods.rotateKeys, KeysRequest(kind: kind)).keys[0]
      .version
  }

  @Test func eachRoleGetsExactlyItsKeys() async throws {
    let fixture = try await Fixture()
    let secrets = try fixture.contents().secrets
    let expected: [(Role, String, [KeyKind])] = [
      (.imageOwner, "mo-1", [.image, .index, .identity]),
      (.imageUser, "mu-1", [.image, .index]),
      (.master, "mcs-1", [.threshold]),
    ]
    for (role, node, kinds) in expected {
      let ring = try await fixture.fetch(role, node)
      for (id, secret) in secrets {
        let expected = kinds.contains(id.name.kind) ? secret : nil
        #expect(ring.key(id.name, version: id.version) == expected, "\(role) \(id)")
      }
      #expect(try fixture.audited("FetchKeys OK sfmedir://hospital/main/\(role)/\(node)") == 1)
    }
    await fixture.stop()
  }

  @Test func otherRolesGetNoKeys() async throws {
    let fixture = try await Fixture()
    for (role, node) in [(Role.slave, "scs-1"), (.operator, "alice"), (.keyControl, "kce-2")] {
      let error = await failure { try await fixture.fetch(role, node) }
      #expect(error?.code == .permissionDenied, "\(role)")
    }
    let anonymous = try fixture.anonymous()
    let request = FetchKeysRequest(recipientKey: KeyDelivery.Recipient().publicKey)
    let error = await failure {
      try await anonymous.unary(KeyControlMethods.fetchKeys, request, options)
    }
    #expect(error?.code == .unauthenticated)
    await fixture.stop()
  }

  @Test func onlyTheReceiverCanOpenDeliveredKeys() async throws {
    let fixture = try await Fixture()
    let channel = try fixture.channel(.imageUser, "mu-1")
    let recipient = KeyDelivery.Recipient()
    var request = FetchKeysRequest(recipientKey: recipient.publicKey)
    let reply = try await channel.unary(KeyControlMethods.fetchKeys, request, options)
    let sealed = try #require(reply.keys)
    let secrets = try fixture.contents().secrets
    let user = try Fixture.identity(.imageUser, "mu-1")
    #expect(
      try recipient.open(sealed, identity: user)
        == secrets.filter { [.images, .index].contains($0.key.name) })
    let other = try Fixture.identity(.imageUser, "mu-2")
    #expect(throws: EnrollmentError.self) { try recipient.open(sealed, identity: other) }
    #expect(throws: EnrollmentError.self) {
      try KeyDelivery.Recipient().open(sealed, identity: user)
    }
    for bad in [[], [UInt8](repeating: 0xFF, count: 1216)] {
      request.recipientKey = bad
      let error = await failure { [request] in
        try await channel.unary(KeyControlMethods.fetchKeys, request, options)
      }
      #expect(error?.code == .invalidArgument)
    }
    await fixture.stop()
  }

  @Test func aRotationAddsAVersionAndKeepsTheOldOnes() async throws {
    let fixture = try await Fixture()
    let before = try await fixture.fetch(.imageOwner, "mo-1")
    #expect(try await rotate(fixture, .image) == 2)
    #expect(try await rotate(fixture, .image) == 3)
    #expect(
      try fixture.audited("RotateKeys OK", "officer/alice", "image/3") == 1)
    let after = try await fixture.fetch(.imageOwner, "mo-1")
    #expect(after.versions(.images) == [1, 2, 3])
    #expect(after.versions(.index) == [1])
    #expect(after.current(.images)?.version == 3)
    #expect(after.key(.images, version: 1) == before.key(.images, version: 1))
    #expect(after.key(.images, version: 2) != after.key(.images, version: 1))
    // The change is durable, and the previous file is kept.
    let path = fixture.configuration.storePath
    let sealKey = try SealKey(fixture.configuration.sealKey)
    #expect(try KeyStore(path: path, sealKey: sealKey).contents.currentKey(.images)?.version == 3)
    #expect(
      try KeyStore(path: path + ".previous", sealKey: sealKey).contents.currentKey(.images)?.version
        == 2)
    await fixture.stop()
  }

  @Test func anOfficerListsAndRotatesKeys() async throws {
    let fixture = try await Fixture()
    _ = try await rotate(fixture, .threshold)
    let channel = try fixture.channel(of: "alice")
    let list = try await channel.unary(KeyControlMethods.listKeys, Empty(), options)
    #expect(
      list.keys.compactMap { $0.key?.id.description } == [
        "image/1 of main:default", "threshold/1", "threshold/2", "index/1", "identity/1 of main",
        "authority/1",
      ])
    #expect(list.keys.map(\.current) == [true, false, true, true, true, true])
    for kind in [0, 6, UInt32(Int32.max)] {
      let error = await failure { try await rotate(fixture, KeyKind(rawValue: kind)) }
      #expect(error?.code == (kind == 0 ? .invalidArgument : .notFound), "\(kind)")
    }
    await fixture.stop()
  }

  /// The names of stored images are derived from it.
  @Test func theIdentityKeyIsNeverRotated() async throws {
    let fixture = try await Fixture()
    let before = try await fixture.fetch(.imageOwner, "mo-1")
    let error = await failure { try await rotate(fixture, .identity) }
    #expect(error?.code == .failedPrecondition)
    #expect(error?.reason == .neverRotated)
    #expect(error?.message.contains("never rotated") == true)
    let after = try await fixture.fetch(.imageOwner, "mo-1")
    let name = KeyName.identity(of: "main")
    #expect(after.versions(name) == [1])
    #expect(after.current(name)?.key == before.current(name)?.key)
    await fixture.stop()
  }

  @Test func eachDeliveryListsTheCodeSpacesAndAllKeys() async throws {
    let fixture = try await Fixture()
    _ = try await rotate(fixture, .index)
    for (role, node) in [(Role.imageOwner, "mo-1"), (.imageUser, "mu-1"), (.master, "mcs-1")] {
      let ring = try await fixture.fetch(role, node)
      #expect(ring.codeSpaces == ["radiology-1"])
      for name in [KeyName.images, .threshold, .index, .identity(of: "main")] {
        #expect(ring.meets(.version(name, 1)), "\(role) \(name)")
        #expect(ring.meets(.version(name, 2)) == (name == .index), "\(role) \(name)")
      }
    }
    await fixture.stop()
  }

  @Test func theNumberOfVersionsIsBounded() async throws {
    let last = UInt32(KeyStoreContents.maximumLiveVersions)
    let rules = try Rules(["mo-1": .imageOwner, "alice": .officer])
    for name in [KeyName.images, .index] {
      for _ in 2..<last { try rules.contents.addKey(name, at: Timestamp(milliseconds: 1)) }
    }
    let fixture = try await Fixture(rules)
    for kind in [KeyKind.image, .index] { #expect(try await rotate(fixture, kind) == last) }
    let ring = try await fixture.fetch(.imageUser, "mu-1")
    #expect(ring.versions(.images).count == KeyStoreContents.maximumLiveVersions)
    #expect(ring.versions(.index).count == KeyStoreContents.maximumLiveVersions)
    let error = await failure { try await rotate(fixture, .image) }
    #expect(error?.code == .failedPrecondition)
    #expect(error?.reason == .tooManyVersions)
    await fixture.stop()
  }

  @Test func anOfficerMakesTokensOverTheNetwork() async throws {
    let fixture = try await Fixture()
    let channel = try fixture.channel(of: "alice")
    let request = CreateTokenRequest(roles: "reader", name: "anna", lifetimeSeconds: 600)
    let reply = try await channel.unary(TrustMethods.createToken, request, options)
    #expect(reply.expiresAtMilliseconds == fixture.clock.wallMilliseconds() + 600_000)
    let node = try Fixture.identity(.reader, "anna")
    _ = try await fixture.anonymous().join(Requests.join(SecretBytes(reply.token), node))
    let changes: [@Sendable (inout CreateTokenRequest) -> Void] = [
      { $0.roles = "mcs,witness" }, { $0.roles = "king" }, { $0.roles = "reader,mcs" },
      { $0.name = "MU 7" }, { $0.name = "" },
      { $0.lifetimeSeconds = 59 }, { $0.lifetimeSeconds = 31 * 86_400 },
      { $0.lifetimeSeconds = .max },
    ]
    for (index, change) in changes.enumerated() {
      var wrong = request
      change(&wrong)
      let error = await failure { [wrong] in
        try await channel.unary(TrustMethods.createToken, wrong, options)
      }
      let code = error?.code
      #expect(code == .invalidArgument || code == .failedPrecondition, "change \(index)")
    }
    await fixture.stop()
  }

  @Test func methodsAreRefusedToOtherRoles() async throws {
    let fixture = try await Fixture()
    for role in [Role.slave, .master, .imageOwner, .imageUser, .keyControl] {
      let channel = try fixture.channel(role, "node-1")
      let rotate = KeysRequest(kind: .image)
      let errors = [
        await failure {
          try await channel.unary(KeyControlMethods.rotateKeys, rotate, options)
        },
        await failure { try await channel.unary(KeyControlMethods.listKeys, Empty(), options) },
        await failure {
          try await channel.unary(TrustMethods.createToken, CreateTokenRequest(), options)
        },
      ]
      #expect(errors.map { $0?.code } == Array(repeating: .permissionDenied, count: 3), "\(role)")
    }
    #expect(try fixture.configuration.openStore().contents.currentKey(.images)?.version == 1)
    await fixture.stop()
  }

  @Test func aRenewalIsForTheRegisteredKeyAndIdentityOnly() async throws {
    let fixture = try await Fixture(Rules(daysAgo: 5, ["scs-1": .slave]))
    let channel = try fixture.channel(of: "scs-1")
    let own = try Fixture.identity(.slave, "scs-1")
    var request = RenewRequest(certificateRequest: Requests.certificate(own))
    #expect(await channel.refusal(KeyControlMethods.renew, request)?.reason == .notRegistered)
    request.certificateRequest = try CertificateRequest.der(
      for: Fixture.identity(.officer, "boss"), key: fixture.key(of: "scs-1"))
    let reply = try await channel.call(KeyControlMethods.renew, request)
    #expect(Certificate(der: reply.certificate)?.identity == own)
    await fixture.stop()
  }

  @Test func anExpiredCertificateIsRefusedByTLS() async throws {
    let fixture = try await Fixture()
    let authority = try fixture.authority()
    let key = SigningKey()
    let identity = try Fixture.identity(.imageUser, "mu-1")
    let now = SystemClock().wallTime()
    let leaf = try authority.issue(
      identity, key.publicKey, lifetime: .hours(1), at: now - .seconds(7200))
    let credentials = Credentials(
      certificatePEM: leaf.pem, privateKeyPEM: key.pem, authorityPEM: authority.certificate.pem)
    let channel = fixture.channel(try TLSContext.client(credentials))
    let request = FetchKeysRequest(recipientKey: KeyDelivery.Recipient().publicKey)
    let error = await failure {
      try await channel.unary(KeyControlMethods.fetchKeys, request, options)
    }
    let reason = String(describing: error)
    // The client may see the closed connection before TLS's alert.
    #expect(reason.contains("certificate expired") || reason.contains("closed"), "\(reason)")
    #expect(try fixture.audited("FetchKeys") == 0)
    await fixture.stop()
  }

  @Test func anotherAuthoritysCertificateIsRefusedByTLS() async throws {
    let fixture = try await Fixture()
    // The client trusts the server but has a certificate of another authority.
    var credentials = try TestAuthority(cluster: Fixture.cluster).credentials(.imageUser, "mu-1")
    credentials.authorityPEM = try fixture.authority().certificate.pem
    let channel = fixture.channel(try TLSContext.client(credentials))
    let error = await failure {
      try await KeyDelivery.fetch(
        channel: channel, identity: Fixture.identity(.imageUser, "mu-1"), timeout: .seconds(8))
    }
    // TLS 1.3 refuses a client after the client's handshake. The client may see the closed
    // connection before the alert.
    #expect(error?.code == .deadlineExceeded)
    let reason = String(describing: error)
    #expect(reason.contains("TLS failed") || reason.contains("closed"), "\(reason)")
    #expect(try fixture.audited("FetchKeys") == 0)
    await fixture.stop()
  }

  @Test func anotherClustersCertificateIsRefused() async throws {
    // Use one authority for two clusters, so that only the cluster's name differs.
    let fixture = try await Fixture()
    func fetch(_ cluster: String, _ timeout: Duration) async throws -> KeyRing {
      let identity = try #require(Identity(cluster: cluster, role: .imageUser, node: "mu-1"))
      let channel = fixture.channel(try .client(fixture.credentials(identity)))
      defer { channel.close() }
      return try await KeyDelivery.fetch(
        channel: channel, identity: identity, timeout: timeout)
    }
    #expect(await failure { try await fetch("clinic", .seconds(1)) } != nil)
    // The server logs the refusal later.
    await eventually("the refusal in the server's log") {
      _ = await failure { try await fetch("clinic", .seconds(1)) }
      return fixture.log.contains("a certificate of cluster 'clinic'")
    }
    #expect(try fixture.audited("FetchKeys") == 0)
    // With the right cluster the same call succeeds.
    let other = try await fetch(Fixture.cluster, .seconds(280))
    #expect(other.versions(.images) == [1])
    await fixture.stop()
  }

  @Test func secretsAreNotLogged() async throws {
    let fixture = try await Fixture()
    let token = try fixture.token(.imageUser, "mu-1")
    let node = try Fixture.identity(.imageUser, "mu-1")
    _ = try await fixture.anonymous().join(Requests.join(token, node))
    _ = try await fixture.fetch(.imageUser, "mu-1")
    let secrets = try fixture.contents().secrets
    let text = fixture.log.text.lowercased()
    for secret in Array(secrets.values) + [token] {
      let bytes = secret.withBytes { $0 }
      #expect(!text.contains(bytes.hex))
      #expect(!text.contains(Data(bytes).base64EncodedString().lowercased()))
      #expect(try fixture.audited(bytes.hex) == 0)
    }
    await fixture.stop()
  }
}
