import TestSupport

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
  public func reached() async { await arrival.wait() }
}

/// Waits for a condition that another thread will make true. Returns false after 30 seconds.
public func eventually(_ condition: () async -> Bool) async -> Bool {
  for _ in 0..<6000 {
    if await condition() { return true }
    try? await Task.sleep(for: .milliseconds(5))
  }
  return false
}
