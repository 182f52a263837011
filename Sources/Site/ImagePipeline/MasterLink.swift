import Base
import Enrollment
import Messages
import RPC

/// Tracks whether a leading master answers, so that calls need not wait through an outage
/// (docs/design/site.md#without-the-masters).
public final class MasterLink: Sendable {
  private struct State {
    /// The outage that the probes have found.
    var declared: RPCError?
    /// When the contact with the machines of all masters was found to be lost.
    var cut: (since: Instant, error: RPCError)?

    var outage: RPCError? { declared ?? cut?.error }
  }

  private let state = Locked(State())
  private let changes = Broadcast()
  /// Signals that the masters are late with an answer.
  private let suspicion = Wakeup()

  private static let probeTimeout = Duration.seconds(1)
  /// How long probes must fail to count as an outage: longer than an election or the restart of a
  /// master.
  private static let failing = Duration.seconds(3)
  /// How long the user's daemon trusts its cache without hearing from the masters what has changed.
  public static let silence = Duration.seconds(5)
  /// How long after its arrival a call waits for the end of an outage, because the masters may have
  /// just returned.
  private static let maximumWait = Duration.seconds(1)
  /// How long a call waits for the masters before the link is checked for a cut, and the pause
  /// between further checks.
  private static let checkPause = Duration.milliseconds(100)

  public init() {}

  /// The error `MastersUnreachable` with its cause during an outage of the masters, or nil while a
  /// master answers.
  public var outage: RPCError? { state.withLock { $0.outage } }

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
      suspicion.signal()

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

  /// Starts the worker that checks the link while the masters are late. An outage then also lasts
  /// as long as the machine of no master acknowledges bytes. A slow master, an election and the
  /// failure of some masters are no such cut.
  ///
  /// - Parameter contact: returns the best contact with any master, as `ServiceClient` does.
  public func watchForCuts(on workers: Workers, contact: @escaping @Sendable () async -> Contact) {
    let never = Duration.seconds(3600)
    workers.start(Worker("cut", every: never, after: never, wakeOn: suspicion)) { [self] in
      let contact = await contact()
      note(contact)
      return contact == .acknowledged ? .idle : .after(Self.checkPause / 2)
    }
  }

  /// Notes the result of the probes. An answer also proves that the link is not cut.
  package func note(_ outage: RPCError?) {
    change { $0 = State(declared: outage, cut: outage == nil ? nil : $0.cut) }
  }

  package func note(_ contact: Contact) {
    change { state in
      if contact == .acknowledged { state.cut = nil }
      guard contact == .lost, state.cut == nil else { return }
      let time = timeText(Runtime.clock.wallTime())
      let text = "no leading master has answered since \(time): the link to all masters is cut"
      state.cut = (.now, RPCError(.mastersUnreachable, text))
    }
  }

  private func change(_ body: (inout State) -> Void) {
    let hasChanged = state.withLock { state in
      let before = [state.declared == nil, state.cut == nil]
      body(&state)
      return before != [state.declared == nil, state.cut == nil]
    }
    if hasChanged { changes.signal() }
  }

  var isCut: Bool { state.withLock { $0.cut != nil } }

  /// Whether the outage is only a cut of less than 3 seconds. A call that the site cannot answer by
  /// itself should not fail yet.
  public var isInDoubt: Bool { remainingDoubt > .zero }

  private var remainingDoubt: Duration {
    state.withLock { state in
      guard state.declared == nil, let cut = state.cut else { return .zero }
      return cut.since + Self.failing - .now
    }
  }

  /// Waits while ``isInDoubt`` holds. Returns whether a call that has failed for the outage is
  /// worth another attempt: if it has waited, or if the outage has ended before.
  public func outwaitDoubt() async -> Bool {
    let isWorthAnAttempt = isInDoubt || outage == nil
    while case let seen = changes.count, isInDoubt, !Task.isCancelled {
      await changes.wait(after: seen, atMost: remainingDoubt)
    }
    return isWorthAnAttempt && !Task.isCancelled
  }

  /// Returns at once if the masters are reachable. During an outage, waits for their return, and
  /// throws `MastersUnreachable` if they do not return in time. The wait ends one second after the
  /// arrival of the client's request that `context` describes.
  public func require(_ context: CallContext) async throws(RPCError) {
    let deadline = Instant(nanoseconds: context.arrivalNanoseconds) + Self.maximumWait
    while case let seen = changes.count, outage != nil, .now < deadline, !Task.isCancelled {
      await changes.wait(after: seen, atMost: deadline - .now)
    }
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
          await changes.wait(after: seen, atMost: Self.checkPause)
          if !Task.isCancelled { suspicion.signal() }
        }
        return nil
      }
      for try await case let value? in group { return value }
      throw CancellationError()
    }
  }
}
