import Base
import Enrollment
import Messages
import SiteMessages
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

  @Test func aDoorUsesOnlyADaemonOfItsOwnVersion() async throws {
    let old = try Harness(limits: ConnectionLimits { $0.siteVersion -= 1 }) { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply(node: "old") }
    }
    func door(_ servers: [Harness]) throws -> Channel {
      let plain = try servers.map { try $0.channel() }
      var expectation = PeerExpectation(cluster: "test", role: .slave)
      expectation.needsOwnVersion = true
      return Dialer { address, expected in
        let model = plain.first { $0.address == address } ?? plain[0]
        return Channel(
          address: address, connector: model.destination.connector, expecting: expected,
          loop: model.loop, logger: CapturedLog().logger)
      }.channel(expecting: expectation) { plain.map { .init($0.address) } }
    }
    #expect(try await name(behind: door([old, server("new")])) == "new")
    let error = await #expect(throws: RPCError.self) { try await name(behind: door([old])) }
    #expect(error?.reason == .otherVersion && error?.code == .unavailable)
  }

  @Test func aDaemonAnswersAnotherVersionOnlyAboutItsStatus() async throws {
    let own = try #require(Identity(cluster: "test", role: .imageOwner, node: "mo-1"))
    let methods = [ImageOwnerMethods.getBucketLag.name, ImageOwnerMethods.ownerStatus.name]
    let daemon = try Harness(
      permissions: PermissionTable(
        Dictionary(uniqueKeysWithValues: methods.map { ($0, [.master]) })),
      interceptors: [SiteGate(own)]
    ) { router in
      router.unary(ImageOwnerMethods.getBucketLag) { _, _ in BucketLag() }
      router.unary(ImageOwnerMethods.ownerStatus) { _, _ in NodeStatusReply(node: "mo-1") }
    }
    let old = try daemon.channel(limits: ConnectionLimits { $0.siteVersion = 0 })
    let options = CallOptions(timeout: .seconds(3000))
    let error = await #expect(throws: RPCError.self) {
      try await old.unary(ImageOwnerMethods.getBucketLag, Empty(), options)
    }
    #expect(error?.reason == .otherVersion)
    #expect(try await old.unary(ImageOwnerMethods.ownerStatus, Empty(), options).node == "mo-1")
    _ = try await daemon.channel().unary(ImageOwnerMethods.getBucketLag, Empty(), options)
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
