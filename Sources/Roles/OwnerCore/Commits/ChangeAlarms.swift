import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Raises alarms about callers who change far more than usual, and enforces the daily limit of
/// changes to reports and patients (docs/runbooks/audit-alarm.md#many-changes).
///
/// The masters keep the sums of each caller, and a row its ledger. So neither a restart nor a
/// second owner resets them.
final class ChangeAlarms: Sendable {
  private struct Raised: Hashable {
    let person: String
    /// The start of the 24 hours that the alarm is about.
    let since: Timestamp
    /// The level of the alarm: 1 when a sum has reached its limit, one more each time it has
    /// doubled, and 0 for a refused change.
    let step: Int
    var kind: CountedChange?
  }

  /// What only this daemon knows about the present day. Without it, bounds are stricter.
  private struct Today {
    var number: UInt64 = 0
    /// The routine work of each author that no ledger has yet.
    var routine: [String: UInt64] = [:]
    /// The marks of the committed ``DraftTally`` values.
    var marks: Set<Int> = []
  }

  private static let seriesLimit: UInt64 = 25
  private static let fileLimit: UInt64 = 1000
  /// The routine work for which a commit writes the ledger, although it has no other change.
  private static let routineAtOnce: UInt64 = 200
  private static let maximumAuthors = 4096
  private static let maximumMarks = 1 << 19
  private let audit: (any AuditTrail)?
  private let raised = Locked<Set<Raised>>([])
  private let today = Locked(Today())

  private static var midnight: Timestamp {
    Timestamp(milliseconds: dayNumber * Duration.days(1).wholeMilliseconds)
  }

  private static var dayNumber: UInt64 {
    Runtime.clock.wallMilliseconds() / Duration.days(1).wholeMilliseconds
  }

  init(audit: (any AuditTrail)?) { self.audit = audit }

  // MARK: Reports and patients

  /// Counts what the rows do to reports and patients, and passes them to `commit`. Throws
  /// `TooManyRemovals` if that exceeds the daily limit.
  ///
  /// The caller's ledger is then the first row. So no change is stored without its count, and of
  /// two concurrent commits one is repeated.
  func counting(
    _ rows: [PlainRow], of draft: Draft, _ kind: DraftKind, by command: PlainRow.Command,
    commit: ([PlainRow]) async throws -> Void
  ) async throws {
    if rows.isEmpty || kind == .job { return try await commit(rows) }
    let author = command.person
    let counted = DraftTally(of: rows, in: draft, kind, by: author) { mark in
      withToday { $0.marks.contains(mark) }
    }
    var tally = counted.tally
    if tally == ChangeTally() { return try await commit(rows) }
    guard let earlier = takeRoutine(of: author, ifDueWith: tally) else {
      try await commit(rows)
      return remember(routine: tally.routine, marks: counted.marks, of: author)
    }
    tally.routine += earlier
    let accounts: [(account: ChangeAccount, reached: [CountedChange])]
    do {
      var row = try await ledgerRow(of: author, beside: draft)
      var ledger = row.value(ChangeLedger.self) ?? ChangeLedger()
      accounts = ledger.add(tally, of: draft.context.sender, on: Self.dayNumber)
      // The masters limit the files that an upload replaces.
      if tally.hasChanges, draft.context.hasRemovalBudget, command.action != .store {
        for entry in accounts { try await checkLimit(of: entry.account, command, draft.owner) }
      }
      row.set(ledger, parent: nil)
      try await commit([row.next(by: command)] + rows)
    } catch {
      remember(routine: earlier, of: author)
      throw error
    }
    remember(routine: 0, marks: counted.marks, of: author)
    guard let first = accounts.first(where: { !$0.reached.isEmpty }) else { return }
    for change in first.reached { try await raise(change, of: first.account, command) }
  }

  /// Keeps routine work for the author's next commit with a ledger.
  func remember(routine: UInt64, marks: [Int] = [], of author: String) {
    withToday { today in
      if today.routine.count >= Self.maximumAuthors { today.routine = [:] }
      if today.marks.count >= Self.maximumMarks { today.marks = [] }
      today.routine[author, default: 0] += routine
      today.marks.formUnion(marks)
    }
  }

  /// Returns the routine work that the ledger lacks, or nil if the ledger need not be written.
  private func takeRoutine(of author: String, ifDueWith tally: ChangeTally) -> UInt64? {
    withToday { today -> UInt64? in
      let earlier = today.routine[author] ?? 0
      guard tally.hasChanges || earlier + tally.routine >= Self.routineAtOnce else { return nil }
      today.routine[author] = nil
      return earlier
    }
  }

  private func withToday<Value: Sendable>(_ body: (inout Today) -> Value) -> Value {
    let number = Self.dayNumber
    return today.withLock { today in
      if today.number != number { today = Today(number: number) }
      return body(&today)
    }
  }

