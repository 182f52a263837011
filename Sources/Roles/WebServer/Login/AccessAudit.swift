import Base
import HTTP
import Messages
import RPC
import SiteMessages

/// Records the addresses of clients, and the refusals that reach no daemon.
///
/// Refusals are counted in memory and written by ``flush()``, so that anonymous clients cannot
/// fill the journal or make a login wait for it.
final class AccessAudit: Sendable {
  private let audit: any AuditTrail
  private let clock: any Clock
  /// The counts of refusals, by the person's URI (empty if anonymous), and then by cause and
  /// address.
  private let refusals = Locked<[String: [String: Int]]>([:])
  /// The logins and addresses whose use the audit has recorded in this hour.
  private let recorded = Locked((hour: UInt64(0), visits: Set<[UInt8]>()))

  private static let maximumCauses = 10
  private static let maximumVisits = 100_000

  init(audit: any AuditTrail, clock: any Clock) {
    self.audit = audit
    self.clock = clock
  }

  /// Records the first use of a login from an address in each hour.
  func admit(_ request: HTTPRequest, of login: WebLogin) async throws {
    let visit = login.digest + request.peer.utf8
    let hour = clock.wallMilliseconds() / 3_600_000
    let isKnown = recorded.withLock {
      if $0.hour != hour || $0.visits.count >= Self.maximumVisits { $0 = (hour, []) }
      return $0.visits.contains(visit)
    }
    if isKnown { return }
    let what = login.kind == .token ? "token \(login.name)" : "session"
    try await audit.record(
      AuditEvent(
        action: "used a login", person: login.person, detail: "from \(request.peer): \(what)"))
    recorded.withLock { _ = $0.visits.insert(visit) }
  }

  func refuse(_ request: HTTPRequest, of person: String = "", _ cause: String) {
    let text = "from \(request.peer): \(cause.shortened(toBytes: 120))"
    refusals.withLock { all in
      let fits = all[person]?[text] != nil || all[person]?.count ?? 0 < Self.maximumCauses
      all[person, default: [:]][fits ? text : "others", default: 0] += 1
    }
  }

  /// Writes one entry for each person, and one for all anonymous clients.
  func flush() async throws {
    for (person, counts) in refusals.withLock({ exchange(&$0, with: [:]) }) {
      let detail = counts.sorted { $0.value > $1.value }.map { "\($1) \($0)" }.joined(
        separator: "; ")
      try await audit.record(AuditEvent(action: "requests refused", person: person, detail: detail))
    }
  }
}
