import Base
import Messages

/// gRPC's health service (grpc.health.v1): tells clients whether this server takes calls.
///
/// A client asks for one of the server's services by name, or for the whole server with an empty
/// name. The status is NOT_SERVING until ``setAll(_:)`` changes it.
public final class HealthService: Sendable {
  private struct State {
    /// The status of the server and all its services.
    var status = ServingStatus.notServing
    var isShutDown = false
  }

  /// Full names of the services, and the empty name.
  private let services: Set<String>
  private let state = Locked(State())

  /// Creates the gRPC health service of a server.
  ///
  /// - Parameter services: the full names of the server's services, like "sfmedir.v1.MasterCloud".
  public init(services: [String] = []) {
    self.services = Set(services + [""])
  }

  /// Sets the health status of the server and of all its services. After ``shutDown()`` the status
  /// no longer changes.
  public func setAll(_ status: ServingStatus) {
    state.withLock { state in
      if !state.isShutDown { state.status = status }
    }
  }

  /// Sets the server's health status to NOT_SERVING permanently.
  public func shutDown() {
    state.withLock { state in
      state.status = .notServing
      state.isShutDown = true
    }
  }

  func check(_ request: HealthCheckRequest) throws -> HealthCheckResponse {
    guard services.contains(request.service) else {
      throw RPCError(.notFound, "this server has no service '\(request.service.prefix(100))'")
    }
    return HealthCheckResponse(status: state.withLock { $0.status })
  }
}

extension Router {
  /// Adds gRPC's health service.
  public mutating func addHealth(_ health: HealthService) {
    unary(HealthMethods.check) { request, _ in try health.check(request) }
  }

  /// Adds gRPC's health service for the services that the router already has.
  ///
  /// - Returns: the health service, whose first status is NOT_SERVING.
  public mutating func addHealth() -> HealthService {
    let health = HealthService(services: services)
    addHealth(health)
    return health
  }

  /// Full names of the services whose methods are registered.
  var services: [String] {
    Set(methods.compactMap { $0.split(separator: "/").first.map(String.init) }).sorted()
  }
}
