import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct RPCHealthCommand: DaemonCommand {
  static let configuration = CommandConfiguration(
    commandName: "health",
    abstract: "Check whether daemons accept calls, once or continuously.",
    discussion: """
      Without --node or --address, checks all daemons. Give a service's full name \
      ("sfmedir.v1.MasterCloud"); without one, checks the whole daemon.

      EXAMPLE
        sfmedir rpc health
        sfmedir rpc health sfmedir.v1.MasterCloud --watch

      JSON: a line {"type":"health"} for each daemon with role, node, address, service, status \
      (SERVING, NOT_SERVING, SERVICE_UNKNOWN, UNREACHABLE), problem; with --watch also for each \
      change.

      Exit codes: 0 all are serving; 1 some are not; 66 no daemon has the service; 69 no daemon \
      replies; see docs/command-line.md. With --watch: 0 or 1 after --timeout, or 130.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var daemon: DaemonOptions

  @Argument(help: "The service (default: the whole daemon).") var service: String = ""

  @Flag(help: "Report each change until interrupted, or for --timeout seconds.")
  var watch = false

  var waitsForEvents: Bool { watch }

  func execute(_ output: Output) async throws -> ExitStatus {
    let targets = try await targets(output, everySlave: true)
    if watch {
      let end = connection.timeout.map {
        SystemClock().monotonicNanoseconds() + UInt64($0) * 1_000_000_000
      }
      let observations = await HealthWatch(service: service, endNanoseconds: end).run(targets) {
        output.emit($0.line(service: service))
        output.print(
          "\(Units.time(milliseconds: SystemClock().wallMilliseconds()))  \($0.target.title)  "
            + printable($0.text))
      }
      return observations.allSatisfy(\.isServing) ? .success : .someFailed
    }
    let observations = await targets.concurrentMap { [service, timeout] target in
      await HealthObservation.check(target, service, timeout)
    }
    return try report(observations, output)
  }

  private func report(
    _ observations: [HealthObservation], _ output: Output
  ) throws -> ExitStatus {
    let failures = observations.compactMap(\.failure)
    if failures.count == observations.count, let first = failures.first { throw first }
    // Only some daemons have the service, unless one was selected.
    let known = observations.filter { $0.status != .serviceUnknown }
    guard known.contains(where: { $0.error == nil }) else {
      throw CommandFailure(
        .notFound, "no daemon has a service '\(service)'",
        advice: "'sfmedir rpc list' lists the services: the part before the '/'",
        code: "NO_SUCH_SERVICE")
    }
    var table = Table([
      .init("daemon"), .init("address"), .init("status"), .init("remark", isCut: true),
    ])
    for observation in known {
      let target = observation.target
      table.add([
        target.node.isEmpty ? target.role.rawValue : target.node, "\(target.address)",
        observation.name, observation.error?.message ?? "",
      ])
      output.emit(observation.line(service: service))
    }
    output.print(table)
    return known.allSatisfy(\.isServing) ? .success : .someFailed
  }
}

struct HealthObservation: Sendable {
  let target: DaemonTarget
  /// Nil if the daemon did not reply.
  var status: ServingStatus?
  var error: RPCError?

  var failure: CommandFailure? { error.map { CommandFailure($0, during: target.title) } }

  var isServing: Bool { status == .serving }

  var name: String {
    switch status {
    case nil: "UNREACHABLE"
    case .serving: "SERVING"
    case .notServing: "NOT_SERVING"
    case .serviceUnknown: "SERVICE_UNKNOWN"
    default: "UNKNOWN"
    }
  }

  var text: String { error.map { "\(name): \($0.message)" } ?? name }

  func line(service: String) -> JSONObject {
    var line: JSONObject = ["type": "health"]
    target.add(to: &line)
    line["service"] = .string(service)
    line["status"] = .string(name)
    line["problem"] = .string(error?.message ?? "")
    return line
  }

  static func check(
    _ target: DaemonTarget, _ service: String, _ timeout: Duration
  ) async -> HealthObservation {
    let request = HealthCheckRequest(service: service)
    do {
      let reply = try await target.channel.unary(
        HealthMethods.check, request, CallOptions(timeout: timeout))
      return HealthObservation(target: target, status: reply.status)
    } catch {
      if error.code == .notFound {
        return HealthObservation(target: target, status: .serviceUnknown)
      }
      return HealthObservation(target: target, error: error)
    }
  }
}

/// Watches the health of several daemons, also through restarts.
struct HealthWatch: Sendable {
  let service: String
  /// On the monotonic clock; nil runs until interrupted.
  let endNanoseconds: UInt64?
  /// The pause before an unreachable daemon is called again.
  var retryAfter = Duration.seconds(1)

  /// The longest call that a server allows.
  private static let longestCall = Duration.seconds(3600)

  /// Calls `report` for each daemon's first state and for each change. Returns the last states.
  func run(
    _ targets: [DaemonTarget], report: @escaping @Sendable (HealthObservation) -> Void
  ) async -> [HealthObservation] {
    let reporting = Locked(())
    return await targets.concurrentMap { target in
      await follow(target) { observation in reporting.withLock { _ in report(observation) } }
    }
  }

  private var remaining: Duration {
    guard let endNanoseconds else { return Self.longestCall }
    let now = SystemClock().monotonicNanoseconds()
    return min(
      Self.longestCall, .nanoseconds(endNanoseconds > now ? Int64(endNanoseconds - now) : 0))
  }

  private func follow(
    _ target: DaemonTarget, _ report: (HealthObservation) -> Void
  ) async -> HealthObservation {
    var last = HealthObservation(target: target)
    var isFirst = true
    func note(_ next: HealthObservation) {
      if isFirst || next.status != last.status { report(next) }
      (isFirst, last) = (false, next)
    }
    let request = HealthCheckRequest(service: service)
    while !Task.isCancelled, remaining > .zero {
      do throws(RPCError) {
        let call = try await target.channel.open(
          HealthMethods.watch, CallOptions(timeout: remaining))
        try await call.sendLast(request)
        while let reply = try await call.receiveMessage() {
          note(HealthObservation(target: target, status: reply.status))
        }
      } catch {
        // A deadline or cancellation of the watch says nothing about the daemon.
        if error.code == .deadlineExceeded && last.status != nil { continue }
        if error.code == .cancelled && Task.isCancelled { break }
        note(HealthObservation(target: target, error: error))
      }
      try? await Task.sleep(for: min(retryAfter, max(remaining, .zero)))
    }
    return last
  }
}
