import Base
import Messages

/// One method of a server.
struct Route: Sendable {
  /// Starts a call that has passed all checks.
  typealias Start = @Sendable (Stream, CallContext, Server, _ route: Int) -> Void
  let name: String
  let idempotency: Idempotency
  let start: Start
}

/// The RPC methods that a server offers, each with its handler.
public struct Router: Sendable {
  private(set) var routes: [Route] = []

  public init() {}

  public var methods: [String] { routes.map(\.name).sorted() }

  /// Registers the handler of a method that takes one message and returns one.
  public mutating func unary<Request, Reply>(
    _ method: Method<Request, Reply>,
    _ body: @escaping @Sendable (Request, CallContext) async throws -> Reply
  ) {
    precondition(!method.clientStreams && !method.serverStreams, "\(method.name) streams")
    add(method) { stream, context, server, route in
      let call = UnaryInvocation(context: context, server: server, route: route, body: body)
      stream.served = call
      stream.receiver = call
    }
  }

  /// Registers the handler of a method that streams in at least one direction. The call ends when
  /// `body` returns or throws.
  public mutating func streaming<Request, Reply>(
    _ method: Method<Request, Reply>,
    _ body: @escaping @Sendable (ServerCall<Request, Reply>) async throws -> Void
  ) {
    precondition(method.clientStreams || method.serverStreams, "\(method.name) does not stream")
    add(method) { stream, context, server, route in
      let call = ServedCall(context: context, server: server, route: route)
      stream.served = call
      stream.connection.load.callBegan()
      let task = Task.immediate(executorPreference: stream.loop) { @Sendable in
        do {
          if let audit = context.callAudit {
            try await audit.run(context) {
              try await body(ServerCall(context: context, stream: stream))
            }
          } else {
            try await body(ServerCall(context: context, stream: stream))
          }
          stream.loop.execute { stream.connection.finish(stream, nil) }
        } catch {
          let answer = call.answer(to: error)
          stream.loop.execute { stream.connection.finish(stream, answer) }
        }
        stream.connection.load.callReturned()
      }
      call.watch(task, stream)
    }
  }

  private mutating func add<Request, Reply>(
    _ method: Method<Request, Reply>, _ start: @escaping Route.Start
  ) {
    precondition(!routes.contains { $0.name == method.name }, "\(method.name) is registered twice")
    routes.append(Route(name: method.name, idempotency: method.idempotency, start: start))
  }
}
