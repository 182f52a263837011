import Logging
import Messages
import RPC
import SiteMessages

/// The methods of the benchmark. No daemon serves them, so they have no schema. They borrow two
/// messages of the archive that have a single field.
enum EchoMethods {
  /// Returns its request, whose `queryID` is the payload.
  static let echoOnce = Method<KeptQuery, KeptQuery>(
    "sfmedir.v1.Echo/EchoOnce", clientStreams: false, serverStreams: false,
    idempotency: .noSideEffects)
  /// Takes a header message, then the body as bulk. Returns both when the whole body has arrived.
  static let echoBulk = Method<GetShadowHeader, GetShadowHeader>(
    "sfmedir.v1.Echo/EchoBulk", clientStreams: true, serverStreams: true,
    idempotency: .noSideEffects)
}

/// Returns what it receives.
enum EchoService {
  static let maximumBulkBytes = 64 << 20

  static let permissions = PermissionTable([
    EchoMethods.echoOnce.name: [.master],
    EchoMethods.echoBulk.name: [.master],
  ])

  static var router: Router {
    var router = Router()
    router.unary(EchoMethods.echoOnce) { request, _ in request }
    router.streaming(EchoMethods.echoBulk) { call in
      let header = try await call.receiveMessage()
      let body = try await call.receiveBulk(count: header.bodyBytes, maximum: maximumBulkBytes)
      try await call.send(header)
      try await call.send(bulk: body)
    }
    return router
  }

  static func server(
    _ tls: TLSContext, port: UInt16, group: EventLoopGroup,
    change: (inout ServerConfiguration) -> Void = { _ in }
  ) throws -> Server {
    var configuration = ServerConfiguration(
      address: Address(host: "127.0.0.1", port: port), cluster: CertificateFolder.cluster)
    configuration.permissions = permissions
    configuration.maximumConnections = 20_000
    configuration.maximumConnectionsOfCaller = 20_000
    configuration.maximumHandshakes = 20_000
    change(&configuration)
    let server = Server(
      configuration: configuration, tls: tls, router: router, group: group, logger: quietLogger)
    try server.start()
    return server
  }

  static var quietLogger: Logger {
    var logger = Logger(label: "rpc-bench")
    logger.logLevel = .error
    return logger
  }

  static func channel(_ tls: TLSContext, port: UInt16, group: EventLoopGroup) -> Channel {
    Channel(
      address: Address(host: "127.0.0.1", port: port), tls: tls,
      expecting: PeerExpectation(cluster: CertificateFolder.cluster, role: .slave), group: group,
      logger: quietLogger)
  }
}
