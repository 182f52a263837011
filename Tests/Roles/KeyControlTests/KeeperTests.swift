import Base
import DaemonSupport
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// Renewals and reloads of a running node's certificate.
@Suite(.calls, .serialized, .teardown) struct KeeperTests {
  private let fixture: Fixture
  private let folder: TemporaryDirectory
  /// The identity with which a master joined five days ago, so that its renewal is due.
  private let joined: NodeIdentity
  private let clock: ManualClock
  private let workers: Workers

  init() async throws {
    fixture = try await Fixture(Rules(daysAgo: 5, ["mcs-1": .master]))
    folder = try TemporaryDirectory("node")
    try folder.install(fixture.member("mcs-1"))
    joined = try fixture.enrollment(in: folder).load()
    clock = ManualClock()
    workers = Workers(clock: clock, logger: fixture.log.logger)
  }

  private func keeper(keyControl: Address? = nil) -> CertificateKeeper {
    CertificateKeeper(
      joined, from: fixture.enrollment(in: folder, keyControl: keyControl, clock: clock),
      workers: workers, random: { 0 })
  }

  /// Starts a server on the node whose status call waits for the gate.
  private func serve(
    _ keeper: CertificateKeeper, _ gate: Gate? = nil, _ began: Locked<Int> = Locked(0)
  ) throws -> Channel {
    var router = Router()
    router.unary(MasterCloudMethods.clusterStatus) { _, _ in
      began.withLock { $0 += 1 }
      await gate?.wait()
      return ClusterStatusReply()
    }
    let server = Server(
      configuration: ServerConfiguration(
        address: Address(host: "127.0.0.1", port: 0), cluster: Fixture.cluster,
        permissions: .cluster),
      tls: try keeper.serverContext(), router: router, group: fixture.group,
      logger: fixture.log.logger)
    try server.start()
    _ = Teardown { await server.shutdown(graceMilliseconds: 0) }
    return Channel(
      address: Address(host: "127.0.0.1", port: server.port),
      tls: try .client(fixture.credentials(.operator, "person")),
      expecting: PeerExpectation(cluster: Fixture.cluster, role: .master), group: fixture.group,
      logger: fixture.log.logger)
  }