  /// Reads the ledger just before the commit, which leaves little time for a conflict.
  private func ledgerRow(of author: String, beside draft: Draft) async throws -> PlainRow {
    let name = ChangeLedger.rowType.name(for: draft.naming.token(ofMemberBehind: author))
    let lookup = try Draft(at: draft.owner, draft.context)
    try await lookup.load([], .samples, typed: [name.id])
    return lookup.before(name)
  }

  private func checkLimit(of account: ChangeAccount, _ command: PlainRow.Command, _ owner: Owner)
    async throws
  {
    let isOfAll = account.sender == ChangeLedger.allSenders
    let limit =
      UInt64(owner.limits.removalsPerDay) * (isOfAll ? ChangeLedger.limitsOfAllSenders : 1)
    guard account.total > limit else { return }
    let person = Self.person(of: account, command)
    throw try await refusal(
      "\(isOfAll ? "the senders of " : "")\(person) may change \(limit) final reports and patients"
        + " a day (removals_per_day)", of: person)
  }

  private func raise(_ kind: CountedChange, of account: ChangeAccount, _ command: PlainRow.Command)
    async throws
  {
    let person = Self.person(of: account, command)
    let count = account.count(of: kind)
    let bound = account.bound(of: kind)
    let change =
      switch kind {
      case .reports: "replaced or withdrawn final reports or diagnoses of \(count) studies"
      case .merges: "merged \(count) patients, or moved their studies,"
      case .renames: "renamed or corrected \(count) patients"
      }
    let usual = account.usual.map { "usual are \($0[kind])" } ?? "it has no usual level yet"
    try await raise(
      Raised(person: person, since: Self.midnight, step: Self.step(count / bound), kind: kind),
      "mass change",
      "\(person) has \(change) today; \(usual), and the bound is \(bound); see 'sfmedir history"
        + " --person \(person) --since 1d'")
  }

  private static func person(of account: ChangeAccount, _ command: PlainRow.Command) -> String {
    account.sender == ChangeLedger.allSenders
      ? Attribution.member(of: command.person) : command.person
  }

  // MARK: Other changes

  /// Raises an alarm when a sum reaches its limit, and again whenever it has doubled.
  func note(_ reply: CommitReply, of command: PlainRow.Command) async throws {
    guard let sums = reply.sums else { return }
    let multiple = max(sums.series / Self.seriesLimit, sums.files / Self.fileLimit)
    guard multiple > 0 else { return }
    let person = Attribution.member(of: command.person)
    let since = Timestamp(milliseconds: reply.sumsSinceMilliseconds)
    try await raise(
      Raised(person: person, since: since, step: Self.step(multiple)), "mass change",
      "\(person) has changed \(SubjectCounts(series: sums.series, files: sums.files).text)"
        + " within a day; see 'sfmedir history --person \(person)'")
  }

  /// Raises an alarm if files of these studies have got another patient, however few they are.
  ///
  /// It is no alarm about loss, so that erasures need not wait.
  func noteNewPatient(of studies: [StudyID], by command: PlainRow.Command) async throws {
    guard let first = studies.first?.shortID else { return }
    let others = studies.count > 1 ? " and of \(studies.count - 1) more" : ""
    let detail =
      "after a change by \(command.person), pictures of the study \(first)\(others) have another"
      + " patient; see 'sfmedir history --person \(command.person)'"
    try await audit?.record(AuditEvent(action: "patient changed", detail: detail, isAlarm: true))
  }

  /// Returns the error for a caller whose daily limit is spent, and raises one alarm a day.
  func refusal(_ problem: String, of person: String) async throws -> RPCError {
    try await raise(
      Raised(person: person, since: Self.midnight, step: 0), "too many removals",
      "refused: \(problem)")
    return RPCError(.tooManyRemovals, problem)
  }

  private static func step(_ multiple: UInt64) -> Int {
    UInt64.bitWidth - multiple.leadingZeroBitCount
  }

  private func raise(_ alarm: Raised, _ action: String, _ detail: String) async throws {
    let isNew = raised.withLock { raised in
      raised = raised.filter { $0.since + Duration.days(2) > alarm.since }
      return raised.insert(alarm).inserted
    }
    guard isNew else { return }
    // A refused change has lost nothing.
    let event = AuditEvent(action: action, detail: detail, isAlarm: true, isLoss: alarm.step > 0)
    do { try await audit?.record(event) } catch {
      raised.withLock { _ = $0.remove(alarm) }
      throw error
    }
  }
}

extension Owner {
  /// Counts messages that have changed nothing. A caller with many messages may change more.
  package func noteRoutine(messages: Int, _ context: CallContext) {
    guard let author = context.author else { return }
    alarms.remember(routine: UInt64(clamping: messages), of: author)
  }
}

extension SiteNaming {
  /// Returns the token under which an author's changes are summed up. All senders of a gateway have
  /// the gateway's token.
  func token(ofMemberBehind author: String) -> [UInt8] {
    token(.caller, Identity.person(named: Attribution.member(of: author)))
  }
}
