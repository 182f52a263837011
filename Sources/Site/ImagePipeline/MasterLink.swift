import Base
import Enrollment
import Messages
import RPC

/// Tracks whether a leading master answers, so that calls need not wait through an outage
/// (docs/design/cache.md#without-the-masters).
public final class MasterLink: Sendable {
  private let known = Locked<RPCError?>(nil)
  private let changes = Broadcast()

  private static let probeTimeout = Duration.seconds(1)
  /// How long probes must fail to count as an outage: longer than an election or the restart of a
  /// master.
  private static let failing = Duration.seconds(3)
  /// How long the user's daemon trusts its cache without hearing from the masters what has changed.
  public static let silence = Duration.seconds(5)
  /// How long after its arrival a call waits for the end of an outage, because the masters may have
  /// just returned.
  private static let maximumWait = Duration.seconds(1)

  public init() {}

  /// The error `MastersUnreachable` with its cause during an outage of the masters, or nil while a
  /// master answers.
  public var outage: RPCError? { known.withLock { $0 } }

  /// Starts the worker that probes the leading master at the given interval. An outage begins when
  /// the probes have found no leader for 3 seconds, and ends with the next answer.
  ///
  /// - Parameter probe: a function that calls the leader, and throws if that fails. It gets the
  ///   timeout for its call, and whether the leader was reachable at the last probe.
  public func start(
    on workers: Workers, every interval: Duration,
    probe: @escaping @Sendable (Duration, _ wasAnswered: Bool) async throws -> Void
  ) {
    var firstFailure: Instant?
    var timeout = Self.probeTimeout
    var since = Runtime.clock.wallTime()

    workers.start(Worker("link", every: interval)) { [self] in
      var failure: RPCError?
      do { try await probe(timeout, firstFailure == nil) } catch {
        failure = RPCError(answering: error)
      }
      // A slow master proves nothing, and one that refuses this daemon is no outage.
      if failure?.code == .deadlineExceeded, failure?.wasNotStarted == false {
        timeout = min(timeout * 2, Self.probeTimeout * 8)

        return .after(.milliseconds(100))
      }
      timeout = Self.probeTimeout
      guard let failure, [.unavailable, .deadlineExceeded].contains(failure.code) else {
        firstFailure = nil
        since = Runtime.clock.wallTime()

        note(nil)
        return failure == nil ? .idle : .after(.seconds(1))
      }
      firstFailure = firstFailure ?? .now

      if let firstFailure, firstFailure + Self.failing <= .now {
        note(
          RPCError(
            .mastersUnreachable,
            "no leading master has answered since \(timeText(since)): "
              + failure.message.shortened(toBytes: 200)))
      }
      return .after(.milliseconds(100))
    }
  }

  package func note(_ outage: RPCError?) {
    let before = known.withLock { exchange(&$0, with: outage) }
    if (before == nil) != (outage == nil) { changes.signal() }
  }

  /// Returns at once if the masters are reachable. During an outage, waits for their return, and
  /// throws `MastersUnreachable` if they do not return in time. The wait ends one second after the
  /// arrival of the client's request that `context` describes.
  public func require(_ context: CallContext) async throws(RPCError) {
    let seen = changes.count
    if outage == nil { return }
    let waited = Instant.now - Instant(nanoseconds: context.arrivalNanoseconds)
    await changes.wait(after: seen, atMost: Self.maximumWait - waited)
    if let outage { throw outage }
  }

  /// Runs `body`, but cancels it and throws ``outage`` as soon as the masters become unreachable.
  public func run<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value)
    async throws -> Value
  {
    if let outage { throw outage }
    return try await withThrowingTaskGroup(of: Value?.self) { group in
      defer { group.cancelAll() }
      group.addTask { try await body() }
      group.addTask { [self] in
        while case let seen = changes.count, !Task.isCancelled {
          if let outage { throw outage }
          await changes.wait(after: seen, atMost: Self.silence)
        }
        return nil
      }
      for try await case let value? in group { return value }
      throw CancellationError()
    }
  }
}
