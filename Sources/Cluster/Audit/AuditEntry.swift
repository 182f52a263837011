import Messages
import RPC

extension AuditEntry {
  static let maximumFiles = 10_000
  /// The value of an audit entry's `outcome` that means that a call has begun and has no result
  /// yet. If the setting `audit_required` is on, a daemon writes such an entry before a call
  /// changes anything.
  public static let begun = "BEGUN"

  /// Returns the entry's action in plain words, such as "searched".
  public func verb(in actions: [String: AuditAction]) -> String {
    guard let known = actions[action] else { return methodInWords ?? action }
    let isEmpty = files.isEmpty && detail.isEmpty && outcome == "OK"
    return (isEmpty ? known.emptyVerb : nil) ?? known.verb
  }

  /// The name of the action's method as words, such as "put shadow"; nil if it is an event.
  private var methodInWords: String? {
    let parts = action.split(separator: "/")
    guard parts.count == 2, !action.contains(" ") else { return nil }
    var words = ""
    for (before, letter) in zip(" " + parts[1], parts[1]) {
      words += (letter.isUppercase && before.isLowercase ? " " : "") + letter.lowercased()
    }
    return words
  }

  /// The action without the package of its method.
  var shortAction: String { String(action.trimmingPrefix("sfmedir.v1.")) }

  /// An upper bound of the entry's encoded size that is cheap to compute.
  var maximumBytes: Int { 2000 + detail.utf8.count + 18 * files.count }

  init(_ event: JournalEvent, _ detail: String = "") {
    self.init(
      action: event.rawValue, detail: detail.harmless(1000), outcome: "OK", alarm: event.isAlarm)
  }
}

/// The events that the audit records about itself.
enum JournalEvent: String {
  case started = "audit started"
  case stopped = "audit stopped"
  case disabled = "audit disabled"
  case torn = "journal torn"
  case damaged = "journal damaged"
  case expired = "journal expired"
  case lost = "entries lost"
  case counted = "refusals counted"

  /// The detail of ``expired`` is this text and the number of the last deleted entry.
  static let expiryPrefix = "up to entry "

  var isAlarm: Bool { [.disabled, .damaged, .lost, .counted].contains(self) }

  /// Whether the event opens an alarm that a person must acknowledge. Callers without a certificate
  /// and overload cause refusals, so the count of refusals opens none.
  var staysOpen: Bool { isAlarm && self != .counted }
}

extension AuditFilter {
  public static let maximumFiles = 20_000

  /// Whether the entry passes the filter's time, alarm and person. File ids are not compared.
  func matches(_ entry: AuditEntry) -> Bool {
    guard entry.timeMilliseconds >= sinceMilliseconds, entry.alarm || !onlyAlarms else {
      return false
    }
    if person.isEmpty || person == entry.person { return true }
    guard let identity = Identity(uri: entry.person) else { return false }
    return [identity.name, "\(identity.site)/\(identity.name)"].map(Identity.person(named:))
      .contains(Identity.person(named: person))
  }
}

extension String {
  /// A prefix of this text without characters that control terminals or that XML forbids.
  func harmless(_ maximumBytes: Int) -> String {
    let text = shortened(toBytes: maximumBytes)
    if text.utf8.allSatisfy({ (0x20..<0x7f).contains($0) }) { return text }
    var result = ""
    for scalar in text.unicodeScalars {
      switch scalar.properties.generalCategory {
      case .control, .format, .lineSeparator, .paragraphSeparator, .unassigned: result += "?"
      default: result.unicodeScalars.append(scalar)
      }
    }
    return result
  }
}
