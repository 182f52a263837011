import Base
import Logging
import Messages
import SiteMessages
import TestSupport

@testable import RPC

/// Two servers for a client in another language. They have routes of each shape, keep shadows in
/// memory, and have methods that end only when they are cancelled.
final class InteropServers: Sendable {
  /// Counts the calls of methods that end only when they are cancelled.
  struct Hung: Equatable { var begun = 0, ended = 0 }

  let authority: TestAuthority
  /// The second server accepts clients without a certificate, pings often, and shuts down on
  /// request.
  let ordinary, draining: Server
  private let hung = Locked(Hung())
  private let shadows = Locked<[[UInt8]: [UInt8]]>([:])
  private let group = EventLoopGroup(count: 2)

  static let permissions = PermissionTable(
    [
      SlaveCloudMethods.slaveStatus.name: [.master],
      SlaveCloudMethods.listShadows.name: [.master],
      SlaveCloudMethods.putShadow.name: [.master],
      SlaveCloudMethods.getShadow.name: [.master],
      SlaveCloudMethods.deleteShadows.name: [.operator],
      ImageUserMethods.queryImages.name: [.master],
      ImageUserMethods.getFile.name: [.master],
      ImageUserMethods.userStatus.name: [.master],
    ],
    open: [KeyControlMethods.join.name])

  init() throws {
    let authority = try TestAuthority()
    self.authority = authority
    var logger = Logger(label: "interop-tests")
    logger.logLevel = .critical
    let drain = Locked<Server?>(nil)
    let hung = self.hung
    let shadows = self.shadows
    let group = self.group
    let start = { (node: String, isDraining: Bool) throws -> Server in
      var configuration = ServerConfiguration(
        address: Address(host: "127.0.0.1", port: 0), cluster: "test")
      configuration.permissions = Self.permissions
      // Do not fail on slow machines.
      configuration.limits.handshakeMilliseconds = 60_000
      // Ping often, so that a test can see the client's pongs.
      if isDraining {
        configuration.limits.keepaliveMilliseconds = 200
        configuration.limits.keepaliveTimeoutMilliseconds = 4000
      }
      var router = Router()
      Self.shadowRoutes(&router, shadows)
      Self.otherRoutes(&router, hung, drain)
      let server = Server(
        configuration: configuration,
        tls: try .server(authority.credentials(.slave, node), allowsAnonymousClients: isDraining),
        router: router, group: group, logger: logger)
      try server.start()
      return server
    }
    ordinary = try start("scs-1", false)
    draining = try start("scs-2", true)
    drain.withLock { $0 = draining }
  }

  var hungCalls: Hung { hung.withLock { $0 } }

  func stop() async {
    await ordinary.shutdown(graceMilliseconds: 0)
    await draining.shutdown(graceMilliseconds: 0)
  }

  private static func shadowRoutes(_ router: inout Router, _ shadows: Locked<[[UInt8]: [UInt8]]>) {
    router.unary(SlaveCloudMethods.listShadows) { request, context in
      ListShadowsReply(names: [request.after, Array(context.identity.uri.utf8)])
    }
    router.streaming(SlaveCloudMethods.putShadow) { call in
      let header = try await call.receiveMessage()
      let body = try await call.receiveBulk(count: header.bodyBytes, maximum: 64 << 20)
      // The name must be a prefix of the body's digest, so that the server checks the bytes.
      guard Array(sha256(body).prefix(16)) == header.name else {
        throw RPCError(
          .invalidArgument, "the body does not match its name", reason: .digestMismatch)
      }
      let reply = PutShadowReply(
        existed: shadows.withLock { $0.updateValue(body, forKey: header.name) } != nil)
      try await call.send(reply)
    }
    router.streaming(SlaveCloudMethods.getShadow) { call in
      let request = try await call.receiveMessage()
      guard let body = shadows.withLock({ $0[request.names.first ?? []] }) else {
        throw RPCError(.noSuchShadow, "no shadow has this name")
      }
      try await call.send(GetShadowHeader(bodyBytes: UInt64(body.count)))
      try await call.send(bulk: body)
    }
    router.unary(SlaveCloudMethods.deleteShadows) { _, _ in Empty() }
  }

  private static func otherRoutes(
    _ router: inout Router, _ hung: Locked<Hung>, _ drain: Locked<Server?>
  ) {
    router.streaming(ImageUserMethods.queryImages) { call in
      var rank: UInt32 = 0
      while let part = try await call.receive() {
        switch part {
        case .message(let header):
          rank += 1
          let result = QueryResult(rank: rank, fileBytes: header.fileBytes)
          try await call.send(QueryReply(content: .result(result)))
        case .bulk(let bytes): try await call.send(bulk: bytes)
        }
      }
    }
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
      try await hang(hung)
      return SlaveStatusReply()
    }
    // Never reads, so all data stays in its window.
    router.streaming(ImageUserMethods.getFile) { _ in try await hang(hung) }
    router.unary(KeyControlMethods.join) { _, _ in JoinReply() }
    router.unary(ImageUserMethods.userStatus) { _, _ in
      guard let server = drain.withLock({ $0 }) else { return NodeStatusReply() }
      Task { await server.shutdown(graceMilliseconds: 120_000) }
      return NodeStatusReply()
    }
  }

  private static func hang(_ hung: Locked<Hung>) async throws {
    hung.withLock { $0.begun += 1 }
    defer { hung.withLock { $0.ended += 1 } }
    try await Task.sleep(for: .seconds(3600))
  }
}
