import Base
import Testing

/// Runs a test and the jobs of its stores on one thread.
///
/// Some tests open thousands of stores, and make one call at a time. With the machine's threads,
/// most of their time would go into waking those.
struct OneThread: SuiteTrait, TestTrait, TestScoping {
  private struct QueueThreads: Threads {
    let queue: BlockingQueue

    func run(_ job: @escaping @Sendable () -> Void) { queue.submit(job) }

    func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) {
      queue.submit(after: delay, action)
    }
  }

  var isRecursive: Bool { true }

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    let queue = BlockingQueue()
    try await Runtime(threads: QueueThreads(queue: queue)).run { try await queue.host(body) }
  }
}
