import Base

/// Decides when a running daemon renews its certificate.
///
/// The renewal is due when less than a third of the lifetime is left, at a random time so that
/// nodes do not renew together. Failed renewals are retried with exponential backoff. All times are
/// in milliseconds since 1970.
struct RenewalPlan: Sendable {
  private let expires: UInt64
  private var next: UInt64
  /// The start of the certificate's validity, or the time of the last failure. If the present time
  /// is earlier, a clock was ahead, so neither `next` nor the certificate is usable.
  private var start: UInt64
  private var failures = 0

  private static let backoff = Backoff(first: .seconds(15), longest: .seconds(3600))

  /// Plans the first renewal of a certificate.
  ///
  /// - Parameters:
  ///   - random: a number from 0 to 1, to spread the renewals of nodes that joined together.
  ///   - earliest: the earliest renewal, for a pause between those of a short-lived certificate.
  init(of identity: NodeIdentity, random: Double, earliest: UInt64 = 0) {
    start = identity.startsAtMilliseconds
    expires = identity.expiresAtMilliseconds
    let lifetime = expires - min(expires, identity.startsAtMilliseconds)
    let jitter = Double(lifetime) / 30 * random
    next = max(earliest, expires - lifetime / 3 + UInt64(jitter))
  }

  func isDue(at now: UInt64) -> Bool { now >= next || now < start }

  func milliseconds(from now: UInt64) -> UInt64 { isDue(at: now) ? 0 : next - now }

  /// Schedules the next attempt after a failed one.
  ///
  /// The delay doubles each time, up to an hour and up to a quarter of the remaining lifetime.
  mutating func failed(at now: UInt64, random: Double) {
    failures += 1
    var delay = Self.backoff.delay(afterFailures: failures, jitter: random) / .milliseconds(1)
    let left = expires - min(expires, now)
    if left > 0 { delay = min(delay, max(1000, Double(left) / 4)) }
    start = now
    next = now + UInt64(delay.rounded())
  }
}
