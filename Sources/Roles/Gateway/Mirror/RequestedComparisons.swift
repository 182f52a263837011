import Base
import Messages
import RPC
import SiteMessages

/// Runs the comparisons of `pacs sync` and `pacs proof`.
///
/// A comparison can outlast the deadline of any call. So it is a task of its own, which one call
/// after the other follows.
final class RequestedComparisons: Sendable {
  private final class Job: Sendable {
    struct State {
      var replies: [ComparePacsReply] = []
      var end: Result<Void, any Error>?
      /// When the last call has left, or nil while one follows.
      var leftAt: Instant?
      var task: Task<Void, Never>?
    }

    let person: String
    let state = Locked(State())
    let hasReply = Wakeup()
    let hasRoom = Wakeup()

    init(for person: String) { self.person = person }

    func send(_ reply: ComparePacsReply) async throws {
      while state.withLock({ $0.replies.count >= 8 }) {
        await hasRoom.wait(atMost: .seconds(10), on: Runtime.clock)
        try Task.checkCancellation()
      }
      state.withLock { $0.replies.append(reply) }
      hasReply.signal()
    }
  }

  private let context: GatewayContext
  private let jobs = Locked<[UInt64: Job]>([:])

  private static let maximumJobs = 4
  private static let grace = Duration.seconds(60)

  init(_ context: GatewayContext) { self.context = context }

  /// Begins a comparison, and returns its id.
  func begin(_ comparison: PeriodComparison, for person: String) throws -> UInt64 {
    let id = UInt64.random(in: 1 ... .max, using: &Runtime.random)
    let job = Job(for: person)
    try jobs.withLock {
      guard $0.count < Self.maximumJobs else {
        throw RPCError(.resourceExhausted, "\($0.count) comparisons are running; wait for one")
      }
      $0[id] = job
    }
    let task = context.spawn {
      var end = Result<Void, any Error>.success(())
      do { try await comparison.run(job.send) } catch { end = .failure(error) }
      job.state.withLock { $0.end = end }
      job.hasReply.signal()
    }
    job.state.withLock {
      $0.task = task
      if task == nil { $0.end = .failure(RPCError(.unavailable, "the gateway is stopping")) }
    }
    return id
  }

  /// Passes on the replies of a comparison until it ends, or for the given time.
  func follow(
    _ id: UInt64, as person: String, for time: Duration,
    _ send: (ComparePacsReply) async throws -> Void
  ) async throws {
    guard let job = jobs.withLock({ $0[id] }), job.person == person else {
      throw RPCError(.aborted, "the comparison has stopped; repeat the command")
    }
    let end = Instant.now + time
    job.state.withLock { $0.leftAt = nil }
    do {
      try await send(ComparePacsReply(comparison: id))
      while Instant.now < end {
        let (replies, result) = job.state.withLock { (exchange(&$0.replies, with: []), $0.end) }
        job.hasRoom.signal()
        for reply in replies { try await send(reply) }
        if try result?.get() != nil {
          try await send(ComparePacsReply(isLast: true))
          return stop(id)
        }
        await job.hasReply.wait(atMost: end - Instant.now, on: Runtime.clock)
        try Task.checkCancellation()
      }
    } catch {
      // Replies may be lost, so no other call may go on.
      stop(id)
      throw error
    }
    let left = Instant.now
    job.state.withLock { $0.leftAt = left }
    context.spawn { [self] in
      try? await Runtime.clock.sleep(for: Self.grace)
      if job.state.withLock({ $0.leftAt == left }) { stop(id) }
    }
  }

  private func stop(_ id: UInt64) {
    jobs.withLock { $0.removeValue(forKey: id) }?.state.withLock { $0.task }?.cancel()
  }
}
