/// Limits a rate and allows bursts. The bucket holds up to `capacity` tokens, and gains `perSecond`
/// tokens each second.
public struct TokenBucket: Sendable {
  private let capacity: Double
  private let perSecond: Double
  private var tokens: Double
  private var updatedAtNanoseconds: UInt64

  /// Creates a full token bucket.
  ///
  /// - Parameter now: nanoseconds of a monotonic clock, as in all other calls.
  public init(capacity: Int, perSecond: Double, at now: UInt64) {
    self.capacity = Double(capacity)
    self.perSecond = perSecond
    tokens = self.capacity
    updatedAtNanoseconds = now
  }

  public var isEmpty: Bool { tokens < 1 }
  public var isFull: Bool { tokens >= capacity }

  /// Adds the tokens that are due at `now`, in nanoseconds of a monotonic clock.
  public mutating func refill(at now: UInt64) {
    // The times of several threads may arrive out of order.
    guard now > updatedAtNanoseconds else { return }
    let seconds = Double(now - updatedAtNanoseconds) / 1e9
    tokens = min(capacity, tokens + seconds * perSecond)
    updatedAtNanoseconds = now
  }

  /// Adds the tokens that are due at `now` (monotonic nanoseconds), and takes one. Returns false if
  /// there is none.
  @discardableResult
  public mutating func take(at now: UInt64) -> Bool {
    refill(at: now)
    guard !isEmpty else { return false }
    tokens -= 1
    return true
  }
}
