import Base
import ImagePipeline
import Logging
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
    /// The changes of each author that no ledger has yet.
    var unsaved: [String: ChangeTally] = [:]
    /// The authors whose ledger an upload is writing.
    var saving: Set<String> = []
    /// The marks of the committed ``DraftTally`` values.
    var marks: Set<Int> = []

    /// Returns the changes that the ledger lacks, or nil if the ledger need not be written.
    mutating func takeUnsaved(of author: String, ifDueWith new: ChangeTally) -> ChangeTally? {
      let earlier = unsaved[author] ?? ChangeTally()
      let all = earlier + new
      guard all.hasChanges || all.routine >= ChangeAlarms.routineAtOnce else { return nil }
      unsaved[author] = nil
      return earlier
    }

    /// Returns the next changes for the upload that writes the ledger, or ends its turn.
    mutating func continueSaving(of author: String) -> ChangeTally? {
      let due = takeUnsaved(of: author, ifDueWith: ChangeTally())
      if due == nil { saving.remove(author) }
      return due
    }
  }

  /// The next version of a ledger's row, and the accounts that have changed in it.
  private struct Posting {
    let row: PlainRow
    let accounts: [(account: ChangeAccount, reached: [CountedChange])]
  }

  private static let seriesLimit: UInt64 = 25
  private static let fileLimit: UInt64 = 1000
  /// The routine work for which a commit writes the ledger, although it has no other change.
  private static let routineAtOnce: UInt64 = 200
  private static let attempts = 8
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
    let author = command.person
    let counted = count(rows, of: draft, kind, by: author)
    if counted.tally == ChangeTally() { return try await commit(rows) }
    let due = withToday { $0.takeUnsaved(of: author, ifDueWith: counted.tally) }
    guard let earlier = due else {
      try await commit(rows)
      return remember(counted.tally, marks: counted.marks, of: author)
    }
    // The masters limit the files that an upload replaces.
    let isLimited =
      counted.tally.hasChanges && draft.context.hasRemovalBudget && command.action != .store
    let posting: Posting
    do {
      posting = try await post(earlier + counted.tally, by: command, beside: draft)
      for entry in posting.accounts where isLimited {
        try await checkLimit(of: entry.account, command, draft.owner)
      }
      try await commit([posting.row] + rows)
    } catch {
      remember(earlier, of: author)
      throw error
    }
    remember(ChangeTally(), marks: counted.marks, of: author)
    try await raiseAlarms(for: posting, command)
  }

  /// Counts the rows that were stored with an object. One upload then writes the ledger for all
  /// concurrent ones, because a conflict would make each of them send its object again.
  func countUpload(
    _ rows: [PlainRow], of draft: Draft, _ kind: DraftKind, by command: PlainRow.Command
  ) async {
    let author = command.person
    let counted = count(rows, of: draft, kind, by: author)
    if counted.tally == ChangeTally(), counted.marks.isEmpty { return }
    remember(counted.tally, marks: counted.marks, of: author)
    guard withToday({ $0.saving.insert(author).inserted }) else { return }
    var conflicts = 0
    while let tally = withToday({ $0.continueSaving(of: author) }) {
      var unsaved = tally
      do {
        let posting = try await post(tally, by: command, beside: draft)
        try await draft.owner.rows.commit([posting.row], draft.context.unattended)
        unsaved = ChangeTally()
        try await raiseAlarms(for: posting, command)
      } catch {
        remember(unsaved, of: author)
        conflicts += 1
        if (error as? RPCError)?.reason == .rowChanged, conflicts < Self.attempts { continue }
        // The files are stored, and the caller's next change brings the count along.
        withToday { _ = $0.saving.remove(author) }
        return draft.owner.logger.warning(
          "changes not counted yet", metadata: ["error": "\(error)"])
      }
    }
  }

  /// Keeps changes until the author's ledger is written.
  func remember(_ tally: ChangeTally, marks: [Int] = [], of author: String) {
    withToday { today in
      if today.unsaved.count >= Self.maximumAuthors {
        today.unsaved = today.unsaved.filter { $0.value.hasChanges }
      }
      if today.marks.count >= Self.maximumMarks { today.marks = [] }
      today.unsaved[author] = tally + (today.unsaved[author] ?? ChangeTally())
      today.marks.formUnion(marks)
    }
  }

  func count(_ rows: [PlainRow], of draft: Draft, _ kind: DraftKind, by author: String)
    -> DraftTally
  {
    DraftTally(of: rows, in: draft, rows.isEmpty ? .job : kind, by: author) { mark in
      withToday { $0.marks.contains(mark) }
    }
  }

  private func withToday<Value: Sendable>(_ body: (inout Today) -> Value) -> Value {
    let number = Self.dayNumber
    return today.withLock { today in
      if today.number != number { today = Today(number: number) }
      return body(&today)
    }
  }

  /// Reads the caller's ledger, and adds changes to it.
  private func post(_ tally: ChangeTally, by command: PlainRow.Command, beside draft: Draft)
    async throws -> Posting
  {
    let name = ChangeLedger.rowType.name(for: draft.naming.token(ofMemberBehind: command.person))
    // The draft itself may have an outdated version.
    let lookup = try Draft(at: draft.owner, draft.context)
    try await lookup.load([], .samples, typed: [name.id])
    var row = lookup.before(name)
    var ledger = row.value(ChangeLedger.self) ?? ChangeLedger()
    let accounts = ledger.add(tally, of: Attribution.sender(of: command.person), on: Self.dayNumber)
    row.set(ledger, parent: nil)
    return Posting(row: row.next(by: command), accounts: accounts)
  }

  /// Raises the alarms of the sender, or else those of all senders of its gateway.
  private func raiseAlarms(for posting: Posting, _ command: PlainRow.Command) async throws {
    guard let first = posting.accounts.first(where: { !$0.reached.isEmpty }) else { return }
    for kind in first.reached { try await raise(kind, of: first.account, command) }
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
  /// The alarm does not count as one about loss, so that erasures need not wait.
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
  /// Counts messages that may need no commit. A caller with many messages may change more.
  package func noteRoutine(messages: Int, _ context: CallContext) {
    guard let author = context.author else { return }
    alarms.remember(ChangeTally(routine: UInt64(clamping: messages)), of: author)
  }
}

extension SiteNaming {
  /// Returns the token under which an author's changes are summed up. All senders of a gateway have
  /// the gateway's token.
  func token(ofMemberBehind author: String) -> [UInt8] {
    token(.caller, Identity.person(named: Attribution.member(of: author)))
  }
}
