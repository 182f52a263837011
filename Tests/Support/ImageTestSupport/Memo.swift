import Base

/// Keeps values that many tests need, and that are slow to compute.
final class Memo<Key: Hashable & Sendable, Value: Sendable>: Sendable {
  private let values = Locked<[Key: Value]>([:])

  /// Two tests may compute the same value at once, so `compute` must be deterministic.
  func value(for key: Key, _ compute: () throws -> Value) rethrows -> Value {
    if let known = values.withLock({ $0[key] }) { return known }
    let value = try compute()
    values.withLock { $0[key] = value }
    return value
  }
}
