import SiteMessages

/// The changes that lose or rewrite something, and that a hospital still makes every day.
package enum CountedChange: CaseIterable, Sendable {
  case reports, merges, renames

  /// The percentage of a day's routine work that may be changes of this kind.
  fileprivate var percentOfRoutine: UInt64 { self == .merges ? 3 : 10 }

  /// The number of changes that a caller without history may make without any routine work.
  fileprivate var firstAllowance: UInt64 {
    switch self {
    case .reports: 0
    case .merges: 75
    case .renames: 275
    }
  }
}

extension ChangeTally {
  package subscript(kind: CountedChange) -> UInt64 {
    switch kind {
    case .reports: reports
    case .merges: merges
    case .renames: renames
    }
  }

  /// Whether anything but routine work is counted.
  package var hasChanges: Bool { CountedChange.allCases.contains { self[$0] > 0 } }

  package static func + (one: ChangeTally, other: ChangeTally) -> ChangeTally {
    one.combined(with: other) { $0 + $1 }
  }

  fileprivate func combined(with other: ChangeTally, by combine: (UInt64, UInt64) -> UInt64)
    -> ChangeTally
  {
    ChangeTally(
      routine: combine(routine, other.routine), reports: combine(reports, other.reports),
      ownReports: combine(ownReports, other.ownReports), merges: combine(merges, other.merges),
      renames: combine(renames, other.renames))
  }
}

/// The rule that tells a hospital's routine from a thief
/// (docs/runbooks/audit-alarm.md#reports-and-patients).
///
/// Invariant: `usual` never rises. An alarm discards it, and the fixed bounds then apply until it
/// is learned again. So a thief cannot train it, and a hospital that has grown gets one alarm.
extension ChangeAccount {
  /// The number of changes of each kind that any caller may approach.
  private static let floor: UInt64 = 25
  /// The number of usual days that may arrive on one day, as after an outage.
  private static let backlogDays: UInt64 = 4
  /// The most routine work that makes room for a caller without history.
  private static let firstRoutine: UInt64 = 10_000
  /// The number of days with changes from which a usual day is computed.
  private static let period = 28

  /// The part of today's routine work that makes room for changes.
  private var creditedRoutine: UInt64 {
    let backlog = Self.backlogDays * expectedRoutine
    return min(today?.routine ?? 0, usual == nil ? max(backlog, Self.firstRoutine) : backlog)
  }

  /// The routine work of a usual day or, until that is learned, of the busiest past day.
  private var expectedRoutine: UInt64 { usual?.routine ?? days.map(\.routine).max() ?? 0 }

  /// Returns the number of today's changes at which the alarm is raised.
  package func bound(of kind: CountedChange) -> UInt64 {
    let allowance = min(kind.firstAllowance, usual.map { Self.backlogDays * $0[kind] } ?? .max)
    // A day's changes may come before its routine work.
    let routine = max(creditedRoutine, expectedRoutine)
    return Self.floor + max(allowance, routine * kind.percentOfRoutine / 100)
  }

  /// Returns the number of today's changes that count against the bound and the daily limit.
  ///
  /// An import of any size brings its own corrections. So routine work beyond the credited part
  /// excuses corrections, but only of reports that the caller has sent on the same day.
  package func count(of kind: CountedChange) -> UInt64 {
    guard let today else { return 0 }
    guard kind == .reports else { return today[kind] }
    let excused = (today.routine - creditedRoutine) * kind.percentOfRoutine / 100
    return today.reports - min(today.reports, today.ownReports, excused)
  }

  /// The sum of today's counted changes.
  package var total: UInt64 { CountedChange.allCases.reduce(0) { $0 + count(of: $1) } }

  /// Adds changes, and returns those of their kinds that have reached their bounds.
  ///
  /// - Parameter day: the number of the present day. The clocks of owners may differ by one day.
  package mutating func add(_ tally: ChangeTally, on day: UInt64) -> [CountedChange] {
    if day > self.day || day + 1 < self.day {
      closeDay()
      self.day = day
    }
    today = tally + (today ?? ChangeTally())
    let reached = CountedChange.allCases.filter { tally[$0] > 0 && count(of: $0) >= bound(of: $0) }
    if !reached.isEmpty { isExcessive = true }
    return reached
  }

  private mutating func closeDay() {
    guard let today else { return }
    let routine = min(today.routine, Self.firstRoutine)
    if isExcessive {
      self = ChangeAccount(sender: sender, days: [ChangeTally(routine: routine)])
      return
    }
    days.append(
      ChangeTally(
        routine: routine, reports: count(of: .reports), merges: today.merges,
        renames: today.renames))
    self.today = nil
    guard days.count >= Self.period else { return }
    // The upper quartile is a working day: neither a holiday, nor a backlog or an import.
    let past = days
    func quartile(_ value: (ChangeTally) -> UInt64) -> UInt64 {
      past.map(value).sorted()[past.count * 3 / 4]
    }
    let busy = ChangeTally(
      routine: quartile { $0.routine }, reports: quartile { $0.reports },
      merges: quartile { $0.merges }, renames: quartile { $0.renames })
    usual = busy.combined(with: usual ?? busy) { min($0, $1) }
    days = []
  }
}

extension ChangeLedger: TypedValue {
  public static let rowType = RowType(230, of: ChangeLedger.self, history: .none)

  /// The name of the account that sums up all senders, so that a gateway gains nothing if it
  /// invents some.
  package static let allSenders = "*"
  /// The number of daily limits that all senders of a gateway have together.
  package static let limitsOfAllSenders: UInt64 = 4
  private static let maximumAccounts = 32

  /// Adds changes to the account of a sender, and to that of all senders. Returns these accounts in
  /// this order, each with the kinds that have reached its bounds.
  ///
  /// - Parameter sender: nil for the member's own changes, which have only one account.
  package mutating func add(_ tally: ChangeTally, of sender: String?, on day: UInt64)
    -> [(account: ChangeAccount, reached: [CountedChange])]
  {
    var changed: [(account: ChangeAccount, reached: [CountedChange])] = []
    for name in sender.map({ [$0, Self.allSenders] }) ?? [""] {
      var account = accounts.first { $0.sender == name } ?? ChangeAccount(sender: name)
      let reached = account.add(tally, on: day)
      accounts.removeAll { $0.sender == name }
      accounts.append(account)
      changed.append((account: account, reached: reached))
    }
    if accounts.count > Self.maximumAccounts,
      let idle = accounts.firstIndex(where: { !["", Self.allSenders].contains($0.sender) })
    {
      accounts.remove(at: idle)
    }
    return changed
  }
}
