import Base

/// The permission to run one job that an ``AdmissionGate`` has admitted. The job counts against the
/// gate's limits until ``leave()``, or until the last reference is released.
public final class AdmissionPass: Sendable {
  private let gate: AdmissionGate
  private let claim: AdmissionGate.Claim
  private let isInside = Locked(true)

  fileprivate init(gate: AdmissionGate, claim: AdmissionGate.Claim) {
    self.gate = gate
    self.claim = claim
  }

  deinit { leave() }

  /// Ends the job's admission, so that a waiting job can enter the gate. Later calls have no
  /// effect.
  public func leave() {
    let wasInside = isInside.withLock { inside in
      defer { inside = false }
      return inside
    }
    if wasInside { gate.release(claim) }
  }
}

/// Bounds the number of running jobs and their memory. Each running job takes one of a fixed number
/// of places, and reserves bytes of memory. Further jobs wait in a queue and are refused if the
/// queue is full.
///
/// The queue is first-in, first-out, with one exception. A large job may wait an hour for memory,
/// so smaller jobs may overtake it, and together use up to a quarter of the places and bytes. They
/// cannot starve it, because no job is counted with more than three quarters of the bytes.
///
/// The jobs of one caller (an ``Identity``) can use at most three quarters of the places and bytes,
/// and its waiting jobs do not delay those of other callers.
public final class AdmissionGate: Sendable {
  /// What one job needs.
  fileprivate struct Claim {
    var sizeBytes: Int
    var caller: Identity?
    /// Whether the job entered before a larger one that had waited for longer.
    var hasOvertaken = false
  }

  private struct Waiter {
    let id: UInt64
    var claim: Claim
    let done: Continuation

    typealias Continuation = UnsafeContinuation<Result<AdmissionPass, RPCError>, Never>
  }

  /// The sum of admitted claims. Invariant: each claim is removed once, as it was added.
  private struct Share {
    var places = 0
    var bytes = 0

    mutating func add(_ claim: Claim) {
      places += 1
      bytes += claim.sizeBytes
    }

    mutating func remove(_ claim: Claim) {
      places -= 1
      bytes -= claim.sizeBytes
      assert(places > 0 || (places == 0 && bytes == 0), "\(places) jobs hold \(bytes) bytes")
    }
  }

  private struct State {
    /// The admitted jobs. Invariant: they are within the gate's `places` and `bytes`.
    var inside = Share()
    /// The jobs inside that have overtaken others.
    var overtakers = Share()
    var shares: [Identity: Share] = [:]
    /// The queue. Invariant: whenever the lock is free, none of these jobs can enter.
    var waiters: [Waiter] = []
    var lastID: UInt64 = 0
    /// Waiters that were cancelled before they could be queued.
    var cancelled: Set<UInt64> = []

    mutating func add(_ claim: Claim) {
      inside.add(claim)
      if claim.hasOvertaken { overtakers.add(claim) }
      if let caller = claim.caller { shares[caller, default: Share()].add(claim) }
    }
  }

  private let name: String
  private let places: Int
  private let bytes: Int
  private let queueLimit: Int
  /// Memory in addition to `bytes`, for requests that arrive before their jobs may enter.
  let arrivals: ArrivalBudget
  private let state = Locked(State())

  /// Creates a gate with limits for running jobs, their memory, and waiting jobs.
  ///
  /// - Parameters:
  ///   - name: what the gate bounds, for error messages, like "files in work".
  ///   - places: the most jobs at once.
  ///   - bytes: the most bytes at once. A job that needs more than three quarters of them is
  ///     counted with three quarters.
  ///   - queueLimit: the most waiting jobs.
  public init(name: String, places: Int, bytes: Int, queueLimit: Int) {
    precondition(places > 0 && bytes > 0 && queueLimit >= 0, "\(places), \(bytes), \(queueLimit)")
    self.name = name
    self.places = places
    self.bytes = bytes
    self.queueLimit = queueLimit
    arrivals = ArrivalBudget(bytes: bytes / 4)
  }

  /// The number of admitted jobs, the bytes that they have reserved, and the number of waiting
  /// jobs, for status and tests.
  public var load: (places: Int, bytes: Int, waiting: Int) {
    state.withLock { ($0.inside.places, $0.inside.bytes, $0.waiters.count) }
  }

  /// Waits until the gate admits a job that needs `sizeBytes` of memory.
  ///
  /// - Parameter caller: the caller that the job is counted for; nil for the daemon's own jobs.
  /// - Throws: RESOURCE_EXHAUSTED if the queue is full, CANCELLED if the task is cancelled.
  public func enter(
    sizeBytes: Int = 0, for caller: Identity? = nil
  ) async throws(RPCError) -> AdmissionPass {
    let claim = Claim(sizeBytes: min(sizeBytes, bytes - bytes / 4), caller: caller)
    if !Task.isCancelled, enterIfFree(claim) { return AdmissionPass(gate: self, claim: claim) }
    let id = state.withLock { state in
      state.lastID += 1
      return state.lastID
    }
    let result = await withTaskCancellationHandler {
      await withUnsafeContinuation { (done: Waiter.Continuation) in
        if let answer = arrive(Waiter(id: id, claim: claim, done: done)) {
          done.resume(returning: answer)
        }
      }
    } onCancel: {
      cancel(id)
    }
    state.withLock { _ = $0.cancelled.remove(id) }
    return try result.get()
  }

