import Base
import Logging
import Messages
import SiteMessages

@testable import RPC
@testable import Transport

/// Methods of `FuzzServer` that return what they receive.
enum EchoMethods {
  static let echoOnce = Method<KeptQuery, KeptQuery>(
    "sfmedir.v1.Echo/EchoOnce", clientStreams: false, serverStreams: false,
    idempotency: .noSideEffects)
  static let echoBulk = Method<GetShadowHeader, GetShadowHeader>(
    "sfmedir.v1.Echo/EchoBulk", clientStreams: true, serverStreams: true,
    idempotency: .noSideEffects)
}

/// A server without sockets, in simulated time, with a route of each shape. Its behaviour depends
/// only on the input.
final class FuzzServer {
  let time = SimulatedTime(random: SplitMix64(seed: 1))
  let loop: EventLoop
  let server: Server

  init(limits: ConnectionLimits = FuzzServer.limits) {
    loop = EventLoop(simulation: time)
    time.ambient = loop
    var configuration = ServerConfiguration(
      address: Address(host: "127.0.0.1", port: 0), cluster: "test")
    configuration.limits = limits
    configuration.permissions = PermissionTable([
      EchoMethods.echoOnce.name: [.master], SlaveCloudMethods.listShadows.name: [.master],
      SlaveCloudMethods.putShadow.name: [.master], SlaveCloudMethods.getShadow.name: [.master],
      EchoMethods.echoBulk.name: [.master],
    ])
    server = Server(
      inProcess: configuration, router: Self.router, group: EventLoopGroup(loops: [loop]),
      logger: Self.logger)
  }

  static var logger: Logger {
    var logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }
    logger.logLevel = .critical
    return logger
  }

  /// Small limits, so that short inputs reach them.
  static var limits: ConnectionLimits {
    var limits = ConnectionLimits()
    limits.maximumFrameBytes = 64 << 10
    limits.streamWindowBytes = 32 << 10
    limits.connectionWindowBytes = 64 << 10
    limits.maximumStreams = 8
    limits.bulkPieceBytes = 8 << 10
    limits.outputHighWaterBytes = 16 << 10
    return limits
  }

  private static var router: Router {
    var router = Router()
    router.unary(EchoMethods.echoOnce) { request, _ in request }
    router.unary(SlaveCloudMethods.listShadows) { request, _ in
      ListShadowsReply(names: [request.after])
    }
    router.streaming(SlaveCloudMethods.putShadow) { call in
      let header = try await call.receiveMessage()
      let body = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 20)
      try await call.send(PutShadowReply(existed: body.count.isMultiple(of: 2)))
    }
    router.streaming(SlaveCloudMethods.getShadow) { call in
      let request = try await call.receiveMessage()
      let header = GetShadowHeader(bodyBytes: UInt64(request.names.first?.first ?? 0) << 10)
      try await call.send(header)
      try await call.send(bulk: [UInt8](repeating: 9, count: Int(header.bodyBytes)))
    }
    router.streaming(EchoMethods.echoBulk) { call in
      while let part = try await call.receive() {
        switch part {
        case .message(let header): try await call.send(header)
        // Some handlers answer before they have read everything.
        case .bulk(let bytes) where bytes.first == 0xee: return
        case .bulk(let bytes): try await call.send(bulk: bytes)
        }
      }
    }
    return router
  }

  /// Connects a peer whose identity is known.
  func connect() -> (ScriptedTransport, Connection) {
    let transport = ScriptedTransport(loop: loop)
    server.serve(transport)
    guard let connection = transport.owner as? Connection else {
      preconditionFailure("the server refused the transport")
    }
    return (transport, connection)
  }

  /// Runs all work that is due now.
  func run() { _ = time.run(until: { true }) }

  /// Ends the simulation.
  func stop() { time.end() }
}
