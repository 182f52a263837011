/// Limits a rate and allows bursts. The bucket holds up to `capacity` tokens, and gains `perSecond`
/// tokens each second.
public struct TokenBucket: Sendable {
  private let capacity: Double
  private let perSecond: Double
  private var tokens: Double
  private var updatedAt: Instant

  /// Creates a token bucket that is full at `now`.
  public init(capacity: Int, perSecond: Double, at now: Instant) {
    self.capacity = Double(capacity)
    self.perSecond = perSecond
    tokens = self.capacity
    updatedAt = now
  }

  public var isEmpty: Bool { tokens < 1 }
  public var isFull: Bool { tokens >= capacity }

  /// Adds the tokens that are due at `now`.
  public mutating func refill(at now: Instant) {
    // The times of several threads may arrive out of order.
    guard now > updatedAt else { return }
    let seconds = Double((now - updatedAt).wholeNanoseconds) / 1e9
    tokens = min(capacity, tokens + seconds * perSecond)
    updatedAt = now
  }

  /// Adds the tokens that are due at `now`, and takes one. Returns false if there is none.
  @discardableResult
  public mutating func take(at now: Instant) -> Bool {
    refill(at: now)
    guard !isEmpty else { return false }
    tokens -= 1
    return true
  }
}

// The RPC layer counts time in nanoseconds.
extension TokenBucket {
  /// Creates a token bucket that is full at this reading of ``Clock/monotonicNanoseconds()``.
  public init(capacity: Int, perSecond: Double, at nanoseconds: UInt64) {
    self.init(capacity: capacity, perSecond: perSecond, at: Instant(nanoseconds: nanoseconds))
  }

  /// Takes a token at this reading of ``Clock/monotonicNanoseconds()``. Returns false if there is
  /// none.
  public mutating func take(at nanoseconds: UInt64) -> Bool {
    take(at: Instant(nanoseconds: nanoseconds))
  }
}
