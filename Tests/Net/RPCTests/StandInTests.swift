import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// Channels to the first of several servers.
@Suite(.calls, .stopsServers) struct StandInTests {
  private func server(_ name: String) throws -> Harness {
    try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply(node: name) }
    }
  }

  private func name(behind channel: Channel) async throws -> String {
    try await channel.unary(
      SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(3000))
    ).node
  }

  private func anyOne(of channels: [Channel], listed: Locked<Range<Int>>? = nil) -> Channel {
    Dialer { address, _ in channels.first { $0.address == address } ?? channels[0] }
      .channel(expecting: PeerExpectation(cluster: "test", role: .slave)) {
        channels[listed?.withLock { $0 } ?? channels.indices].map { .init($0.address) }
      }
  }

  @Test func aChannelFollowsItsListOfServers() async throws {
    let listed = Locked(0..<0)
    let channel = try anyOne(
      of: ["first", "second"].map { try server($0).channel() }, listed: listed)
    await #expect(throws: RPCError.self) { try await name(behind: channel) }
    listed.withLock { $0 = 0..<1 }
    await eventually { (try? await name(behind: channel)) == "first" }
    listed.withLock { $0 = 1..<2 }
    await eventually { (try? await name(behind: channel)) == "second" }
  }

  @Test func callsMoveToTheNextServerAndTheLastErrorNamesAll() async throws {
    let servers = try ["first", "second"].map(server)
    let each = try servers.map { try $0.channel() }
    let channel = anyOne(of: each)
    #expect(try await name(behind: channel) == "first")
    await servers[0].stop()
    await eventually { (try? await name(behind: channel)) == "second" }
    await servers[1].stop()
    let error = await #expect(throws: RPCError.self) {
      try await name(behind: anyOne(of: each))
    }
    #expect(error?.wasNotStarted == true)
    #expect(each.allSatisfy { error?.message.contains("\($0.address)") == true })
  }

  @Test func eachServerMustHaveItsOwnName() async throws {
    let channel = try anyOne(of: [
      server("first").channel(node: "scs-2"), server("second").channel(node: "scs-3"),
      server("third").channel(node: "scs-1"),
    ])
    #expect(try await name(behind: channel) == "third")
  }

  @Test func aServerThatHangsIsSkipped() async throws {
    let second = try server("second")
    var address = try Address(host: "127.0.0.1", port: 0).resolve(passive: true)[0]
    let silent = listenSocket(&address)
    defer { closeSocket(silent) }
    let first = Channel(
      address: Address(host: "127.0.0.1", port: localPort(silent)),
      tls: try .client(second.authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave), group: second.group,
      logger: second.logger, limits: ConnectionLimits { $0.handshakeMilliseconds = 3_600_000 })
    #expect(try await name(behind: anyOne(of: [first, second.channel()])) == "second")
  }
}