  private func ask(_ channel: Channel) async throws {
    _ = try await channel.unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: .seconds(280)))
  }

  @Test func aRenewalInterruptsNoCall() async throws {
    let keeper = keeper()
    let client = try keeper.clientContext()
    let gate = Gate()
    let began = Locked(0)
    let channel = try serve(keeper, gate, began)
    let call = Task { try await ask(channel) }
    await eventually { began.withLock { $0 == 1 } }

    keeper.start()
    await eventually { fixture.log.contains("notice certificate renewed") }
    await workers.stop()
    let renewed = keeper.identity
    #expect(renewed.credentials.certificatePEM != joined.credentials.certificatePEM)
    #expect(renewed.credentials.privateKeyPEM == joined.credentials.privateKeyPEM)
    #expect(renewed.expiresAt > joined.expiresAt)
    #expect(
      try folder.read("state/identity/certificate.pem")
        == Array(renewed.credentials.certificatePEM.utf8))
    let line = try #require(
      fixture.log.lines.first { $0.hasPrefix("notice certificate renewed") })
    for part in [
      "subject=sfmedir://hospital/main/mcs/mcs-1", "certificate=new", "key=unchanged",
      "authority=unchanged", "not_after=20",
    ] {
      #expect(line.contains(part), "\(part) in \(line)")
    }
    await gate.open()
    try await call.value
    // Its clients use the new certificate.
    let keyControl = fixture.channel(client)
    _ = try await KeyDelivery.fetch(
      channel: keyControl, identity: renewed.identity, timeout: .seconds(280))
  }

  /// The KCE's clock is far ahead. TLS and the next start would refuse its certificate.
  @Test func aRenewedCertificateThatIsNotValidYetIsRefused() async throws {
    fixture.clock.advance(seconds: 86_400)
    let keeper = keeper()
    keeper.start()
    await eventually { fixture.log.contains("not now") }
    await workers.stop()
    #expect(keeper.identity.credentials.certificatePEM == joined.credentials.certificatePEM)
    #expect(
      try folder.read("state/identity/certificate.pem")
        == Array(joined.credentials.certificatePEM.utf8))
  }

  @Test func aFailedRenewalIsRetried() async throws {
    let keeper = keeper(keyControl: Fixture.nowhere)
    keeper.start()
    let failed = { @Sendable in
      fixture.log.lines.filter {
        $0.hasPrefix("warning certificate renewal failed; it will be retried")
      }
    }
    await clock.advance(workers) { failed().count >= 3 }
    await workers.stop()
    #expect(failed()[0].contains("retry_seconds=12 "))
    #expect(failed()[2].contains("retry_seconds=48 "))
    #expect(keeper.identity.credentials.certificatePEM == joined.credentials.certificatePEM)
  }

  @Test func aReloadUsesNewFilesUnlessTheyAreInvalid() async throws {
    let keeper = keeper()
    let other = try fixture.credentials(.master, "mcs-1")
    try folder.write("state/identity/key.pem", text: other.privateKeyPEM)
    // The certificate does not belong to the key.
    #expect(throws: EnrollmentError.self) { try keeper.reload() }
    #expect(keeper.identity.credentials.privateKeyPEM == joined.credentials.privateKeyPEM)
    try folder.write("state/identity/certificate.pem", text: other.certificatePEM)
    try keeper.reload()
    #expect(keeper.identity.credentials.certificatePEM == other.certificatePEM)
    let line = try #require(
      fixture.log.lines.first { $0.contains("certificates reloaded") })
    #expect(line.contains("certificate=new key=new"))
    #expect(!fixture.log.text.contains("PRIVATE KEY"))
    try await ask(serve(keeper))

    // The certificate has expired by this node's clock.
    clock.advance(seconds: 400 * 86_400)
    let lateKeeper = self.keeper()
    do {
      try lateKeeper.reload()
      Issue.record("an expired certificate was taken")
    } catch {
      #expect("\(error)".contains("not now"), "\(error)")
    }
  }

  @Test func revocationsOutlastAReload() async throws {
    let person = try fixture.credentials(.operator, "person")
    let thief = try fixture.credentials(.operator, "thief")
    let keeper = keeper()
    let channel = try serve(keeper)
    func reaches(_ credentials: Credentials) async -> Bool {
      guard let tls = try? TLSContext.client(credentials) else { return false }
      let channel = Channel(
        address: channel.address, tls: tls,
        expecting: PeerExpectation(cluster: Fixture.cluster, role: .master),
        group: fixture.group, logger: fixture.log.logger)
      defer { channel.close() }
      return (try? await ask(channel)) != nil
    }
    #expect(await reaches(thief))
    try keeper.follow(Bulletin(revocations: [Revocation(keyDigest: thief.keyDigest)]))
    #expect(await !reaches(thief))
    try keeper.reload()
    #expect(await !reaches(thief))
    #expect(await reaches(person))
  }

  @Test func theKeyControlEntityIssuesItsOwnCertificateAgain() async throws {
    let channel = try fixture.channel(.operator, "person")
    let options = CallOptions(timeout: .seconds(280))
    _ = try await channel.unary(KeyControlMethods.listKeys, Empty(), options)
    try await fixture.daemon.reload()
    let line = try #require(
      fixture.log.lines.first { $0.contains("certificates reloaded") })
    #expect(line.contains("subject=sfmedir://hospital/main/kce/kce-1"))
    #expect(line.contains("certificate=new"))
    _ = try await channel.unary(KeyControlMethods.listKeys, Empty(), options)
    let other = try fixture.channel(.operator, "person")
    _ = try await other.unary(KeyControlMethods.listKeys, Empty(), options)
  }
}
