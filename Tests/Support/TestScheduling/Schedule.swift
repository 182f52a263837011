import Base
import Glibc
import Testing

/// Lets all tests share one process. Every suite has ``calls`` or ``computes``.
///
/// Swift Testing starts all tests at once, on as many threads as there are cores. Computations
/// would then hold these threads while the deadlines of other tests pass.
public struct Schedule: SuiteTrait, TestTrait, TestScoping {
  fileprivate let places: Places
  fileprivate let ownThread: Bool

  public var isRecursive: Bool { true }

  /// The wait for a place does not count. SFMEDIR_TEST_SECONDS changes it, for a debugger.
  private static let limit = Duration.seconds(
    getenv("SFMEDIR_TEST_SECONDS").flatMap { Int(String(cString: $0)) } ?? 900)

  public func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    await places.take()
    defer { places.give() }
    let thread = ownThread ? SerialThread() : nil
    defer { thread?.stop() }
    try await withoutActuallyEscaping(body) { body in
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask(executorPreference: thread) {
          // On Linux this lowers the priority of the calling thread only.
          if ownThread { setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, 4) }
          try await body()
        }
        group.addTask {
          try await Task.sleep(for: Self.limit)
          Issue.record("the test has not ended after \(Self.limit)")
        }
        defer { group.cancelAll() }
        try await group.next()
      }
    }
  }
}

extension Trait where Self == Schedule {
  /// For tests that wait for servers, threads or processes. A few run at a time.
  public static var calls: Self { Self(places: .forCalls, ownThread: false) }
  /// For tests that only compute. Each gets a thread with a lower priority.
  public static var computes: Self { Self(places: .forComputing, ownThread: true) }
}

/// A semaphore whose waiters are served in order.
private final class Places: Sendable {
  static let forCalls = Places(5)
  static let forComputing = Places(sysconf(Int32(_SC_NPROCESSORS_ONLN)))

  private let state: Locked<(free: Int, waiting: [CheckedContinuation<Void, Never>])>

  init(_ count: Int) { state = Locked((count, [])) }

  func take() async {
    await withCheckedContinuation { waiter in
      let isFree = state.withLock { state in
        guard state.free > 0 else {
          state.waiting.append(waiter)
          return false
        }
        state.free -= 1
        return true
      }
      if isFree { waiter.resume() }
    }
  }

  func give() {
    state.withLock { state -> CheckedContinuation<Void, Never>? in
      guard state.waiting.isEmpty else { return state.waiting.removeFirst() }
      state.free += 1
      return nil
    }?.resume()
  }
}
