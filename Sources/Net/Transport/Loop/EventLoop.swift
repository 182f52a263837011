import Base
import CSystem
import Glibc
import Synchronization

/// Handles the events of a descriptor.
protocol DescriptorHandler: AnyObject {
  /// Called on the loop's thread with epoll's events.
  func descriptorIsReady(_ events: UInt32)
  /// Called on the loop's thread when the loop ends. The handler must close the descriptor.
  func loopEnds()
}

/// The scheduler of a simulated machine. It provides the machine's threads, and runs the machine's
/// event loops by calling their ``EventLoop/step()``.
package protocol LoopHost: Threads {
  /// Takes over an event loop: from now on, calls its ``EventLoop/step()`` when a timer is due or
  /// its epoll descriptor has an event.
  func adopt(_ loop: EventLoop, epoll: Int32)
}

/// One thread with one epoll for sockets, timers and tasks.
///
/// It is a task executor, so a call's handler runs on the thread of its connection. Classes that
/// are confined to a loop are marked `@unchecked Sendable`, and their methods check `inLoop`.
///
/// A loop made with `init(simulation:)` has no thread. The simulation runs it in simulated time.
public final class EventLoop: TaskExecutor, TimedExecutor, @unchecked Sendable {
  private struct Remote {
    var jobs: [UnownedJob] = []
    var actions: [@Sendable () -> Void] = []
    var isAsleep = false
    var isStopping = false
    /// Whether the thread has ended. New actions are dropped then.
    var isOver = false
  }

  /// The runtime of the code that made the loop. Handlers of calls inherit it.
  let runtime = Runtime.current
  private let epoll: Int32
  private let wakeup: Int32
  private let simulation: SimulatedTime?
  /// The id of the loop's thread; 0 after the thread has ended, because a new thread can get the
  /// same id.
  private let threadID = Atomic<pthread_t>(0)
  private let remote = Locked(Remote())
  /// Whether another thread has added work. It is read without the lock, so that a round without
  /// new work takes no lock.
  private let remoteIsWaiting = Atomic(false)
  package let handover = Handover()
  // The properties below are confined to the loop's thread.
  private var handlers: [(any DescriptorHandler)?] = []
  private var localJobs: [UnownedJob] = []
  private var runningJobs: [UnownedJob] = []
  private var takenActions: [@Sendable () -> Void] = []
  private var atRoundEnd: [() -> Void] = []
  private var flushers: [ByteTransport] = []
  private var runningFlushers: [ByteTransport] = []
  private var timers = TimerQueue()
  /// Transports that hold memory because they are busy.
  private var warm: [SocketTransport] = []
  private var waiting: WaitPolicy
  /// Buffers that all connections of this loop share.
  let buffers = LoopBuffers()

  private static let wakeupMark = UInt64.max

  /// Creates an event loop, and starts its thread with this name.
  ///
  /// - Parameter busyPollMicroseconds: how long the thread of a busy loop polls for new events
  ///   before it sleeps. With 0 it sleeps as soon as it is idle; see ``EventLoopGroup``.
  public init(name: String, busyPollMicroseconds: UInt64 = 0) {
    sfm_ignore_sigpipe()
    epoll = sfm_epoll_create()
    wakeup = sfm_eventfd_create()
    simulation = nil
    waiting = WaitPolicy(busyPollNanoseconds: busyPollMicroseconds * 1000)
    precondition(epoll >= 0 && wakeup >= 0, "no descriptors for an event loop: \(epoll), \(wakeup)")
    let added = sfm_epoll_add(epoll, wakeup, EPOLLIN.rawValue, Self.wakeupMark)
    precondition(added == 0, "epoll refused the wake-up descriptor: \(added)")
    if let host = runtime.threads as? any LoopHost {
      host.adopt(self, epoll: epoll)
    } else {
      start(name)
    }
  }

  /// A loop without a thread or sockets; ``SimulatedTime`` runs it.
  init(simulation: SimulatedTime) {
    epoll = -1
    wakeup = -1
    self.simulation = simulation
    waiting = WaitPolicy(busyPollNanoseconds: 0)
    threadID.store(pthread_self(), ordering: .relaxed)
    simulation.adopt(self)
  }

  deinit {
    if epoll >= 0 { sfm_close(epoll) }
    if wakeup >= 0 { sfm_close(wakeup) }
  }

