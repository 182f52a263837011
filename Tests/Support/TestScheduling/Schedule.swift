import Base
import Glibc
import Testing

/// Lets all tests share one process. Every suite has ``calls`` or ``computes``.
///
/// Swift Testing starts all tests at once on Swift's pool. Here they take turns, and run on threads
/// that may block, so the pool stays free for the code under test.
public struct Schedule: SuiteTrait, TestTrait, TestScoping {
  fileprivate let places: Places
  /// How many tasks of one test run at once.
  fileprivate let width: Int

  public var isRecursive: Bool { true }

  /// The wait for a place does not count. SFMEDIR_TEST_SECONDS changes it, for a debugger.
  private static let limit = Duration.seconds(
    getenv("SFMEDIR_TEST_SECONDS").flatMap { Int(String(cString: $0)) } ?? 900)

  private static let serialized = Locked<Set<[String]>>([])

  public func prepare(for test: Test) {
    guard test.isSuite, test.traits.contains(where: { $0 is ParallelizationTrait }) else { return }
    Self.serialized.withLock { _ = $0.insert(test.id.nameComponents) }
  }

  public func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    // The tests of a serialized suite follow each other. At the end of the queue, they would run
    // last, and leave the processors idle.
    await places.take(
      isUrgent: Self.serialized.withLock { $0.contains(Array(test.id.nameComponents.dropLast())) })
    defer { places.give() }
    try await Wait.watching {
      let wait = Wait(for: "the end of the test", limit: Self.limit, at: test.sourceLocation)
      defer { wait.end() }
      try await BlockingQueue(width: width).host(body)
    }
  }
}

extension Trait where Self == Schedule {
  /// For tests that wait for servers, threads or processes. A few run at a time.
  public static var calls: Self { Self(places: .forCalls, width: 4) }
  /// For tests that only compute. Each gets one thread.
  public static var computes: Self { Self(places: .forComputing, width: 1) }
}

/// A semaphore whose waiters are served in order, after the urgent ones.
private final class Places: Sendable {
  static let forCalls = Places(5)
  static let forComputing = Places(sysconf(Int32(_SC_NPROCESSORS_ONLN)))

  private let state: Locked<(free: Int, waiting: [CheckedContinuation<Void, Never>])>

  init(_ count: Int) { state = Locked((count, [])) }

  func take(isUrgent: Bool) async {
    await withCheckedContinuation { waiter in
      let isFree = state.withLock { state in
        guard state.free > 0 else {
          state.waiting.insert(waiter, at: isUrgent ? 0 : state.waiting.count)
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
