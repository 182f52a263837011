import Base
import Messages

/// gRPC's health service (grpc.health.v1): whether this server and its services take calls.
///
/// The empty name stands for the whole server. The first status is NOT_SERVING.
public final class HealthService: Sendable {
  private struct Watcher {
    let service: String
    let caller: Identity?
    var sent: ServingStatus?
    var waiting: UnsafeContinuation<ServingStatus?, Never>?
  }

  private struct State {
    /// Full names of the services, and the empty name.
    let services: Set<String>
    /// The status of the server and all its services.
    var status = ServingStatus.notServing
    var isShutDown = false
    var watchers: [UInt64: Watcher] = [:]
    var lastWatcher: UInt64 = 0

    /// What to send to a watcher: a status, or nil to end its call. No value if it must wait.
    mutating func nextStatus(for id: UInt64) -> ServingStatus?? {
      guard let watcher = watchers[id] else { return .some(nil) }
      let status = services.contains(watcher.service) ? status : .serviceUnknown
      if status != watcher.sent {
        watchers[id]?.sent = status
        return status
      }
      return isShutDown ? .some(nil) : nil
    }
  }

  /// The longest name that can be watched. No service has a longer one, and the name is kept while
  /// it is watched.
  private static let longestNameBytes = 256

  private let maximumWatchers: Int
  private let maximumWatchersOfCaller: Int
  private let state: Locked<State>

  /// Creates the gRPC health service of a server. Its method Watch streams each change of the
  /// status to a caller.
  ///
  /// - Parameters:
  ///   - services: the full names of the server's services, like "sfmedir.v1.MasterCloud".
  ///   - maximumWatchers: the most open calls of Watch. Further ones are refused with
  ///     RESOURCE_EXHAUSTED.
  ///   - maximumWatchersOfCaller: the most open calls of Watch from one identity.
  public init(
    services: [String] = [], maximumWatchers: Int = 256, maximumWatchersOfCaller: Int = 32
  ) {
    self.maximumWatchers = maximumWatchers
    self.maximumWatchersOfCaller = maximumWatchersOfCaller
    state = Locked(State(services: Set(services + [""])))
  }

  /// Sets the health status of the server and of all its services, and sends it to the callers of
  /// the streaming method Watch. A slow caller gets only the latest status. After ``shutDown()``
  /// the status no longer changes.
  public func setAll(_ status: ServingStatus) {
    change { if !$0.isShutDown { $0.status = status } }
  }

  /// Sets the server's health status to NOT_SERVING permanently. Each open call of the streaming
  /// method Watch sends this status and then ends.
  public func shutDown() {
    change { state in
      state.status = .notServing
      state.isShutDown = true
    }
  }

  private func change(_ body: (inout State) -> Void) {
    let due = state.withLock { state in
      body(&state)
      var due: [(UnsafeContinuation<ServingStatus?, Never>, ServingStatus?)] = []
      for (id, watcher) in state.watchers {
        guard let waiting = watcher.waiting, let status = state.nextStatus(for: id) else {
          continue
        }
        state.watchers[id]?.waiting = nil
        due.append((waiting, status))
      }
      return due
    }
    for (waiting, status) in due { waiting.resume(returning: status) }
  }

  // MARK: the methods

  func check(_ request: HealthCheckRequest) throws -> HealthCheckResponse {
    let status = state.withLock { $0.services.contains(request.service) ? $0.status : nil }
    guard let status else {
      throw RPCError(.notFound, "this server has no service '\(request.service.prefix(100))'")
    }
    return HealthCheckResponse(status: status)
  }

  func watch(_ call: ServerCall<HealthCheckRequest, HealthCheckResponse>) async throws {
    let request = try await call.receiveMessage()
    guard request.service.utf8.count <= Self.longestNameBytes else {
      throw RPCError(
        .invalidArgument, "a service's name has at most \(Self.longestNameBytes) bytes")
    }
    let id = try beginWatching(request.service, call.context.caller)
    defer { endWatching(id) }
    // End with success: an error could overtake the last status, which the reader would then drop.
    while let status = await next(id) { try await call.send(HealthCheckResponse(status: status)) }
    try Task.checkCancellation()
  }

  private func beginWatching(
    _ service: String, _ caller: Identity?
  ) throws(RPCError) -> UInt64 {
    let id = state.withLock { state -> UInt64? in
      let own = state.watchers.values.count { $0.caller == caller }
      guard state.watchers.count < maximumWatchers, own < maximumWatchersOfCaller else {
        return nil
      }
      state.lastWatcher += 1
      state.watchers[state.lastWatcher] = Watcher(service: service, caller: caller)
      return state.lastWatcher
    }
    guard let id else {
      throw RPCError(.overloaded, "too many calls of Watch")
    }
    return id
  }

  private func endWatching(_ id: UInt64) {
    let watcher = state.withLock { $0.watchers.removeValue(forKey: id) }
    watcher?.waiting?.resume(returning: nil)
  }

  /// The next status to send; nil if the watch is over or its caller is gone.
  private func next(_ id: UInt64) async -> ServingStatus? {
    await withTaskCancellationHandler {
      await withUnsafeContinuation { waiting in
        let status = state.withLock { state -> ServingStatus?? in
          let status = state.nextStatus(for: id)
          if status == nil { state.watchers[id]?.waiting = waiting }
          return status
        }
        if let status { waiting.resume(returning: status) }
      }
    } onCancel: {
      endWatching(id)
    }
  }

  /// The number of open calls of Watch, for tests.
  var watcherCount: Int { state.withLock { $0.watchers.count } }
}

extension Router {
  /// Adds gRPC's health service.
  public mutating func addHealth(_ health: HealthService) {
    unary(HealthMethods.check) { request, _ in try health.check(request) }
    streaming(HealthMethods.watch) { call in try await health.watch(call) }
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
