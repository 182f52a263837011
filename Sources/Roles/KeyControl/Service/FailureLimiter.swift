import Base

/// Limits the rate of failed calls of each network from callers without a certificate.
///
/// A 256-bit token cannot be guessed. The limit bounds the work and the log lines of an attack.
final class FailureLimiter: Sendable {
  private static let maximumNetworks = 4096

  private let capacity: Int
  private let perSecond: Double
  private let clock: any Clock
  private let buckets = Locked<[String: TokenBucket]>([:])

  init(capacity: Int, perSecond: Double, clock: any Clock) {
    self.capacity = capacity
    self.perSecond = perSecond
    self.clock = clock
  }

  /// Whether the network may make another attempt.
  func isOpen(to network: String) -> Bool {
    withBucket(of: network) { bucket, now in
      bucket.refill(at: now)
      return !bucket.isEmpty
    }
  }

  func recordFailure(from network: String) {
    withBucket(of: network) { bucket, now in _ = bucket.take(at: now) }
  }

  private func withBucket<Result>(
    of network: String, _ body: (inout TokenBucket, Instant) -> Result
  ) -> Result {
    let now = clock.now
    return buckets.withLock { buckets in
      var key = network
      if buckets[key] == nil, buckets.count >= Self.maximumNetworks {
        buckets = buckets.filter { entry in
          var bucket = entry.value
          bucket.refill(at: now)
          return !bucket.isFull
        }
        // During an attack from thousands of networks, new networks share one bucket.
        if buckets.count >= Self.maximumNetworks { key = "" }
      }
      var bucket =
        buckets[key] ?? TokenBucket(capacity: capacity, perSecond: perSecond, at: now)
      defer { buckets[key] = bucket }
      return body(&bucket, now)
    }
  }
}
