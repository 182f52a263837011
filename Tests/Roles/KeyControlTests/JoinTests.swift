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

@Suite(.calls, .teardown) struct JoinTests {
  private let fixture: Fixture
  private let folder: TemporaryDirectory
  /// The node that joins as a slave.
  private let node: Identity

  init() async throws {
    fixture = try await Fixture()
    folder = try TemporaryDirectory("node")
    node = try Fixture.identity(.slave, "scs-1")
  }

  private func load(
    joinFile: String? = nil, keyControl: Address? = nil, clock: any Base.Clock = SystemClock(),
    in state: TemporaryDirectory? = nil
  ) async throws(EnrollmentError) -> NodeIdentity {
    try await fixture.enrollment(in: state ?? folder, keyControl: keyControl, clock: clock)
      .loadOrJoin(joinFile: joinFile, renewalTimeout: .seconds(280))
  }

  /// Starts another key control entity, at which this folder's node has joined earlier.
  private func joined(daysAgo: UInt64) async throws -> (Fixture, Credentials) {
    let fixture = try await Fixture(Rules(daysAgo: daysAgo, ["mcs-1": .master]))
    try folder.install(fixture.member("mcs-1"))
    return (fixture, try fixture.member("mcs-1"))
  }

  @Test func aNodeJoinsOnceAndKeepsItsIdentity() async throws {
    let file = folder.path("mcs-1.join")
    // The command line makes join files while the daemon runs.
    _ = try fixture.configuration.makeJoinFile(
      CreateTokenRequest(roles: "mcs", name: "mcs-1", lifetimeSeconds: 3600), path: file)
    #expect(permissions(of: file) == 0o600)
    let joined = try await load(joinFile: file)
    #expect(joined.identity.uri == "sfmedir://hospital/main/mcs/mcs-1")
    #expect(!Runtime.disk.exists(file))
    #expect(permissions(of: folder.path("state/identity")) == 0o700)
    for name in ["certificate", "key", "authority"] {
      #expect(permissions(of: folder.path("state/identity/\(name).pem")) == 0o600)
    }
    let end = (fixture.clock.wallTime() + .days(7)).milliseconds
    #expect(joined.expiresAt.milliseconds == end / 1000 * 1000)
    #expect(try fixture.audited("Join OK", "sfmedir://hospital/main/mcs/mcs-1, serial") == 1)

    // A later start does not need the KCE.
    let loaded = try await load(joinFile: file, keyControl: Fixture.nowhere)
    #expect(loaded.credentials.certificatePEM == joined.credentials.certificatePEM)
    #expect(loaded.credentials.privateKeyPEM == joined.credentials.privateKeyPEM)
    // The certificate is accepted.
    let channel = fixture.channel(try TLSContext.client(loaded.credentials))
    let ring = try await KeyDelivery.fetch(
      channel: channel, identity: loaded.identity, timeout: .seconds(280))
    #expect(ring.versions(.threshold) == [1])
  }

