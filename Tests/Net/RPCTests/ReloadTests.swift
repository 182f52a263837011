import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Certificates and revocations are replaced while calls run.
@Suite(.calls, .stopsServers) struct ReloadTests {
  /// A server whose handlers count their calls and wait for the gate.
  private static func harness(
    _ gate: Gate, _ began: Locked<Int>, log: CapturedLog? = nil
  ) throws -> Harness {
    try Harness(log: log) { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
        began.withLock { $0 += 1 }
        await gate.wait()
        try Task.checkCancellation()
        return SlaveStatusReply()
      }
    }
  }

  private func ask(_ channel: Channel) async -> RPCError? {
    await failure { try await channel.unary(SlaveCloudMethods.slaveStatus) }
  }

  @Test func aReloadAffectsNewConnectionsOnly() async throws {
    let gate = Gate()
    let began = Locked(0)
    let harness = try Self.harness(gate, began)
    let old = try harness.channel(node: "scs-1")
    let call = Task { await ask(old) }
    await eventually { began.withLock { $0 == 1 } }

    try harness.tls.reload(try harness.authority.credentials(.slave, "scs-9"))
    let new = try harness.channel(node: "scs-9")
    let second = Task { await ask(new) }
    await eventually { began.withLock { $0 == 2 } }
    // A new connection that expects the old name is refused.
    let refused = await ask(try harness.channel(node: "scs-1"))
    #expect(refused?.code == .unauthenticated, "\(String(describing: refused))")
    #expect(refused?.message.contains("got sfmedir://test/main/scs/scs-9") == true)

    await gate.open()
    #expect(await call.value == nil)
    #expect(await second.value == nil)
    // The old connection still takes calls.
    #expect(await ask(old) == nil)
    #expect(harness.server.connectionCounters["Ready"] == 2)
  }

  @Test func invalidCredentialsAreNotLoaded() async throws {
    let gate = Gate()
    let began = Locked(0)
    await gate.open()
    let harness = try Self.harness(gate, began)
    var broken = try harness.authority.credentials(.slave, "scs-9")
    broken.privateKeyPEM = try harness.authority.credentials(.slave, "scs-9").privateKeyPEM
    #expect(throws: TLSError.self) { try harness.tls.reload(broken) }
    #expect(await ask(try harness.channel(node: "scs-1")) == nil)
  }

  @Test func aRevokedPeerIsDisconnectedAndRefused() async throws {
    let gate = Gate()
    let began = Locked(0)
    let log = CapturedLog()
    let harness = try Self.harness(
      gate, began, log: log)
    let credentials = try harness.authority.credentials(.slave, "scs-1")
    let good = try harness.authority.credentials(.master, "good")
    let bad = try harness.authority.credentials(.master, "bad")
    let goodChannel = try harness.channel(credentials: good)
    let badChannel = try harness.channel(credentials: bad)
    let goodCall = Task { await ask(goodChannel) }
    let badCall = Task { await ask(badChannel) }
    await eventually { began.withLock { $0 == 2 } }

    var withList = credentials
    withList.revokedKeys = [bad.keyDigest]
    try harness.tls.reload(withList)
    // The call fails because its connection is closed.
    #expect(await badCall.value != nil)
    await eventually { harness.server.connectionCounters["Revoked"] == 1 }
    await eventually { log.contains("key that was revoked") }
    let again = await ask(badChannel)
    #expect(again?.code == .unavailable || again?.code == .unauthenticated)
    await eventually { harness.server.connectionCounters["Revoked", default: 0] >= 2 }
    #expect(began.withLock { $0 } == 2, "no call of a revoked peer reaches a handler")
    #expect(await ask(try harness.channel(credentials: bad)) != nil)

    await gate.open()
    #expect(await goodCall.value == nil)
    #expect(await ask(goodChannel) == nil)
    #expect(await ask(try harness.channel(credentials: good)) == nil)
  }

  @Test func clientsDisconnectFromARevokedServer() async throws {
    let gate = Gate()
    let began = Locked(0)
    let harness = try Self.harness(gate, began)
    var own = try harness.authority.credentials(.master, "node-1")
    let server = try harness.authority.credentials(.slave, "scs-1")
    try harness.tls.reload(server)
    let tls = try TLSContext.client(own)
    let channel = harness.channel(tls: tls)
    let call = Task { await ask(channel) }
    await eventually { began.withLock { $0 == 1 } }
    own.revokedKeys = [server.keyDigest]
    try tls.reload(own)
    #expect(await call.value?.reason == .revoked)
    await gate.open()
  }

  @Test func aCallMovesFromARevokedServerToAnother() async throws {
    let authority = try TestAuthority()
    let gate = Gate()
    let asked = Locked([[UInt8]]())
    var own = try authority.credentials(.master, "node-1")
    let tls = try TLSContext.client(own)
    let channels = try ["scs-1", "scs-2"].map { name in
      let credentials = try authority.credentials(.slave, name)
      let key = credentials.keyDigest
      return try Harness(authority: authority, credentials: credentials) { router in
        router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
          asked.withLock { $0.append(key) }
          if asked.withLock({ $0.count == 1 }) { await gate.wait() }
          return SlaveStatusReply()
        }
      }.channel(tls: tls)
    }
    let client = ServiceClient(over: channels)
    async let reply = client.unary(
      SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(60)))
    await eventually { asked.withLock { $0.count == 1 } }
    own.revokedKeys = [asked.withLock { $0[0] }]
    try tls.reload(own)
    let outcome = try? await reply
    await gate.open()
    #expect(outcome != nil && asked.withLock { Set($0).count } == 2)
  }
}
