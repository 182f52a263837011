import Base
import Foundation
import Logging
import Messages
import Monitoring
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import DaemonSupport

/// Records the calls of the daemon, and whether the node serves calls at that time.
private final class RecordingService: NodeService {
  let records = Locked<[String]>([])
  let isServed = Locked<@Sendable () async -> Bool>({ false })

  private func record(_ call: String) async {
    let suffix = await isServed.withLock { $0 }() ? ", served" : ""
    records.withLock { $0.append(call + suffix) }
  }

  var interceptors: [any ServerInterceptor] { [CallRecorder(records: records)] }
  var facts: Logger.Metadata { ["shelf": "full"] }
  func start() async { await record("start") }
  func reload() async { await record("reload") }
  func handOver() async { await record("hand over") }
  func stop() async { await record("stop") }
  func collect(into page: inout MetricsPage) async { page.gauge("shelves", "", UInt64(3)) }
}

private struct CallRecorder: ServerInterceptor {
  let records: Locked<[String]>
  func begins(_ context: CallContext) throws(RPCError) {
    if context.method == HealthMethods.check.name { records.withLock { $0.append("call") } }
  }
  func ended(_ context: CallContext, _ record: CallRecord) {}
}

@Suite(.calls) struct NodeDaemonTests {
  private let folder: TemporaryDirectory
  private let authority: TestAuthority
  private let log = CapturedLog()
  private let group = EventLoopGroup(count: 1)
  private var settings: CommonConfiguration

  /// Makes the files of a slave that has joined.
  init() throws {
    folder = try TemporaryDirectory("node")
    authority = try TestAuthority()
    settings = CommonConfiguration(
      cluster: "test", node: "scs-1", listen: Address(host: "127.0.0.1", port: 0),
      stateDirectory: folder.path("state"), keyControl: Address(host: "127.0.0.1", port: 1))
    try FileManager.default.createDirectory(
      atPath: folder.path("state/identity"), withIntermediateDirectories: true,
      attributes: [.posixPermissions: 0o700])
    let credentials = try authority.credentials(.slave, "scs-1")
    try folder.write("state/identity/authority.pem", text: credentials.authorityPEM)
    try folder.write("state/identity/key.pem", text: credentials.privateKeyPEM)
    try folder.write("state/identity/certificate.pem", text: credentials.certificatePEM)
  }

  private func channel(to port: UInt16) throws -> Channel {
    Channel(
      address: Address(host: "127.0.0.1", port: port),
      tls: try .client(authority.credentials(.master, "mcs-1")),
      expecting: PeerExpectation(cluster: "test", role: .slave, node: "scs-1"), group: group,
      logger: log.logger)
  }

  @Test func theDaemonCallsItsServiceInOrder() async throws {
    let service = RecordingService()
    let context = DaemonContext(logger: log.logger, group: group)
    let node = try await Node.join(as: .slave, settings, context)
    #expect(node.identity.uri == "sfmedir://test/main/scs/scs-1")
    let running = try await RunningNode.start(node) { _, router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
      return service
    }
    #expect(log.contains("notice serving address=127.0.0.1:\(running.port) shelf=full"))
    let channel = try channel(to: running.port)
    service.isServed.withLock {
      $0 = {
        let options = CallOptions(timeout: .seconds(280))
        return (try? await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)) != nil
      }
    }
    let health = try await channel.unary(
      HealthMethods.check, HealthCheckRequest(), CallOptions(timeout: .seconds(280)))
    #expect(health.status == .serving)
    try await running.reload()
    #expect(log.contains("certificates reloaded"))
    await running.shutdown(grace: .seconds(1))
    #expect(
      service.records.withLock { $0 } == [
        "start", "call", "reload, served", "hand over, served", "stop",
      ])
    channel.close()
  }

  @Test func aShutdownReportsNotServingFirst() async throws {
    let service = RecordingService()
    let context = DaemonContext(logger: log.logger, group: group)
    let node = try await Node.join(as: .slave, settings, context)
    let running = try await RunningNode.start(node) { _, _ in service }
    let channel = try channel(to: running.port)
    service.isServed.withLock {
      $0 = {
        let options = CallOptions(timeout: .seconds(280))
        let reply = try? await channel.unary(HealthMethods.check, HealthCheckRequest(), options)
        return reply?.status == ServingStatus.notServing
      }
    }
    await running.shutdown(grace: .seconds(1))
    let records = service.records.withLock { $0 }
    #expect(records.contains("hand over, served"))
    channel.close()
  }

  @Test func aDaemonShowsItsMetrics() async throws {
    var settings = settings
    settings.metrics = Address(host: "127.0.0.1", port: 0)
    let context = DaemonContext(logger: log.logger, group: group)
    let node = try await Node.join(as: .slave, settings, context)
    let running = try await RunningNode.start(node) { _, router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
      return RecordingService()
    }
    let channel = try channel(to: running.port)
    _ = try await channel.unary(
      SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(280)))
    let port = try #require(running.metricsPort)
    let answer = try await PlainClient.ask("GET /metrics HTTP/1.0\r\n\r\n", port: port)
    for line in [
      #"sfmedir_rpc_calls_total{method="sfmedir.v1.SlaveCloud/SlaveStatus",status="OK"} 1"#,
      #"sfmedir_rpc_duration_seconds_count{method="sfmedir.v1.SlaveCloud/SlaveStatus"} 1"#,
      #"sfmedir_build_info{version="\#(Build.version)""#, "sfmedir_disk_free_bytes ",
      "sfmedir_rpc_connections 1",
      "sfmedir_certificate_expires_timestamp_seconds ", "process_cpu_seconds_total ", "shelves 3",
    ] {
      #expect(answer.contains(line), "\(line)")
    }
    channel.close()
    await running.shutdown(grace: .seconds(1))
    await eventually { (try? PlainClient(port: port)) == nil }
  }

  private func check(_ settings: CommonConfiguration) async -> Base.ExitStatus {
    await NodeDaemon.main("scs.toml", check: true) {
      NodeDaemon(.slave, settings) { _, _ in
        Issue.record("a check must not start the service")
        return RecordingService()
      }
    }
  }

  @Test func aCheckDoesNotStartTheService() async { #expect(await check(settings) == .success) }

  @Test func anErrorDeterminesTheExitStatus() async {
    let status = await NodeDaemon.main("scs.toml", check: false) {
      throw ConfigurationError.missing(path: "scs.toml", key: "node")
    }
    #expect(status == .configuration)
    // Without a daemon the program has done its work.
    #expect(await NodeDaemon.main("scs.toml", check: false) { nil } == .success)
  }
}
