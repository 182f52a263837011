import Base
import Enrollment
import Foundation
import Messages
import RPC
import TestSupport
import Testing

@testable import KeyControl

@Suite struct KeyServiceTests {
  private let options = CallOptions(timeout: .seconds(20))

  /// Rotates a key after a master has confirmed the key store.
  private func rotate(_ fixture: Fixture, _ kind: KeyKind) async throws -> UInt32 {
    let master = try fixture.channel(.master, "mcs-1")
    defer { master.close() }
    _ = try await KeyDelivery.fetch(
      channel: master, identity: Fixture.identity(.master, "mcs-1"),
      known: try await fixture.fetch(.master, "mcs-1"), timeout: .seconds(20))
    let channel = try fixture.channel(.operator, "alice")
    defer { channel.close() }
    let request = RotateKeyRequest(kind: kind)
    return try await channel.unary(KeyControlMethods.rotateKey, request, options).version
  }

  @Test func eachRoleGetsExactlyItsKeys() async throws {
    let fixture = try await Fixture()
    let store = try fixture.configuration.openStore()
    let expected: [(Role, String, [KeyKind])] = [
      (.imageOwner, "mo-1", [.image, .index, .identity]),
      (.imageUser, "mu-1", [.image, .index, .identity]),
      (.master, "mcs-1", [.threshold]),
    ]
    for (role, node, kinds) in expected {
      let ring = try await fixture.fetch(role, node)
      for kind in KeyKind.all {
        #expect(ring.versions(kind) == (kinds.contains(kind) ? [1] : []), "\(role) \(kind)")
        if kinds.contains(kind) {
          #expect(ring.current(kind)?.key == store.keys(kind).first?.key, "\(role) \(kind)")
        }
      }
      #expect(
        fixture.log.contains(
          "audit: delivered keys identity=sfmedir://hospital/main/\(role)/\(node)"))
    }
    await fixture.stop()
  }

  @Test func otherRolesGetNoKeys() async throws {
    let fixture = try await Fixture()
    for (role, node) in [(Role.slave, "scs-1"), (.operator, "alice"), (.keyControl, "kce-2")] {
      let error = await failure { try await fixture.fetch(role, node) }
      #expect(error?.code == .permissionDenied, "\(role)")
    }
    let stranger = try fixture.stranger()
    let request = FetchKeysRequest(recipientKey: try KeyDelivery.Recipient().publicKey)
    let error = await failure {
      try await stranger.unary(KeyControlMethods.fetchKeys, request, options)
    }
    #expect(error?.code == .unauthenticated)
    await fixture.stop()
  }

  @Test func onlyTheReceiverCanOpenDeliveredKeys() async throws {
    let fixture = try await Fixture()
    let channel = try fixture.channel(.imageUser, "mu-1")
    let recipient = try KeyDelivery.Recipient()
    var request = FetchKeysRequest(recipientKey: recipient.publicKey)
    let reply = try await channel.unary(KeyControlMethods.fetchKeys, request, options)
    let sealed = try #require(reply.keys.first)
    let store = try fixture.configuration.openStore()
    let user = try Fixture.identity(.imageUser, "mu-1")
    #expect(try recipient.open(sealed, identity: user) == store.keys(.image).first?.key)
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
      fixture.log.contains(
        "audit: rotated a key identity=sfmedir://hospital/main/operator/alice key=image/3"))
    let after = try await fixture.fetch(.imageOwner, "mo-1")
    #expect(after.versions(.image) == [1, 2, 3])
    #expect(after.versions(.index) == [1])
    #expect(after.current(.image)?.version == 3)
    #expect(after.key(.image, version: 1) == before.key(.image, version: 1))
    #expect(after.key(.image, version: 2) != after.key(.image, version: 1))
    // The change is durable, and the previous file is kept.
    let path = fixture.configuration.storePath
    let sealKey = try KeyStore.readSealKey(fixture.configuration.sealKeyFile)
    #expect(try KeyStore.open(path, sealKey: sealKey).keys(.image).count == 3)
    #expect(try KeyStore.open(path + ".previous", sealKey: sealKey).keys(.image).count == 2)
    await fixture.stop()
  }

  @Test func anOperatorListsAndRotatesKeys() async throws {
    let fixture = try await Fixture()
    _ = try await rotate(fixture, .threshold)
    let channel = try fixture.channel(.operator, "alice")
    let list = try await channel.unary(KeyControlMethods.listKeys, Empty(), options)
    #expect(
      list.keys.map { [$0.kind.rawValue, $0.version] } == [
        [1, 1], [2, 1], [2, 2], [3, 1], [4, 1],
      ])
    #expect(list.keys.map(\.current) == [true, false, true, true, true])
    for kind in [0, 5, UInt32(Int32.max)] {
      let error = await failure { try await rotate(fixture, KeyKind(rawValue: kind)) }
      #expect(error?.code == .invalidArgument, "\(kind)")
    }
    await fixture.stop()
  }

  /// The copy reveals nothing without the seal key.
  @Test func anOperatorCopiesTheSealedKeyStore() async throws {
    let fixture = try await Fixture()
    let copy = try await fixture.channel(.operator, "alice").unary(
      KeyControlMethods.copyKeyStore, Empty(), options)
    let path = fixture.configuration.storePath + ".copy"
    try PrivateFile.write(copy.sealed, to: path)
    let sealKey = try KeyStore.readSealKey(fixture.configuration.sealKeyFile)
    #expect(try KeyStore.open(path, sealKey: sealKey).keys(.image).count == 1)
    let owner = try fixture.channel(.imageOwner, "mo-1")
    let error = await failure {
      try await owner.unary(KeyControlMethods.copyKeyStore, Empty(), options)
    }
    #expect(error?.code == .permissionDenied)
    await fixture.stop()
  }

  /// The names of stored images are derived from it.
  @Test func theIdentityKeyIsNeverRotated() async throws {
    let fixture = try await Fixture()
    let before = try await fixture.fetch(.imageOwner, "mo-1")
    let error = await failure { try await rotate(fixture, .identity) }
    #expect(error?.code == .failedPrecondition)
    #expect(error?.reason == "NeverRotated")
    #expect(error?.message.contains("never rotated") == true)
    let user = try await fixture.fetch(.imageUser, "mu-1")
    #expect(user.versions(.identity) == [1])
    #expect(user.current(.identity)?.key == before.current(.identity)?.key)
    await fixture.stop()
  }

  @Test func eachDeliveryListsTheCodeSpacesAndAllKeys() async throws {
    let fixture = try await Fixture()
    _ = try await rotate(fixture, .index)
    for (role, node) in [(Role.imageOwner, "mo-1"), (.imageUser, "mu-1"), (.master, "mcs-1")] {
      let ring = try await fixture.fetch(role, node)
      #expect(ring.codeSpaces == ["radiology-1"])
      for kind in KeyKind.all {
        #expect(ring.knows(kind, version: 1), "\(role) \(kind)")
        #expect(ring.knows(kind, version: 2) == (kind == .index), "\(role) \(kind)")
      }
    }
    await fixture.stop()
  }

  @Test func theNumberOfVersionsIsBounded() async throws {
    let last = UInt32(KeyDelivery.maximumVersions)
    let fixture = try await Fixture { store in
      let keys = [KeyKind.image, .index].flatMap { kind in
        (2..<last).map { version in
          StoredKey(
            kind: kind, version: version, createdAtMilliseconds: 1,
            key: SecretBytes([UInt8](repeating: UInt8(version), count: KeyRing.keyBytes)))
        }
      }
      try store.restore(keys)
    }
    for kind in [KeyKind.image, .index] { #expect(try await rotate(fixture, kind) == last) }
    let ring = try await fixture.fetch(.imageUser, "mu-1")
    #expect(ring.versions(.image).count == KeyDelivery.maximumVersions)
    #expect(ring.versions(.index).count == KeyDelivery.maximumVersions)
    let error = await failure { try await rotate(fixture, .image) }
    #expect(error?.code == .failedPrecondition)
    #expect(error?.reason == "TooManyVersions")
    await fixture.stop()
  }

  @Test func anOperatorMakesTokensOverTheNetwork() async throws {
    let fixture = try await Fixture()
    let channel = try fixture.channel(.operator, "alice")
    let request = CreateTokenRequest(role: "mu", node: "mu-7", lifetimeSeconds: 600)
    let reply = try await channel.unary(KeyControlMethods.createToken, request, options)
    #expect(reply.expiresAtMilliseconds == fixture.clock.wallMilliseconds() + 600_000)
    let node = try Fixture.identity(.imageUser, "mu-7")
    _ = try await fixture.stranger().join(Requests.join(SecretBytes(reply.token), node))
    let changes: [@Sendable (inout CreateTokenRequest) -> Void] = [
      { $0.role = "kce" }, { $0.role = "king" }, { $0.node = "MU 7" }, { $0.node = "" },
      { $0.lifetimeSeconds = 59 }, { $0.lifetimeSeconds = 31 * 86_400 },
      { $0.lifetimeSeconds = .max },
    ]
    for (index, change) in changes.enumerated() {
      var wrong = request
      change(&wrong)
      let error = await failure { [wrong] in
        try await channel.unary(KeyControlMethods.createToken, wrong, options)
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
      let rotate = RotateKeyRequest(kind: .image)
      let errors = [
        await failure {
          try await channel.unary(KeyControlMethods.rotateKey, rotate, options)
        },
        await failure { try await channel.unary(KeyControlMethods.listKeys, Empty(), options) },
        await failure {
          try await channel.unary(KeyControlMethods.createToken, CreateTokenRequest(), options)
        },
      ]
      #expect(errors.map { $0?.code } == Array(repeating: .permissionDenied, count: 3), "\(role)")
    }
    #expect(try fixture.configuration.openStore().keys(.image).count == 1)
    await fixture.stop()
  }

  @Test func aNodeRenewsOnlyItsOwnCertificate() async throws {
    let fixture = try await Fixture()
    let channel = try fixture.channel(.slave, "scs-1")
    var request = RenewRequest(
      certificateRequest: Requests.certificate(try Fixture.identity(.operator, "scs-1")))
    let error = await failure { [request] in
      try await channel.unary(KeyControlMethods.renew, request, options)
    }
    #expect(error?.code == .permissionDenied)
    #expect(error?.reason == "WrongIdentity")
    request.certificateRequest = Requests.certificate(try Fixture.identity(.slave, "scs-1"))
    _ = try await channel.unary(KeyControlMethods.renew, request, options)
    await fixture.stop()
  }

  @Test func anExpiredCertificateIsRefusedByTLS() async throws {
    let fixture = try await Fixture()
    let authority = try fixture.authority()
    let key = SigningKey()
    let identity = try Fixture.identity(.imageUser, "mu-1")
    let now = SystemClock().wallMilliseconds()
    let leaf = try authority.issue(
      identity, key.publicKey, from: now - 7_200_000, to: now - 3_600_000)
    let credentials = Credentials(
      certificatePEM: leaf.pem, privateKeyPEM: key.pem, authorityPEM: authority.certificatePEM)
    let channel = fixture.channel(try TLSContext.client(credentials))
    let request = FetchKeysRequest(recipientKey: try KeyDelivery.Recipient().publicKey)
    let error = await failure {
      try await channel.unary(KeyControlMethods.fetchKeys, request, options)
    }
    let reason = String(describing: error)
    // The client may see the closed connection before TLS's alert.
    #expect(reason.contains("certificate expired") || reason.contains("closed"), "\(reason)")
    #expect(!fixture.log.contains("audit: delivered"))
    await fixture.stop()
  }

  @Test func anotherAuthoritysCertificateIsRefusedByTLS() async throws {
    let fixture = try await Fixture()
    // The client trusts the server but has a certificate of another authority.
    var credentials = try TestAuthority(cluster: Fixture.cluster).credentials(.imageUser, "mu-1")
    credentials.authorityPEM = try fixture.authority().certificatePEM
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
    #expect(!fixture.log.contains("audit: delivered"))
    await fixture.stop()
  }

  @Test(.timeLimit(.minutes(5))) func anotherClustersCertificateIsRefused() async throws {
    // Use one authority for two clusters, so that only the cluster's name differs.
    let fixture = try await Fixture()
    let authority = try TestAuthority(cluster: Fixture.cluster)
    let service = try KeyControlService(
      store: fixture.configuration.openStore(), tokens: fixture.configuration.tokens,
      certificateDays: 1, logger: fixture.log.logger)
    let server = Server(
      configuration: ServerConfiguration(
        address: Address(host: "127.0.0.1", port: 0), cluster: Fixture.cluster,
        permissions: .cluster),
      tls: try TLSContext.server(
        authority.credentials(.keyControl, "kce-1"), allowsAnonymousClients: true),
      router: service.router, group: fixture.group, logger: fixture.log.logger)
    try server.start()
    func fetch(_ cluster: String, _ timeout: Duration) async throws -> KeyRing {
      let identity = try #require(Identity(cluster: cluster, role: .imageUser, node: "mu-1"))
      let channel = Channel(
        address: Address(host: "127.0.0.1", port: server.port),
        tls: try TLSContext.client(authority.credentials(for: identity)),
        expecting: PeerExpectation(cluster: Fixture.cluster, role: .keyControl),
        group: fixture.group, logger: fixture.log.logger)
      defer { channel.close() }
      return try await KeyDelivery.fetch(
        channel: channel, identity: identity, timeout: timeout)
    }
    #expect(await failure { try await fetch("clinic", .seconds(1)) } != nil)
    // The server logs the refusal later.
    while !fixture.log.contains("a certificate of cluster 'clinic'") {
      _ = await failure { try await fetch("clinic", .seconds(1)) }
    }
    #expect(!fixture.log.contains("audit: delivered"))
    // With the right cluster the same call succeeds.
    let other = try await fetch(Fixture.cluster, .seconds(20))
    #expect(other.versions(.image) == [1])
    await server.shutdown(graceMilliseconds: 1000)
    await fixture.stop()
  }

  @Test func secretsAreNotLogged() async throws {
    let fixture = try await Fixture()
    let token = try fixture.token(.imageUser, "mu-1")
    let node = try Fixture.identity(.imageUser, "mu-1")
    _ = try await fixture.stranger().join(Requests.join(token, node))
    _ = try await fixture.fetch(.imageUser, "mu-1")
    let store = try fixture.configuration.openStore()
    let text = fixture.log.text.lowercased()
    #expect(!text.contains(token.withBytes { $0.hex }))
    for kind in KeyKind.all {
      for key in store.keys(kind) {
        #expect(!text.contains(key.key.withBytes { $0.hex }))
        #expect(!text.contains(key.key.withBytes { Data($0).base64EncodedString() }.lowercased()))
      }
    }
    await fixture.stop()
  }
}
