import Base

/// Decides when a running daemon renews its certificate.
///
/// The renewal is due when less than a third of the lifetime is left, at a random time so that
/// nodes do not renew together. Failed renewals are retried with exponential backoff.
struct RenewalPlan: Sendable {
  private let expires: Timestamp
  private var next: Timestamp
  /// The start of the certificate's validity, or the time of the last failure. If the present time
  /// is earlier, a clock was ahead, so neither `next` nor the certificate is usable.
  private var start: Timestamp
  private var failures = 0

  private static let backoff = Backoff(first: .seconds(15), longest: .seconds(3600))

  /// Plans the first renewal of a certificate.
  ///
  /// - Parameters:
  ///   - random: a number from 0 to 1, to spread the renewals of nodes that joined together.
  ///   - earliest: the earliest renewal, for a pause between those of a short-lived certificate.
  init(of identity: NodeIdentity, random: Double, earliest: Timestamp = .earliest) {
    start = identity.startsAt
    expires = identity.expiresAt
    let lifetime = expires.milliseconds - min(expires, identity.startsAt).milliseconds
    let jitter = Double(lifetime) / 30 * random
    let lastThird = expires - .milliseconds(lifetime / 3)
    next = max(earliest, lastThird + .milliseconds(UInt64(jitter)))
  }

  func isDue(at now: Timestamp) -> Bool { now >= next || now < start }

  func milliseconds(from now: Timestamp) -> UInt64 {
    isDue(at: now) ? 0 : next.milliseconds - now.milliseconds
  }

  /// Schedules the next attempt after a failed one.
  ///
  /// The delay doubles each time, up to an hour and up to a quarter of the remaining lifetime.
  mutating func failed(at now: Timestamp, random: Double) {
    failures += 1
    var delay = Self.backoff.delay(afterFailures: failures, jitter: random) / .milliseconds(1)
    let left = expires.milliseconds - min(expires, now).milliseconds
    if left > 0 { delay = min(delay, max(1000, Double(left) / 4)) }
    start = now
    next = now + .milliseconds(UInt64(delay.rounded()))
  }
}
