import Base
import Messages

/// What a master has seen of a slave since its own start: answers, silences and failures.
struct SlaveObservation: Sendable {
  var reachable = false
  var lastSeen: Timestamp?
  /// Since when the slave has not answered; nil while it answers.
  var silentSince: Instant?
  /// How often the slave came back or reopened its segments. Its shadows may differ after that.
  var arrivals: UInt64 = 0
  var status: SlaveStatusReply?
  /// When the call for `status` began.
  var askedAt: Instant?
  var lastAudit: Timestamp?
  /// The value of `arrivals` at the start of the last complete reconciliation.
  var reconciledArrivals: UInt64?
  /// Consecutive status calls that timed out.
  var misses = 0
  /// Why the slave is unreachable or read-only.
  var message = ""
  /// Whether the slave's last answer was that its folder is empty or has another store.
  var hasWrongStore = false
  /// The number of failed writes of shadows. The slave may still answer status calls.
  var failedWrites = 0
  /// Successful writes since the last failure.
  var goodWrites = 0
  /// The slave gets no new shadows before this time.
  var restsUntil: Instant?
  /// Why the last write failed.
  var writeFailure = ""
  /// Reads prefer other slaves before this time.
  var lateUntil: Instant?

  /// When the oldest status call without an answer began.
  var unansweredSince: Instant?

  /// Whether a status call has had no answer for a second. Uploads and reads avoid such a slave
  /// long before it counts as unreachable.
  func isOverdue(at now: Instant) -> Bool {
    unansweredSince.map { $0 + Duration.seconds(1) < now } ?? false
  }

  /// Whether the slave has been silent for no longer than a restart takes. One that has never
  /// answered may have started together with this master, which takes longer.
  func mayReturnSoon(at now: Instant) -> Bool {
    guard let silentSince, !hasWrongStore else { return false }
    return now < silentSince + Duration.seconds(lastSeen == nil ? 15 : 5)
  }

  func isResting(at now: Instant) -> Bool { restsUntil.map { now < $0 } ?? false }
  func isLate(at now: Instant) -> Bool { lateUntil.map { now < $0 } ?? false }

  var mark: MasterMark { status.flatMap { $0.markIsVoid ? nil : $0.mark } ?? MasterMark() }
}
