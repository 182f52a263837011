import Base
import Messages
import RPC
import SiteClient
import Terminal

/// A handle with which a command calls one daemon, or the leading master. It applies the
/// `--timeout` option, and can turn RPC errors into messages that name the failed action. For the
/// owner's and the user's daemon, commands have a `Site`.
package struct Remote: Sendable {
  enum Route {
    case channel(Channel)
    case leader(ServiceClient)
  }

  /// The connection to the cluster, which stays open as long as this value exists.
  package let cluster: ClusterConnection
  package let role: Role
  let route: Route

  package var timeouts: CallTimeouts { cluster.timeouts }

  /// Sends one request to the daemon, and returns its single reply.
  ///
  /// If `action` is given, such as "listing the keys", an `RPCError` is thrown as a
  /// `CommandFailure` that names the action. `seconds` is the timeout unless the person has set
  /// `--timeout`.
  package func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String? = nil,
    seconds: Int = CallTimeouts.smallSeconds
  ) async throws -> Reply {
    let options = CallOptions(timeout: timeouts.seconds(seconds))
    return try await run(during: action, isRepeatable: method.idempotency != .unknown) {
      switch route {
      case .channel(let channel): try await channel.unary(method, request, options)
      case .leader(let client): try await client.unary(method, request, options)
      }
    }
  }

  /// Sends one request to the daemon, lets `receive` read the replies, and returns its result.
  ///
  /// If the daemon is lost and another daemon of the site takes over, `receive` runs again and gets
  /// all replies from the start. It must then skip the replies that it has handled already.
  ///
  /// If `action` is given, such as "listing the keys", an `RPCError` is thrown as a
  /// `CommandFailure` that names the action. A nil `timeout` means `--timeout`, by default 30
  /// seconds.
  package func stream<Request, Reply, Value>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String? = nil,
    timeout: Duration? = nil,
    _ receive: (ClientCall<Request, Reply>) async throws -> Value
  ) async throws -> Value {
    try await run(during: action, isRepeatable: method.idempotency != .unknown) {
      let call = try await open(method, timeout: timeout ?? timeouts.small)
      defer { call.cancel() }
      try await call.sendLast(request)
      return try await receive(call)
    }
  }

  package func open<Request, Reply>(
    _ method: Method<Request, Reply>, timeout: Duration
  ) async throws(RPCError) -> ClientCall<Request, Reply> {
    switch route {
    case .channel(let channel): try await channel.open(method, CallOptions(timeout: timeout))
    case .leader(let client): try await client.open(method, CallOptions(timeout: timeout))
    }
  }

  /// Runs `body`, which makes an RPC call to this daemon.
  ///
  /// - Parameters:
  ///   - action: a phrase such as "listing the keys". If it is given, an `RPCError` is thrown as a
  ///     `CommandFailure` that names the action.
  ///   - isRepeatable: whether the call may safely run twice. If so, and the daemon is lost during
  ///     the call, `body` runs again with another daemon of the same role.
  ///   - body: makes the call, and returns the result.
  private func run<Value>(
    during action: String?, isRepeatable: Bool, _ body: () async throws -> Value
  ) async throws
    -> Value
  {
    var takeovers = if case .channel(let channel) = route, channel.hasStandIns { 2 } else { 0 }
    while true {
      do { return try await body() } catch let error as RPCError {
        if error.code == .unavailable, !error.isAnswer, !error.wasNotStarted, takeovers > 0,
          isRepeatable
        {
          takeovers -= 1
          continue
        }
        guard let action else { throw error }
        throw CommandFailure(error, during: action)
      }
    }
  }
}

/// Calls to the leading master that several commands make.
extension Remote {
  package func clusterStatus() async throws -> ClusterStatusReply {
    try await call(MasterCloudMethods.clusterStatus, Empty(), during: "getting the cluster's state")
  }

  package func slave(_ node: String) async throws -> SlaveHealth {
    guard let slave = try await clusterStatus().slaves.first(where: { $0.node == node }) else {
      throw CommandFailure(
        .notFound, "the master knows no slave '\(node)'",
        advice: "'sfmedir admin node list' lists the slaves")
    }
    return slave
  }

}
