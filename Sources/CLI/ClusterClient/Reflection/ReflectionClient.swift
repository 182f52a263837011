import Messages
import RPC
import Terminal

/// A daemon's reply, or why there is none.
package struct DaemonAnswer<Value: Sendable>: Sendable {
  package let target: DaemonTarget
  package let result: Result<Value, RPCError>
}

extension DaemonTarget {
  package func methods(timeout: Duration) async throws(RPCError) -> [MethodDescription] {
    try await channel.unary(
      ReflectionMethods.listMethods, Empty(), CallOptions(timeout: timeout)
    ).methods
  }

  /// Describes these types and all types that they refer to.
  package func schema(of types: [String], timeout: Duration) async throws -> Schema {
    let request = DescribeTypesRequest(names: Set(types).sorted())
    let reply = try await channel.unary(
      ReflectionMethods.describeTypes, request, CallOptions(timeout: timeout))
    do {
      return try Schema(reply)
    } catch {
      throw CommandFailure(
        .internalError, "\(title) sent an invalid type description: \(error)",
        advice: "the called daemon's log has the details")
    }
  }
}

extension DaemonDirectory {
  /// The daemon that the options name; without options one of each role.
  package func targets(_ options: DaemonOptions, everySlave: Bool) async throws -> [DaemonTarget] {
    if let chosen = try await chosen(options) { return [chosen] }
    // A silent master is queried as well, so the user learns about it.
    let slaves = (try? await slaves()) ?? []
    return configured + (everySlave ? slaves[...] : slaves.prefix(1))
  }

  /// Asks all targets concurrently.
  package static func ask<Value: Sendable>(
    _ targets: [DaemonTarget],
    _ question: @escaping @Sendable (DaemonTarget) async throws(RPCError) -> Value
  ) async -> [DaemonAnswer<Value>] {
    await targets.concurrentMap { target in
      DaemonAnswer(
        target: target,
        result: await outcome { () async throws(RPCError) in try await question(target) })
    }
  }

  /// Finds the daemon that has this method.
  ///
  /// - Parameter mustBeOne: If true, several daemons with the method are an error. Otherwise takes
  ///   the first.
  /// - Returns: Nil if no daemon that replied has the method.
  package static func find(
    _ name: String, in answers: [DaemonAnswer<[MethodDescription]>], mustBeOne: Bool
  ) throws(CommandFailure) -> (DaemonTarget, MethodDescription)? {
    var found: [(target: DaemonTarget, method: MethodDescription)] = []
    for answer in answers {
      guard case .success(let methods) = answer.result else { continue }
      found += MethodDescription.named(name, in: methods).map { (answer.target, $0) }
    }
    let names = Set(found.map(\.method.fullName)).sorted()
    guard names.count <= 1 else {
      throw CommandFailure(
        .usage, "'\(name)' is ambiguous: \(names.joined(separator: " or "))",
        advice: "give the full name, and a daemon with --node")
    }
    guard found.count <= 1 || !mustBeOne else {
      throw CommandFailure(
        .usage,
        "\(names[0]) is offered by \(found.map(\.target.title).joined(separator: ", "))",
        advice: "choose one with --node or --address")
    }
    return found.first
  }

  /// The failure if no daemon has what was asked for, possibly because some did not reply.
  package static func nothing<Value>(
    named name: String, _ what: String, _ answers: [DaemonAnswer<Value>]
  ) -> CommandFailure {
    let failures = answers.compactMap { answer -> CommandFailure? in
      guard case .failure(let error) = answer.result else { return nil }
      return CommandFailure(error, during: answer.target.title)
    }
    if failures.count == answers.count, let first = failures.first { return first }
    let missing = failures.map(\.message).joined(separator: "; ")
    return CommandFailure(
      .notFound, "no daemon has a \(what) '\(name)'" + (missing.isEmpty ? "" : " (\(missing))"),
      advice: "'sfmedir rpc list' lists the methods", code: "NO_SUCH_METHOD")
  }
}
