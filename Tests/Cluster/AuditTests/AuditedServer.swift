import Base
import Messages
import RPC
import RPCTesting
import SiteMessages
import SitePolicy
import TestSupport
import Testing

@testable import Audit

let someFile = [UInt8](repeating: 7, count: 16)

func identity(_ role: Role, _ node: String) -> Identity {
  Identity(cluster: "test", role: role, node: node)!
}

extension AuditFolder {
  func entries() throws -> [AuditEntry] {
    try numbers().flatMap { try read($0).records().compactMap(\.entry) }
  }

  func verified(remembered: ChainTip? = nil) throws -> ChainVerifier {
    var verifier = ChainVerifier(remembered: remembered)
    for number in try numbers() { verifier.add(try read(number)) }
    return verifier
  }
}

/// A server with an audit, whose clock stands still.
final class AuditedServer: Sendable {
  static let options = CallOptions(timeout: .seconds(280))
  private static let address = Address(host: "server", port: 1)

  let disk = FillableDisk()
  let log: AuditLog
  /// How often the handler of the change has run.
  let removals = Locked(0)
  let gate = Gate()
  private let directory: TemporaryDirectory
  private let network = InProcessNetwork()
  private let clock = ManualClock()
  private let workers: Workers
  private let group = EventLoopGroup(count: 2)
  private let logger = CapturedLog().logger

  private struct NoSlaves: ServerInterceptor {
    func begins(_ context: CallContext) throws(RPCError) {
      if context.caller?.role == .slave { throw RPCError(.permissionDenied, "no slaves") }
    }
    func ended(_ context: CallContext, _ record: CallRecord) {}
  }

  init(_ change: (inout AuditSettings) -> Void = { _ in }) async throws {
    var settings = AuditSettings().forSite
    // Most tests count entries, and a required audit has two for each change.
    settings.isRequired = false
    change(&settings)
    directory = try TemporaryDirectory()
    let node = identity(.master, "mcs-1")
    workers = Workers(clock: clock, logger: logger)
    log = AuditLog(
      AuditFolder(directory.path, disk: disk), node: node, settings: settings, workers: workers)
    var router = Router()
    router.unary(ImageOwnerMethods.ownerStatus) { _, _ in NodeStatusReply() }
    router.unary(KeyControlMethods.renew) { _, _ in JoinReply() }
    router.unary(MasterCloudMethods.hasFiles) { _, _ in HasFilesReply() }
    router.unary(MasterCloudMethods.upgradeCluster) { _, _ in throw RPCError.notLeader() }
    router.unary(MasterCloudMethods.commit) { [removals] _, context in
      removals.withLock { $0 += 1 }
      context.audit(files: [someFile])
      return CommitReply()
    }
    router.streaming(MasterCloudMethods.fetchFiles) { [gate] call in
      call.context.audit(files: [someFile])
      try await call.context.commitAudit()
      try await call.send(FetchFilesHeader())
      await gate.wait()
      try Task.checkCancellation()
    }
    log.register(on: &router)
    let roles = Set(Role.allCases).subtracting([.witness])
    var configuration = ServerConfiguration(
      address: Self.address, cluster: "test",
      permissions: PermissionTable(
        Dictionary(uniqueKeysWithValues: router.methods.map { ($0, roles) })))
    configuration.auditor = log.auditor
    configuration.interceptors = [NoSlaves()]
    let server = Server(inProcess: configuration, router: router, group: group, logger: logger)
    await log.start()
    try network.listen(server, as: node, at: Self.address, allowsAnonymousClients: true)
    _ = Teardown { [self] in
      await server.shutdown(graceMilliseconds: 0)
      await log.stop()
    }
  }

  /// Lets the log's workers run until the condition is true.
  func work(until condition: () throws -> Bool) async rethrows {
    try await clock.advance(workers, until: condition)
  }

  func channel(_ caller: Identity?) -> Channel {
    network.channel(
      to: Self.address, as: caller, expecting: PeerExpectation(cluster: "test", role: .master),
      group: group, logger: logger)
  }

  /// The entries after that of the start.
  func entries() throws -> [AuditEntry] { Array(try log.journal.folder.entries().dropFirst()) }
}

extension Channel {
  @discardableResult
  func ask<Request, Reply>(
    _ method: Method<Request, Reply>, _ options: CallOptions = AuditedServer.options
  ) async -> RPCError? {
    await rpcError { try await unary(method, Request(), options) }
  }

  /// Returns the number of calls that succeeded.
  func flood<Request, Reply>(_ method: Method<Request, Reply>, count: Int) async -> Int {
    await withTaskGroup(of: Int.self) { group in
      for _ in 0..<50 {
        group.addTask {
          var succeeded = 0
          for _ in 0..<count / 50 where await self.ask(method) == nil { succeeded += 1 }
          return succeeded
        }
      }
      return await group.reduce(0, +)
    }
  }
}