  private func start(_ name: String) {
    let hasStarted = Monitor(false)
    // The thread keeps the loop alive until stop().
    let failure = startDetachedThread { [self] in
      sfm_thread_name(name)
      threadID.store(pthread_self(), ordering: .relaxed)
      hasStarted.withLockSignalling { $0 = true }
      ThreadExecutor.serve(self) { runtime.run { run() } }
      threadID.store(0, ordering: .relaxed)
    }
    precondition(failure == 0, "no thread for an event loop: \(failure)")
    // The new thread answers at once.
    withoutWaiting { hasStarted.wait { $0 ? () : nil } }
  }

  /// Whether the calling code runs on this event loop.
  public var inLoop: Bool {
    guard pthread_self() == threadID.load(ordering: .relaxed) else { return false }
    // All loops of a simulation share a thread.
    return simulation.map { ($0.current ?? $0.ambient) === self } ?? true
  }

  /// Returns the time of the machine's monotonic clock, or of the simulation, in nanoseconds.
  public func nowNanoseconds() -> UInt64 {
    simulation?.nowNanoseconds ?? SystemClock().monotonicNanoseconds()
  }

  /// Returns a random number in `range`, for jitter. In a simulation, the seed determines it.
  package func jitter(in range: ClosedRange<Double>) -> Double {
    simulation?.jitter(in: range) ?? Double.random(in: range, using: &Runtime.random)
  }

  /// Ends the loop's thread after its current work. Open sockets are closed, and their owners are
  /// told. Actions that are added later never run.
  public func stop() {
    guard simulation == nil else { return }
    remote.withLock { $0.isStopping = true }
    remoteIsWaiting.store(true, ordering: .releasing)
    sfm_eventfd_signal(wakeup)
  }

  // MARK: executor

  public func enqueue(_ job: consuming ExecutorJob) {
    let unowned = UnownedJob(job)
    if inLoop {
      localJobs.append(unowned)
    } else {
      wakeIfNeeded { $0.jobs.append(unowned) }
    }
  }

  public func asUnownedTaskExecutor() -> UnownedTaskExecutor {
    UnownedTaskExecutor(ordinary: self)
  }

  func checkInLoop() { precondition(inLoop, "not on the event loop's thread") }

  // MARK: work

  /// Runs the action on the loop's thread; at once if this is the loop's thread.
  public func execute(_ action: @escaping @Sendable () -> Void) {
    if inLoop {
      action()
    } else {
      wakeIfNeeded { if !$0.isOver { $0.actions.append(action) } }
    }
  }

  /// Runs the action once, when the loop has handled its current events and jobs. Call it only on
  /// the loop's thread.
  package func executeAtRoundEnd(_ action: @escaping () -> Void) {
    checkInLoop()
    atRoundEnd.append(action)
  }

  /// Flushes `flusher` at the end of this round. It must ask only once a round. Loop thread only.
  func flushAtRoundEnd(_ flusher: ByteTransport) { flushers.append(flusher) }

  private static let warmthMilliseconds: UInt64 = 250

  /// Checks regularly from now on whether `one` is still busy. Loop thread only.
  func keepWarm(_ one: SocketTransport) {
    if warm.isEmpty { scheduleCooling() }
    warm.append(one)
  }

  private func scheduleCooling() {
    _ = schedule(afterMilliseconds: Self.warmthMilliseconds) { [weak self] in
      guard let self else { return }
      warm.removeAll { !$0.staysWarm() }
      if !warm.isEmpty { scheduleCooling() }
    }
  }

  /// Starts a timer that runs the action when the loop's clock reaches `deadline`, unless the timer
  /// is cancelled. Call it only on the loop's thread.
  package func schedule(atNanoseconds deadline: UInt64, _ action: @escaping () -> Void) -> TimerID {
    checkInLoop()
    return timers.insert(deadline: deadline, action)
  }

  package func schedule(afterMilliseconds delay: UInt64, _ action: @escaping () -> Void) -> TimerID
  {
    schedule(atNanoseconds: nowNanoseconds() &+ delay &* 1_000_000, action)
  }

  package func cancel(_ timer: TimerID?) {
    checkInLoop()
    if let timer { timers.cancel(timer) }
  }

