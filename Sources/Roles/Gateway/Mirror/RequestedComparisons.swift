import Base
import Dicom
import Messages
import RPC
import SiteClient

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

/// Compares a period object by object, as a person has asked.
struct PeriodComparison: Sendable {
  typealias Send = @Sendable (ComparePacsReply) async throws -> Void

  private let request: ComparePacsRequest
  private let remote: RemotePACS
  private let days: ClosedRange<Int>
  /// The beginning of the proof, or nil if none is wanted.
  private let proof: Proof?

  init(_ request: ComparePacsRequest, _ remote: RemotePACS, proof: Proof?) throws {
    let all = PACSStudy.allDays
    guard let first = request.since.isEmpty ? all.lowerBound : PACSStudy.day(of: request.since),
      let last = request.until.isEmpty ? all.upperBound : PACSStudy.day(of: request.until),
      first <= last
    else {
      throw RPCError(.invalidArgument, "the dates must be YYYYMMDD from 1850 to 2199, in order")
    }
    self.request = request
    self.remote = remote
    self.proof = proof
    days = first...last
  }

  func run(_ send: Send) async throws {
    var proof = proof
    do {
      try await compare(send) { outcomes, gaps in
        proof?.add(outcomes, gaps)
        let lists = gaps.map {
          ComparedStudy(
            date: $0.day.map { CalendarDay(number: $0).text } ?? "", problem: $0.text, isCut: true)
        }
        for some in (lists + outcomes.map(\.message)).calls(sizeBytes: { $0.encodedByteCount }) {
          try await send(ComparePacsReply(studies: some))
        }
        for some in outcomes.flatMap(\.instanceUIDs).calls() {
          try await send(ComparePacsReply(instanceUids: some))
        }
      }
    } catch {
      let cause = remote.describe(error)
      guard proof != nil, !Task.isCancelled else { throw cause }
      proof?.interruption = (cause as? RPCError)?.message ?? "\(cause)"
    }
    guard let proof else { return }
    for reply in try await compute({ try proof.signed() }) { try await send(reply) }
    await remote.context.record("signed proof", proof.summary)
  }

  private func compare(
    _ send: Send, _ report: ([StudyOutcome], [ListingGap]) async throws -> Void
  ) async throws {
    var comparison = Comparison(remote)
    comparison.fetches = request.kind == .fetch
    comparison.trustsMemory = request.kind != .fetch
    comparison.returnsUIDs = request.kind == .list
    comparison.readsContent = request.readsContent
    try await comparison.learnHabits()
    let studies = try await comparison.count(days)
    try await send(ComparePacsReply(expectedStudies: UInt64(studies.values.reduce(0, +))))
    let parts: [ClosedRange<Int>?] = days.divided(by: studies, atMost: Comparison.studiesInPart)
    for part in parts + (request.withoutUndated ? [] : [nil]) {
      let listing =
        if let part {
          try await comparison.list(part, expected: studies, isThorough: true)
        } else {
          try await comparison.listUndated()
        }
      try await report([], listing.gaps)
      try await comparison.compare(listing.studies) { try await report($0, []) }
    }
  }
}
