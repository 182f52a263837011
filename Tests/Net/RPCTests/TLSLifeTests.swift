import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// Certificates are replaced, revoked or expire while connections are open.
@Suite(.calls, .stopsServers, .serialized) struct TLSLifeTests {
  private func status(_ channel: Channel) async throws(RPCError) {
    _ = try await channel.unary(SlaveCloudMethods.slaveStatus)
  }

  /// Each replacement resumes the TLS session.
  @Test func replacingOldConnectionsFailsNoCall() async throws {
    let harness = try Harness(
      limits: .init { $0.maximumAgeMilliseconds = 300 }, routes: Harness.statusRoute)
    let channel = try harness.channel()
    var calls = 0
    while harness.server.connectionCounters["Resumed", default: 0] < 3 {
      try await status(channel)
      calls += 1
      if Task.isCancelled { break }
    }
    let counters = harness.server.connectionCounters
    #expect(counters["Drained", default: 0] >= 2, "\(counters) after \(calls) calls")
    // All except the first are resumed. A client keeps one ticket for each server and uses it once.
    #expect(counters["Resumed"] == counters["Ready", default: 0] - 1)
  }

  @Test func runningCallsMayFinishOnAnOldConnection() async throws {
    let started = Gate()
    let finish = Gate()
    let harness = try Harness(limits: .init { $0.maximumAgeMilliseconds = 300 }) { router in
      Harness.statusRoute(&router)
      router.unary(SlaveCloudMethods.listShadows) { _, _ in
        await started.open()
        await finish.wait()
        return ListShadowsReply()
      }
    }
    let channel = try harness.channel()
    let running = Task {
      try await channel.unary(SlaveCloudMethods.listShadows)
    }
    await started.wait()
    // Other calls have used two newer connections.
    while harness.server.connectionCounters["Ready", default: 0] < 3, !Task.isCancelled {
      try await status(channel)
    }
    await finish.open()
    _ = try await running.value
  }

  /// Connects and closes, with the session of the previous connection if there is one.
  private func connect(_ harness: Harness, _ tls: TLSContext, _ session: TLSSession) async throws {
    let peer = try RawPeer(harness, tls: tls, session: session)
    await peer.exchangeHellos()
    peer.close()
    await eventually { harness.server.connectionCount == 0 }
  }

  /// Connects with something that `issue` makes valid for some seconds, and waits for its end.
  private func outlive(
    _ harness: Harness, _ session: TLSSession, issue: (_ seconds: Double) throws -> TLSContext
  ) async throws -> TLSContext {
    // Long enough for a handshake. If not, it is doubled.
    var seconds = 2.0
    while true {
      let end = SystemClock().wallMilliseconds() + UInt64(seconds * 1000)
      let tls = try issue(seconds)
      let before = harness.server.connectionCounters["Ready", default: 0]
      try await connect(harness, tls, session)
      if harness.server.connectionCounters["Ready", default: 0] > before || Task.isCancelled {
        // Certificates have a resolution of one second.
        await eventually { SystemClock().wallMilliseconds() > end + 1000 }
        return tls
      }
      seconds *= 2
    }
  }

  /// A ticket is valid only as long as both sides keep their certificates.
  @Test func newCertificatesInvalidateSessions() async throws {
    let harness = try Harness(routes: Harness.statusRoute)
    let tls = try TLSContext.client(harness.authority.credentials(.master, "node-1"))
    let session = TLSSession()
    var resumed: [UInt64] = []
    for round in 0..<6 {
      // Reload several times, so that memory of an earlier context may be reused.
      for _ in 0..<round where round < 4 {
        try tls.reload(harness.authority.credentials(.master, "node-1"))
      }
      if round == 4 {
        try harness.tls.reload(harness.authority.credentials(.slave, "scs-1"))
      }
      for _ in 0..<2 {
        let before = harness.server.connectionCounters["Resumed", default: 0]
        try await connect(harness, tls, session)
        resumed.append(harness.server.connectionCounters["Resumed", default: 0] - before)
      }
    }
    // The last round replaced nothing.
    #expect(resumed == [0, 1, 0, 1, 0, 1, 0, 1, 0, 1, 1, 1])
  }

  /// Clients check revocations too.
  @Test func aRevokedServerIsRefused() async throws {
    let authority = try TestAuthority()
    let server = try authority.credentials(.slave, "scs-1")
    let harness = try Harness(
      authority: authority, credentials: server, routes: Harness.statusRoute)
    var credentials = try authority.credentials(.master, "node-1")
    credentials.revokedKeys = [server.keyDigest]
    let error = await failure { try await status(try! harness.channel(credentials: credentials)) }
    #expect(error?.code == .unavailable)
    #expect(error?.message.contains("revoked") == true)
  }

  @Test func aConnectionIsDrainedWhenItsCertificateExpires() async throws {
    let harness = try Harness(routes: Harness.statusRoute)
    let identity = try harness.authority.identity(.master, "node-1")
    // Try a longer life if the certificate expires before the handshake.
    for seconds in [2.0, 8, 32] {
      let credentials = try harness.authority.credentials(for: identity, validTo: seconds)
      let peer = try RawPeer(harness, tls: .client(credentials))
      await peer.exchangeHellos()
      _ = await peer.waitUntilClosed()
      if harness.server.connectionCounters["Ready"] != nil { break }
    }
    await eventually { harness.server.connectionCounters["Drained"] == 1 }
  }

  @Test func sessionsAreNotResumedAfterTheCertificateExpired() async throws {
    let log = CapturedLog()
    let harness = try Harness(log: log, routes: Harness.statusRoute)
    let identity = try harness.authority.identity(.master, "node-1")
    let session = TLSSession()
    let tls = try await outlive(harness, session) {
      try .client(harness.authority.credentials(for: identity, validTo: $0))
    }
    let failures = harness.server.connectionCounters["HandshakeFailed", default: 0]
    let ready = harness.server.connectionCounters["Ready"]
    try await connect(harness, tls, session)
    await eventually {
      harness.server.connectionCounters["HandshakeFailed", default: 0] == failures + 1
    }
    await eventually { log.contains("certificate refused: no longer valid") }
    #expect(harness.server.connectionCounters["Ready"] == ready)
  }

  @Test func unsentRecordsAreBounded() throws {
    let authority = try TestAuthority()
    var pair: [Int32] = [-1, -1]
    try #require(makeSocketPair(&pair))
    defer { for descriptor in pair { closeSocket(descriptor) } }
    let server = try #require(
      TLSStream(context: .server(authority.credentials(.slave, "scs-1")), descriptor: pair[0]))
    let client = try #require(
      TLSStream(context: .client(authority.credentials(.master, "node-1")), descriptor: pair[1]))
    var isDone = (false, false)
    for _ in 0..<20 {
      for stream in [server, client] { stream.socketIsReadable() }
      if case .done = client.handshake() { isDone.0 = true }
      if case .done = server.handshake() { isDone.1 = true }
    }
    #expect(isDone == (true, true))
    let record = [UInt8](repeating: 7, count: 16 << 10)
    var largest = 0
    for _ in 0..<1000 {
      _ = record.withUnsafeBytes { server.write($0, more: true) }
      largest = max(largest, server.unsentBytes)
    }
    #expect(largest > 256 << 10 && largest <= 1 << 20)
    #expect(server.send() == .closed)
  }
}
