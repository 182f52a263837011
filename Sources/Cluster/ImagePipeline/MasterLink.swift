import Base
import Enrollment
import Messages
import RPC

/// Knows whether a leading master answers, so that calls need not wait through an outage
/// (docs/design/cache.md#without-the-masters).
public final class MasterLink: Sendable {
  private let known = Locked<RPCError?>(nil)
  private let changes = Broadcast()

  private static let probeTimeout = Duration.seconds(1)
  /// Probes fail this long before an outage: longer than an election or the restart of a master.
  private static let failing = Duration.seconds(3)
  /// How long an answer of the leader counts as a contact.
  public static let silence = Duration.seconds(5)
  /// How long a site goes on with what it has.
  public static let longestOutage = Duration.seconds(24 * 3600)
  /// A call waits this long from its arrival, because the masters may have just returned.
  private static let patience = Duration.seconds(1)

  public init() {}

  /// `MastersUnreachable` with the cause, or nil while a master answers.
  public var outage: RPCError? { known.withLock { $0 } }

  /// - Parameter probe: calls the leader. It gets a timeout, and whether the last one succeeded.
  public func start(
    on workers: Workers, every interval: Duration,
    probe: @escaping @Sendable (Duration, _ wasAnswered: Bool) async throws -> Void
  ) {
    var firstFailure: Instant?
    var timeout = Self.probeTimeout
    var since = Runtime.clock.wallMilliseconds()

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
        since = Runtime.clock.wallMilliseconds()

        note(nil)
        return failure == nil ? .idle : .after(.seconds(1))
      }
      firstFailure = firstFailure ?? .now

      if let firstFailure, firstFailure + Self.failing <= .now {
        note(
          RPCError(
            .mastersUnreachable,
            "no leading master has answered since \(timeText(milliseconds: since)): "
              + failure.message.shortened(toBytes: 200)))
      }
      return .after(.milliseconds(100))
    }
  }

  package func note(_ outage: RPCError?) {
    let before = known.withLock { exchange(&$0, with: outage) }
    if (before == nil) != (outage == nil) { changes.signal() }
  }

  /// Throws the ``outage``.
  public func require(_ context: CallContext) async throws(RPCError) {
    let seen = changes.count
    if outage == nil { return }
    let waited =
      Int64(clamping: Runtime.clock.monotonicNanoseconds())
      - Int64(clamping: context.arrivalNanoseconds)
    await changes.wait(after: seen, atMost: Self.patience - .nanoseconds(waited))
    if let outage { throw outage }
  }

  /// Runs `body`, but cancels it and throws as soon as there is an ``outage``.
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

  /// What a person must know about an answer from before an outage.
  public static func warning(asOf milliseconds: UInt64) -> String {
    "the masters do not answer, so this has only your site's own cases, as they were at "
      + timeText(milliseconds: milliseconds)
  }
}

extension ListSeriesReply {
  /// The error for a caller that cannot use a list from before an outage.
  public var outage: RPCError {
    RPCError(
      .mastersUnreachable,
      "no leading master has answered since \(timeText(milliseconds: asOfMilliseconds))"
        + (omittedFiles > 0 ? ", and the cache lacks some of the files" : ""))
  }
}
