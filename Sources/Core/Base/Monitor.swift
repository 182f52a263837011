import Glibc

/// State that several threads share, behind a mutex with a condition variable. As with ``Locked``,
/// hold the lock only briefly.
public final class Monitor<State>: @unchecked Sendable {
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  private let condition: UnsafeMutablePointer<pthread_cond_t>
  private var state: State

  public init(_ state: State) {
    self.state = state
    mutex = .allocate(capacity: 1)
    mutex.initialize(to: pthread_mutex_t())
    condition = .allocate(capacity: 1)
    condition.initialize(to: pthread_cond_t())
    var attributes = pthread_condattr_t()
    pthread_condattr_init(&attributes)
    // The wall clock may be changed, so waits must not depend on it.
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
    let mutexCode = pthread_mutex_init(mutex, nil)
    let conditionCode = pthread_cond_init(condition, &attributes)
    pthread_condattr_destroy(&attributes)
    precondition(
      mutexCode == 0 && conditionCode == 0, "no mutex: \(mutexCode), condition: \(conditionCode)")
  }

  deinit {
    pthread_cond_destroy(condition)
    pthread_mutex_destroy(mutex)
    condition.deallocate()
    mutex.deallocate()
  }

  public func withLock<Result, Failure: Error>(
    _ body: (inout State) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    pthread_mutex_lock(mutex)
    defer { pthread_mutex_unlock(mutex) }
    return try body(&state)
  }

  /// Wakes all waiting threads. Call it without holding the lock, which those threads need next.
  public func signal() { pthread_cond_broadcast(condition) }

  /// Changes the state under the lock, and then wakes all waiting threads.
  public func withLockSignalling<Result>(_ body: (inout State) -> Result) -> Result {
    let result = withLock(body)
    signal()
    return result
  }

  /// Blocks the calling thread until `body` returns a value. Calls `body` again after each signal.
  public func wait<Result>(for body: (inout State) -> Result?) -> Result {
    assertMayBlock("a wait for another thread")
    pthread_mutex_lock(mutex)
    defer { pthread_mutex_unlock(mutex) }
    while true {
      if let result = body(&state) { return result }
      pthread_cond_wait(condition, mutex)
    }
  }

  /// Blocks the calling thread until `body` returns a value, and calls `body` again after each
  /// signal. Returns nil if the monotonic clock reaches `deadline` first.
  public func wait<Result>(
    untilNanoseconds deadline: UInt64, for body: (inout State) -> Result?
  ) -> Result? {
    assertMayBlock("a wait for another thread")
    var time = timespec(
      tv_sec: Int(deadline / 1_000_000_000), tv_nsec: Int(deadline % 1_000_000_000))
    pthread_mutex_lock(mutex)
    defer { pthread_mutex_unlock(mutex) }
    while true {
      if let result = body(&state) { return result }
      if pthread_cond_timedwait(condition, mutex, &time) == ETIMEDOUT { return nil }
    }
  }
}
