import Base
import CWire
import Messages

/// Lists a server's methods, their types and their figures for operators.
final class ReflectionService: Sendable {
  private struct Served {
    let methods: [String]
    let permissions: PermissionTable
    let metrics: MethodMetrics
  }

  private static let maximumNames = 64
  private let served = Locked<Served?>(nil)

  init() {}

  /// Called by the server, which knows all methods and the permissions in force.
  func bind(methods: [String], permissions: PermissionTable, metrics: MethodMetrics) {
    served.withLock {
      $0 = Served(methods: methods, permissions: permissions, metrics: metrics)
    }
  }

  private func current() throws(RPCError) -> Served {
    guard let served = served.withLock({ $0 }) else {
      throw RPCError(.internalError, "this router belongs to no server yet")
    }
    return served
  }

  // MARK: the methods

  func listMethods() throws(RPCError) -> ListMethodsReply {
    let served = try current()
    let compiled = Self.compiledMethods()
    return ListMethodsReply(
      methods: served.methods.map { name in
        var method = compiled[name] ?? Self.unknown(name)
        method.roles = served.permissions.roles(of: name).map(\.rawValue).sorted()
        method.open = served.permissions.isOpen(name)
        return method
      })
  }

  func describeTypes(_ request: DescribeTypesRequest) throws(RPCError) -> DescribeTypesReply {
    guard (1...Self.maximumNames).contains(request.names.count) else {
      throw RPCError(
        .invalidArgument, "1 to \(Self.maximumNames) names of types, not \(request.names.count)")
    }
    return try CompiledTypes.describe(request.names)
  }

  func methodMetrics() throws(RPCError) -> MethodMetricsReply {
    MethodMetricsReply(methods: try current().metrics.snapshot().map(Self.figures))
  }

  // MARK: descriptions

  private static func compiledMethods() -> [String: MethodDescription] {
    var methods: [String: MethodDescription] = [:]
    for index in 0..<sfm_registered_method_count {
      let entry = sfm_registered_method_at(index).pointee
      let service = entry.service.pointee
      var method = MethodDescription(
        service: String(cString: service.name), name: String(cString: entry.method),
        clientStreams: entry.client_streams != 0, serverStreams: entry.server_streams != 0,
        idempotency: MethodIdempotency(rawValue: UInt32(entry.idempotency)))
      for index in 0..<Int(service.n_methods) {
        let types = service.methods[index]
        guard String(cString: types.name) == method.name else { continue }
        method.requestType = String(cString: types.input.pointee.name)
        method.replyType = String(cString: types.output.pointee.name)
      }
      methods["\(method.service)/\(method.name)"] = method
    }
    return methods
  }

  /// Describes a method that is in no schema. Only tests have some.
  private static func unknown(_ fullName: String) -> MethodDescription {
    let parts = fullName.split(separator: "/", maxSplits: 1).map(String.init)
    return MethodDescription(service: parts.first ?? "", name: parts.last ?? "")
  }

  private static func figures(_ snapshot: MethodMetricsSnapshot) -> MethodFigures {
    func nanoseconds(_ microseconds: Double) -> UInt64 { UInt64((microseconds * 1000).rounded()) }
    return MethodFigures(
      method: snapshot.method,
      calls: snapshot.calls,
      inFlight: snapshot.inFlight,
      statuses: snapshot.statuses.sorted { $0.key.rawValue < $1.key.rawValue }.map {
        StatusCount(status: $0.key.rawValue, calls: $0.value)
      },
      receivedBytes: snapshot.receivedBytes,
      sentBytes: snapshot.sentBytes,
      p50Nanoseconds: nanoseconds(snapshot.p50Microseconds),
      p90Nanoseconds: nanoseconds(snapshot.p90Microseconds),
      p99Nanoseconds: nanoseconds(snapshot.p99Microseconds),
      maximumNanoseconds: nanoseconds(snapshot.maximumMicroseconds))
  }
}

extension Router {
  /// Adds the reflection service. The server that takes this router provides its data.
  public mutating func addReflection() {
    let service = ReflectionService()
    unary(ReflectionMethods.listMethods) { _, _ in try service.listMethods() }
    unary(ReflectionMethods.describeTypes) { request, _ in try service.describeTypes(request) }
    unary(ReflectionMethods.methodMetrics) { _, _ in try service.methodMetrics() }
    unary(ReflectionMethods.version) { _, _ in VersionReply(version: Build.version) }
    reflection = service
  }
}