  /// Starts the timer of a sleeping task. Call it only on the loop's thread.
  package func startTimer(atNanoseconds due: UInt64, _ action: @escaping @Sendable () -> Void)
    -> @Sendable () -> Void
  {
    let timer = schedule(atNanoseconds: due, action)
    return { [self] in execute { self.cancel(timer) } }
  }

  private func wakeIfNeeded(_ change: (inout Remote) -> Void) {
    let wake = remote.withLock { remote in
      change(&remote)
      defer { remote.isAsleep = false }
      return remote.isAsleep
    }
    remoteIsWaiting.store(true, ordering: .releasing)
    if wake && wakeup >= 0 { sfm_eventfd_signal(wakeup) }
  }

  // MARK: descriptors, loop thread only

  func add(_ descriptor: Int32, events: UInt32, _ handler: any DescriptorHandler) -> Bool {
    checkInLoop()
    while handlers.count <= Int(descriptor) { handlers.append(nil) }
    handlers[Int(descriptor)] = handler
    let added = sfm_epoll_add(epoll, descriptor, events, UInt64(UInt32(bitPattern: descriptor)))
    if added != 0 { handlers[Int(descriptor)] = nil }
    return added == 0
  }

  func modify(_ descriptor: Int32, events: UInt32) {
    let changed = sfm_epoll_modify(
      epoll, descriptor, events, UInt64(UInt32(bitPattern: descriptor)))
    precondition(changed == 0, "epoll_ctl(MOD, \(descriptor)): \(changed)")
  }

  func remove(_ descriptor: Int32) {
    checkInLoop()
    handlers[Int(descriptor)] = nil
    _ = sfm_epoll_remove(epoll, descriptor)
  }

  // MARK: the thread

