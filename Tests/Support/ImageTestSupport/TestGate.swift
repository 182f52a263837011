import TestSupport
import Testing

/// A point where a fake waits until the test lets it continue.
public final class TestGate: Sendable {
  private let arrival = Gate()
  private let departure = Gate()

  public init() {}

  /// Returns when the gate opens. Throws a CancellationError if the task is cancelled.
  public func pass() async throws {
    await arrival.open()
    await departure.wait()
    try Task.checkCancellation()
  }

  /// Opens the gate permanently.
  public func open() { Task { await departure.open() } }

  /// Returns when a task has reached the gate.
  public func reached(at location: SourceLocation = #_sourceLocation) async {
    await arrival.wait(at: location)
  }
}