  @Test func aTokenWorksOnce() async throws {
    let token = try fixture.token(.slave, "scs-1")
    let channel = try fixture.anonymous()
    let reply = try await channel.join(Requests.join(token, node))
    #expect(Certificate(der: reply.certificate)?.uri == node.uri)
    let error = await failure { try await channel.join(Requests.join(token, node)) }
    #expect(error?.code == .permissionDenied && error?.reason == .badToken)
    #expect(
      try fixture.audited("Join PERMISSION_DENIED anonymous", "or was used before") == 1)
  }

  @Test func ofManyJoinsWithOneTokenOneSucceeds() async throws {
    let token = try fixture.token(.slave, "scs-1")
    let requests = (0..<16).map { _ in Requests.join(token, node) }
    let wins = await withTaskGroup(of: Bool.self) { group in
      for request in requests {
        group.addTask {
          guard let channel = try? fixture.anonymous() else { return false }
          defer { channel.close() }
          return (try? await channel.join(request)) != nil
        }
      }
      return await group.reduce(0) { $0 + ($1 ? 1 : 0) }
    }
    #expect(wins == 1)
    #expect(try fixture.audited("Join OK") == 1)
  }

  @Test func aJoinFileThatCannotBeWrittenLeavesNoToken() throws {
    #expect(throws: KeyStoreError.self) {
      try fixture.configuration.makeJoinFile(
        CreateTokenRequest(roles: "scs", name: "scs-1", lifetimeSeconds: 3600),
        path: folder.path("none/a.join"))
    }
    #expect(try fixture.configuration.tokens.sweep() == 0)
  }

  /// Otherwise the token would be valid for too long.
  @Test func aTokenMadeWhileTheClockWasAheadIsRefused() async throws {
    let ahead = ManualClock()
    ahead.advance(seconds: 365 * 86_400)
    let token = try fixture.token(.slave, "scs-1", clock: ahead)
    let channel = try fixture.anonymous()
    let error = await failure { try await channel.join(Requests.join(token, node)) }
    #expect(error?.reason == .badToken)
    #expect(try fixture.audited("the token for \(node) was made while the clock was ahead") == 1)
    #expect(try fixture.configuration.tokens.sweep(clock: fixture.clock) == 0)
  }

  @Test func aTokenIsForOneRoleAndNode() async throws {
    let token = try fixture.token(.slave, "scs-1")
    let channel = try fixture.anonymous()
    for (role, name) in [(Role.slave, "scs-2"), (.master, "scs-1"), (.keyControl, "scs-1")] {
      let other = try Fixture.identity(role, name)
      let error = await failure { try await channel.join(Requests.join(token, other)) }
      #expect(error?.code == .permissionDenied, "\(other)")
      #expect(error?.reason == .wrongIdentity, "\(other)")
    }
    // A refused request does not use the token up.
    _ = try await channel.join(Requests.join(token, node))
  }

  @Test func anExpiredOrUnknownTokenIsRefused() async throws {
    let token = try fixture.token(.slave, "scs-1", seconds: 60)
    fixture.clock.advance(seconds: 60)
    let channel = try fixture.anonymous()
    let expired = await failure { try await channel.join(Requests.join(token, node)) }
    #expect(expired?.code == .permissionDenied)
    #expect(try fixture.audited("the token for \(node) has expired") == 1)
    let guessed = SecretBytes([UInt8](repeating: 7, count: 32))
    let unknown = await failure { try await channel.join(Requests.join(guessed, node)) }
    // Both refusals have the same message.
    #expect(unknown == expired)
    var short = Requests.join(token, node)
    short.token.removeLast()
    let wrongSize = await failure { try await channel.join(short) }
    #expect(wrongSize == expired)
  }

  @Test func failedJoinsAreLimitedAndBlockNoMember() async throws {
    let good = try fixture.token(.slave, "scs-1")
    let bad = Requests.join(SecretBytes([UInt8](repeating: 7, count: 32)), node)
    let channel = try fixture.anonymous()
    for _ in 0..<KeyControlService.failedJoins {
      #expect(await failure { try await channel.join(bad) }?.code == .permissionDenied)
    }
    let limited = await failure { try await channel.join(bad) }
    #expect(limited?.code == .resourceExhausted && limited?.reason == .tooManyFailedJoins)
    let key = SigningKey()
    let request = CertificateRequest.der(for: node, key: key)
    _ = try await channel.join(
      JoinRequest(token: good.withBytes { $0 }, certificateRequest: request))
    _ = try await channel.call(KeyControlMethods.renew, RenewRequest(certificateRequest: request))
  }

  @Test func aServerOfAnotherAuthorityIsRefused() async throws {
    let token = try fixture.token(.slave, "scs-1")
    let other = try TestAuthority(cluster: Fixture.cluster)
    let channel = fixture.channel(try TLSContext.anonymous(authorityPEM: other.certificatePEM))
    let error = await failure { try await channel.join(Requests.join(token, node)) }
    #expect(error?.code == .unauthenticated)
    #expect(error?.message.contains("certificate refused") == true, "\(String(describing: error))")
    // The token was not sent.
    _ = try await fixture.anonymous().join(Requests.join(token, node))
  }

  @Test func theJoinFileMustNameThisNode() async throws {
    let file = folder.path("a.join")
    _ = try fixture.configuration.makeJoinFile(
      CreateTokenRequest(roles: "mcs", name: "mcs-2", lifetimeSeconds: 3600), path: file)
    let wanted = try Fixture.identity(.master, "mcs-1")
    let found = try Fixture.identity(.master, "mcs-2")
    await #expect(
      throws: EnrollmentError.wrongJoinFile(path: file, wanted: wanted.uri, found: found)
    ) {
      try await load(joinFile: file)
    }
    let directory = folder.path("state/identity")
    for absent in [nil, folder.path("none.join")] {
      await #expect(throws: EnrollmentError.notEnrolled(node: wanted, directory: directory)) {
        try await load(joinFile: absent)
      }
    }
    // An unreadable join file is an error. A loop of links is unreadable for root too.
    #expect(symlink("loop", folder.path("loop")) == 0)
    let hidden = folder.path("loop/a.join")
    let unseen = DiskError(.examine, hidden, code: ELOOP)
    await #expect(throws: EnrollmentError.file(unseen)) { try await load(joinFile: hidden) }
  }

  @Test func certificatesAreRenewedInTheirLastThird() async throws {
    let (other, first) = try await joined(daysAgo: 5)
    let yesterday = SystemClock().wallTime() - .days(1)
    let clock = ManualClock(wallMilliseconds: yesterday.milliseconds)
    func certificate(_ address: Address) async throws -> String {
      try await load(keyControl: address, clock: clock).credentials.certificatePEM
    }
    #expect(try await certificate(other.address) == first.certificatePEM)
    clock.advance(seconds: 86_400)
    // Without the KCE the old certificate stays in use.
    #expect(try await certificate(Fixture.nowhere) == first.certificatePEM)
    #expect(fixture.log.contains("warning certificate renewal failed"))
    // The next start does not try again. A start ten minutes later does.
    #expect(try await certificate(other.address) == first.certificatePEM)
    clock.advance(seconds: 600)
    let renewed = try await certificate(other.address)
    #expect(renewed != first.certificatePEM)
    #expect(try other.audited("Renew OK") == 1)
    #expect(try folder.text("state/identity/certificate.pem") == renewed)
  }

  @Test func anExpiredCertificateIsRenewedWithoutAToken() async throws {
    let (other, first) = try await joined(daysAgo: 100)
    let renewed = try await load(keyControl: other.address).credentials
    #expect(renewed.privateKeyPEM == first.privateKeyPEM)
    try await other.channel(.client(renewed)).call(TrustMethods.report)
  }

  @Test func onlyAReplacingTokenTakesTheNameOfAMember() async throws {
    let first = try await load(joinFile: fixture.joinFile(in: folder))
    let enrollment = fixture.enrollment(in: folder)
    let path = folder.path("b.join")
    let error = await failure { try await enrollment.join(fixture.joinFile(in: folder)) }
    #expect(error?.reason == .nameTaken)
    let request = CreateTokenRequest(roles: "mcs", name: "mcs-1", lifetimeSeconds: 3600)
    _ = try fixture.configuration.makeJoinFile(request, replaces: true, path: path)
    let second = try await enrollment.join(path)
    #expect(second.credentials.revokedKeys == [first.credentials.keyDigest])
  }

  /// The key control entity accepts connections but does not reply.
  @Test func aRenewalDelaysTheStartForAMomentOnly() async throws {
    let first = try await load(joinFile: fixture.joinFile(in: folder))
    let later = ManualClock()
    later.advance(seconds: 5 * 86_400)
    let silent = try SilentPort()
    let kept = try await fixture.enrollment(in: folder, keyControl: silent.address, clock: later)
      .loadOrJoin(joinFile: nil)
    #expect(kept.credentials.certificatePEM == first.credentials.certificatePEM)
    // The deadline of the call ends this, not the handshake timeout of 10 seconds.
    #expect(fixture.log.contains("no connection to \(silent.address) in time"))
  }

  /// All clocks were a day ahead when the node joined.
  @Test func aCertificateThatIsNotValidYetIsReplaced() async throws {
    let rules = try Rules()
    rules.now += .days(1)
    try rules.admit(.master, "mcs-1")
    let other = try await Fixture(rules)
    try folder.install(other.member("mcs-1"))
    let renewed = try await load(keyControl: other.address)
    try await other.channel(.client(renewed.credentials)).call(TrustMethods.report)
  }

  /// The key control entity's clock is far ahead of the node's.
  @Test func aNewCertificateThatIsNotValidYetIsNotStored() async throws {
    let (other, first) = try await joined(daysAgo: 5)
    for clock in [fixture.clock, other.clock] { clock.advance(seconds: 86_400) }
    let kept = try await load(keyControl: other.address)
    #expect(kept.credentials.certificatePEM == first.certificatePEM)
    #expect(fixture.log.contains("not now"))
    #expect(try folder.text("state/identity/certificate.pem") == first.certificatePEM)

    let empty = try TemporaryDirectory("node")
    await #expect(throws: EnrollmentError.self) {
      try await load(joinFile: fixture.joinFile(in: empty), in: empty)
    }
    #expect(!Runtime.disk.exists(empty.path("state/identity/certificate.pem")))
  }

  @Test func anIncompleteOrForeignIdentityIsAnError() async throws {
    let own = try await load(joinFile: fixture.joinFile(in: folder))
    let certificate = folder.path("state/identity/certificate.pem")
    func expect(_ expected: EnrollmentError) async {
      await #expect(throws: expected) { try await load() }
    }
    let other = try fixture.credentials(.master, "mcs-2")
    try folder.write("state/identity/certificate.pem", text: other.certificatePEM)
    await expect(
      .unreadableIdentity(path: certificate, reason: "it does not belong to the private key"))
    try folder.write("state/identity/key.pem", text: other.privateKeyPEM)
    let wanted = try Fixture.identity(.master, "mcs-1")
    do {
      _ = try await load()
      Issue.record("another node's certificate was taken")
    } catch {
      guard case .wrongIdentity(certificate, wanted.uri, let found) = error else {
        Issue.record("\(error)")
        return
      }
      #expect(found.contains("sfmedir://hospital/main/mcs/mcs-2"))
    }
    try folder.write("state/identity/certificate.pem", text: own.credentials.certificatePEM)
    try folder.write("state/identity/key.pem", text: own.credentials.privateKeyPEM, mode: 0o644)
    await expect(.file(.exposed(path: folder.path("state/identity/key.pem"))))
    try folder.write("state/identity/key.pem", text: "nothing", mode: 0o600)
    await expect(
      .unreadableIdentity(
        path: folder.path("state/identity/key.pem"), reason: "not a P-256 private key in PEM"))
  }
}

/// Accepts connections and never replies.
private final class SilentPort {
  private let descriptor: Int32
  let address: Address

  init() throws {
    let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    // Without a bind the system chooses the port.
    try #require(listen(listener, 8) == 0, "listen: \(errno)")
    var name = sockaddr_in()
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let found = withUnsafeMutablePointer(to: &name) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        getsockname(listener, $0, &length)
      }
    }
    try #require(found == 0, "getsockname: \(errno)")
    descriptor = listener
    address = Address(host: "127.0.0.1", port: UInt16(bigEndian: name.sin_port))
  }

  deinit { close(descriptor) }
}