  private func run() {
    let capacity = 256
    let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: capacity)
    defer { events.deallocate() }
    while runRound() { handle(events, count: wait(events, Int32(capacity))) }
    end()
  }

  /// Runs one iteration of the event loop without waiting: handles the sockets, timers and tasks
  /// that are ready. In a simulation, a ``LoopHost`` calls it in place of a thread.
  ///
  /// - Returns: the monotonic time of the next timer in nanoseconds, 0 if more work is ready, the
  ///   largest value if there is neither, or nil if the loop has ended.
  package func step() -> UInt64? {
    threadID.store(pthread_self(), ordering: .relaxed)
    defer { threadID.store(0, ordering: .relaxed) }
    return runtime.run {
      withUnsafeTemporaryAllocation(of: epoll_event.self, capacity: 32) {
        handle($0.baseAddress!, count: poll($0.baseAddress!, Int32($0.count), 0))
      }
      guard runRound() else {
        end()
        return nil
      }
      remote.withLock { $0.isAsleep = true }
      return hasWork ? 0 : timers.earliest ?? .max
    }
  }

  private func handle(_ events: UnsafeMutablePointer<epoll_event>, count: Int) {
    for index in 0..<count {
      let mark = sfm_epoll_data(events + index)
      if mark == Self.wakeupMark {
        sfm_eventfd_drain(wakeup)
      } else if let handler = handlers[Int(mark)] {
        // An earlier handler of this round may have removed this one.
        handler.descriptorIsReady(events[index].events)
      }
    }
    runDueTimers()
  }

  /// Closes all sockets and drops pending work. Sockets and the loop refer to each other, so both
  /// would leak otherwise.
  private func end() {
    for _ in 0..<Self.lastRounds {
      for handler in handlers { handler?.loopEnds() }
      let actions = atRoundEnd
      atRoundEnd = []
      for action in actions { action() }
      flushers = []
      if localJobs.isEmpty { break }
      runLocalJobs()
    }
    handlers = []
    warm = []
    atRoundEnd = []
    flushers = []
    timers = TimerQueue()
    // Release them without the lock: their destruction may call this loop.
    let dropped = remote.withLock { remote in
      remote.isOver = true
      defer { remote.actions = [] }
      return remote.actions
    }
    _ = dropped
  }

  /// The most rounds after a stop, so that a loop ends even if a task reschedules itself for ever.
  private static let lastRounds = 1000

  /// Runs all pending work and sends its output. False if the loop must end.
  @discardableResult
  func runRound() -> Bool {
    if !runJobs() { return false }
    while !atRoundEnd.isEmpty {
      let actions = atRoundEnd
      atRoundEnd.removeAll(keepingCapacity: true)
      for action in actions { action() }
    }
    swap(&flushers, &runningFlushers)
    for flusher in runningFlushers { flusher.flushRound() }
    runningFlushers.removeAll(keepingCapacity: true)
    return true
  }

  func runDueTimers() {
    guard let earliest = timers.earliest else { return }
    let now = nowNanoseconds()
    guard earliest <= now else { return }
    let round = timers.round(at: now)
    // Take one at a time, because an action may cancel the next timer.
    while let action = timers.takeNext(of: round) { action() }
  }

  /// The time of the next timer; nil if there is none.
  var earliestTimer: UInt64? { timers.earliest }

  /// True if work of any thread is pending.
  var hasWork: Bool {
    // A flush that asks for another flush waits until the sockets were polled. Otherwise a fast
    // reader would block the loop.
    !localJobs.isEmpty || !flushers.isEmpty || !atRoundEnd.isEmpty
      || remoteIsWaiting.load(ordering: .acquiring)
  }

  private func wait(_ events: UnsafeMutablePointer<epoll_event>, _ capacity: Int32) -> Int {
    if hasWork { return poll(events, capacity, 0) }
    var now = SystemClock().monotonicNanoseconds()
    let began = now
    let spinsUntil = waiting.spinsUntil(now)
    while now < spinsUntil {
      let count = poll(events, capacity, 0)
      now = SystemClock().monotonicNanoseconds()
      if count > 0 || hasWork || (timers.earliest ?? .max) <= now {
        waiting.gapEnded(after: now - began)
        return count
      }
    }
    let mayBlock = remote.withLock { remote in
      remote.isAsleep = remote.jobs.isEmpty && remote.actions.isEmpty && !remote.isStopping
      return remote.isAsleep
    }
    guard mayBlock else { return poll(events, capacity, 0) }
    let count = poll(events, capacity, timeoutMilliseconds(now))
    remote.withLock { $0.isAsleep = false }
    waiting.gapEnded(after: SystemClock().monotonicNanoseconds() - began)
    return count
  }

  private func poll(
    _ events: UnsafeMutablePointer<epoll_event>, _ capacity: Int32, _ timeout: Int32
  ) -> Int {
    let count = sfm_epoll_wait(epoll, events, capacity, timeout)
    precondition(count >= 0, "epoll_wait: \(count)")
    return Int(count)
  }

  private func timeoutMilliseconds(_ now: UInt64) -> Int32 {
    guard let next = timers.earliest else { return -1 }
    if next <= now { return 0 }
    // Round up, because an early wake-up would only spin.
    return Int32(clamping: (next - now + 999_999) / 1_000_000)
  }

  /// Runs the tasks that are ready on this event loop, without waiting for the end of its current
  /// iteration. A connection calls it between two reads from its socket, so that the task which
  /// consumes the bytes can ask for the next ones first. Call it only on the loop's thread.
  package func runReadyJobs() {
    while !localJobs.isEmpty && runningJobs.isEmpty { runLocalJobs() }
  }

  private func runLocalJobs() {
    // Swap two arrays, because a copy would allocate memory in each round.
    swap(&localJobs, &runningJobs)
    let executor = asUnownedTaskExecutor()
    for job in runningJobs { job.runSynchronously(on: executor) }
    runningJobs.removeAll(keepingCapacity: true)
  }

  /// Runs all pending actions and jobs. Returns false if the loop must end.
  private func runJobs() -> Bool {
    while true {
      if remoteIsWaiting.exchange(false, ordering: .acquiringAndReleasing) {
        let isStopping = remote.withLock { remote in
          localJobs.append(contentsOf: remote.jobs)
          remote.jobs.removeAll(keepingCapacity: true)
          swap(&takenActions, &remote.actions)
          return remote.isStopping
        }
        if isStopping && localJobs.isEmpty && takenActions.isEmpty { return false }
        if isStopping { remoteIsWaiting.store(true, ordering: .releasing) }
        for action in takenActions { action() }
        takenActions.removeAll(keepingCapacity: true)
      }
      if localJobs.isEmpty { return true }
      runLocalJobs()
    }
  }
}