  private var cancelled: RPCError {
    RPCError(.cancelled, "cancelled while waiting for a place among the \(name)")
  }

  private var full: RPCError {
    RPCError(.queueFull, "\(queueLimit) calls wait already for a place among the \(name)").asRefusal
  }

  /// Waits until the gate admits a job that reserves no memory, and runs `body` as that job. The
  /// job counts against the share of `caller`, which is nil for the daemon's own jobs.
  public func run<Value>(
    for caller: Identity?, _ body: () async throws -> Value
  ) async throws -> Value {
    let pass = try await enter(for: caller)
    defer { pass.leave() }
    return try await body()
  }

  /// Admits a job at once if nothing waits and it fits. This usual case needs no continuation and
  /// no queue.
  private func enterIfFree(_ claim: Claim) -> Bool {
    state.withLock { state in
      guard state.waiters.isEmpty, fits(claim, state), hasShare(claim, state) else { return false }
      state.add(claim)
      return true
    }
  }

  /// Admits, refuses or queues a job. Returns nil if the job waits.
  private func arrive(_ waiter: Waiter) -> Result<AdmissionPass, RPCError>? {
    state.withLock { state in
      if state.cancelled.contains(waiter.id) { return .failure(cancelled) }
      let own = state.waiters.count {
        $0.claim.caller != nil && $0.claim.caller == waiter.claim.caller
      }
      let isFull = state.waiters.count >= queueLimit || own >= queueLimit - queueLimit / 8
      state.waiters.append(waiter)
      // Nothing else changed, so only the last waiter can enter.
      if let admitted = admitWaiters(&state).first {
        assert(admitted.id == waiter.id, "job \(admitted.id) enters when job \(waiter.id) arrives")
        return .success(AdmissionPass(gate: self, claim: admitted.claim))
      }
      guard isFull else { return nil }
      state.waiters.removeLast()
      return .failure(full)
    }
  }

  private func fits(_ claim: Claim, _ state: State) -> Bool {
    state.inside.places < places && state.inside.bytes <= bytes - claim.sizeBytes
  }

  private func mayOvertake(_ claim: Claim, _ state: State) -> Bool {
    state.overtakers.places < places / 4
      && state.overtakers.bytes + claim.sizeBytes <= bytes / 4
  }

  /// Whether the job keeps its caller within three quarters of the places and bytes. A caller's
  /// first job always does.
  private func hasShare(_ claim: Claim, _ state: State) -> Bool {
    guard let caller = claim.caller, let share = state.shares[caller] else { return true }
    return share.places < places - max(1, places / 4)
      && share.bytes + claim.sizeBytes <= bytes - bytes / 4
  }

  /// The waiter that enters next. A caller's later jobs wait behind its first one.
  private func next(_ state: State) -> (index: Int, hasOvertaken: Bool)? {
    var waiting: Set<Identity> = []
    var isFirst = true
    for (index, waiter) in state.waiters.enumerated() {
      let claim = waiter.claim
      if let caller = claim.caller, waiting.contains(caller) { continue }
      if hasShare(claim, state) {
        if fits(claim, state), isFirst || mayOvertake(claim, state) { return (index, !isFirst) }
        isFirst = false
      }
      if let caller = claim.caller { waiting.insert(caller) }
    }
    return nil
  }

  private func cancel(_ id: UInt64) {
    let (waiter, admitted) = state.withLock { state -> (Waiter?, [Waiter]) in
      guard let index = state.waiters.firstIndex(where: { $0.id == id }) else {
        state.cancelled.insert(id)
        return (nil, [])
      }
      let waiter = state.waiters.remove(at: index)
      // The cancelled job may have been a large one at the front of the queue that blocked others.
      return (waiter, admitWaiters(&state))
    }
    waiter?.done.resume(returning: .failure(cancelled))
    resume(admitted)
  }

  fileprivate func release(_ claim: Claim) {
    let admitted = state.withLock { state in
      state.inside.remove(claim)
      if claim.hasOvertaken { state.overtakers.remove(claim) }
      if let caller = claim.caller, var share = state.shares[caller] {
        share.remove(claim)
        state.shares[caller] = share.places > 0 ? share : nil
      }
      return admitWaiters(&state)
    }
    resume(admitted)
  }

  private func admitWaiters(_ state: inout State) -> [Waiter] {
    var admitted: [Waiter] = []
    while let (index, hasOvertaken) = next(state) {
      var waiter = state.waiters.remove(at: index)
      waiter.claim.hasOvertaken = hasOvertaken
      state.add(waiter.claim)
      assert(state.inside.places <= places, "\(state.inside.places) jobs in \(places) places")
      assert(state.inside.bytes <= bytes, "\(state.inside.bytes) of \(bytes) bytes are reserved")
      admitted.append(waiter)
    }
    return admitted
  }

  private func resume(_ admitted: [Waiter]) {
    for waiter in admitted {
      waiter.done.resume(returning: .success(AdmissionPass(gate: self, claim: waiter.claim)))
    }
  }
}
