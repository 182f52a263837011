import Base
import Glibc
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// A client tells a cut link from servers that are slow or down.
@Suite(.calls, .stopsServers) struct ContactTests {
  /// Makes the sockets of a server drop all packets, or stop doing so.
  private func dropPackets(_ drops: Bool, to channel: Channel) {
    // The structures of linux/filter.h, for a filter with the one instruction "return 0".
    withUnsafePointer(to: UInt64(6).littleEndian) { instruction in
      var program = (count: UInt(1), instructions: instruction)
      for descriptor in 0..<Int32(min(getdtablesize(), 65536)) {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let result = withUnsafeMutablePointer(to: &address) {
          $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            getsockname(descriptor, $0, &length)
          }
        }
        guard result == 0, address.sin_family == AF_INET,
          address.sin_port.bigEndian == channel.address.port
        else { continue }
        let option = drops ? SO_ATTACH_FILTER : SO_DETACH_FILTER
        setsockopt(descriptor, SOL_SOCKET, option, &program, 16)
      }
    }
  }

  @Test(arguments: [true, false])
  func theContactIsLostOnlyWhileNoMachineAcknowledges(isConnected: Bool) async throws {
    let servers = try (0..<2).map { _ in try Harness { _ in } }
    let channels = try servers.map { try $0.channel() }
    let client = ServiceClient(over: channels)
    for channel in channels where isConnected { try await channel.connect(timeout: .seconds(3000)) }
    for channel in channels { dropPackets(true, to: channel) }
    await eventually { await client.contact() == .lost }
    dropPackets(false, to: channels[1])
    await eventually { await client.contact() == .acknowledged }
    #expect(await channels[0].contact() != .acknowledged)
    dropPackets(false, to: channels[0])
    client.close()
  }

  @Test(arguments: [true, false])
  func aServerThatHangsOrIsDownHasAMachineThatAnswers(hangs: Bool) async throws {
    let harness = try Harness { _ in }
    var address = try Address(host: "127.0.0.1", port: 0).resolve(passive: true)[0]
    let silent = listenSocket(&address)
    defer { closeSocket(silent) }
    let channel = Channel(
      address: Address(host: "127.0.0.1", port: localPort(silent)),
      tls: try .client(harness.authority.credentials(.master, "node-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave), group: harness.group,
      logger: harness.logger, limits: ConnectionLimits { $0.handshakeMilliseconds = 500 })
    if !hangs { shutdown(silent, Int32(SHUT_RDWR)) }
    await #expect(throws: RPCError.self) { try await channel.connect(timeout: .seconds(1)) }
    await eventually { await channel.contact() == .acknowledged }
    channel.close()
  }
}
