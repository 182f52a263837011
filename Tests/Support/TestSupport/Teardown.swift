import Base
import Testing

/// Ends something that a test has started, for instance a server.
///
/// It runs once: when it is called, or at the end of the test if its suite has the trait
/// `.teardown`, also after an error.
public final class Teardown: Sendable {
  @TaskLocal fileprivate static var ofTest: Locked<[Teardown]>?
  private let work: Locked<(@Sendable () async -> Void)?>

  public init(_ work: @escaping @Sendable () async -> Void) {
    self.work = Locked(work)
    Self.ofTest?.withLock { $0.append(self) }
  }

  public func callAsFunction() async { await work.withLock { $0.take() }?() }
}

/// Runs every ``Teardown`` of a test at its end, the newest first.
public struct TeardownTrait: SuiteTrait, TestTrait, TestScoping {
  public var isRecursive: Bool { true }

  public func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    let teardowns = Locked<[Teardown]>([])
    var failure: (any Error)?
    do { try await Teardown.$ofTest.withValue(teardowns, operation: body) } catch {
      failure = error
    }
    for teardown in teardowns.withLock({ $0 }).reversed() { await teardown() }
    if let failure { throw failure }
  }
}

extension Trait where Self == TeardownTrait {
  public static var teardown: Self { Self() }
}
