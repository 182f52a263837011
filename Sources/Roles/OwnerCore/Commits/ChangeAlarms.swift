import Base
import ImagePipeline
import Messages
import RPC

/// Raises alarms about callers who give files another patient, or change many series or files
/// within a day. The masters keep the sums of each caller's changes, so neither a restart nor a
/// second owner resets them.
final class ChangeAlarms: Sendable {
  private struct Raised: Hashable {
    let person: String
    /// The start of the 24 hours that the alarm is about.
    let since: Timestamp
    /// The level of the alarm: 1 when a sum has reached its limit, one more each time it has
    /// doubled, and 0 for a refused change.
    let step: Int
  }

  private static let seriesLimit: UInt64 = 25
  private static let fileLimit: UInt64 = 1000
  private static let day = Duration.days(1)
  private let audit: (any AuditTrail)?
  private let raised = Locked<Set<Raised>>([])

  init(audit: (any AuditTrail)?) { self.audit = audit }

  /// Raises an alarm when a sum reaches its limit, and again whenever it has doubled.
  func note(_ reply: CommitReply, of command: PlainRow.Command) async throws {
    guard let sums = reply.sums else { return }
    let multiple = max(sums.series / Self.seriesLimit, sums.files / Self.fileLimit)
    guard multiple > 0 else { return }
    let step = UInt64.bitWidth - multiple.leadingZeroBitCount
    let since = Timestamp(milliseconds: reply.sumsSinceMilliseconds)
    try await raise(
      Raised(person: command.person, since: since, step: step), "mass change",
      "\(command.person) has changed \(SubjectCounts(series: sums.series, files: sums.files).text)"
        + " within a day; see 'sfmedir history --person \(command.person)'")
  }

  /// Raises an alarm if files of these studies have got another patient, however few they are.
  ///
  /// It is no alarm about loss: a PACS corrects patients every day, and erasures must not wait.
  func noteNewPatient(of studies: [StudyID], by command: PlainRow.Command) async throws {
    guard let first = studies.first?.shortID else { return }
    let others = studies.count > 1 ? " and of \(studies.count - 1) more" : ""
    let detail =
      "after a change by \(command.person), pictures of the study \(first)\(others) have another"
      + " patient; see 'sfmedir history --person \(command.person)'"
    try await audit?.record(AuditEvent(action: "patient changed", detail: detail, isAlarm: true))
  }

  /// Raises one alarm a day for a caller whose budget is spent.
  func noteRefusal(_ problem: String, of command: PlainRow.Command) async throws {
    let now = Runtime.clock.wallMilliseconds()
    let midnight = Timestamp(milliseconds: now - now % Self.day.wholeMilliseconds)
    try await raise(
      Raised(person: command.person, since: midnight, step: 0),
      "too many removals", "refused: \(problem)")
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

extension ChangeEffects {
  /// The time within which a scanner sends a whole series. A file that arrives later counts as a
  /// change of the stored series.
  package static let lateAfter = Duration.hours(1)

  /// Counts the series and files that the rows change. The rows are compared with their stored
  /// versions, so the count does not depend on the method that has changed them.
  ///
  /// - Parameter record: the object that is stored with the rows.
  init(of rows: [PlainRow], in draft: Draft, storing record: ObjectRecord?) {
    // A rejection note also keeps out instances that have not arrived yet.
    self.init(files: UInt64(record?.rejected.count ?? 0))
    let newFiles = record?.fileCount ?? 0
    var touchedSeries: Set<SeriesID?> = []
    // A typed row follows from files, or comes with a change of other rows that counts.
    for row in rows where row.name.kind != .typed && !row.content.action.isOfJob {
      let before = draft.before(row.name)
      if row.name.kind == .object {
        if add(object: row, before, newFiles, draft) {
          touchedSeries.insert(SeriesID(row.facts.parent))
        }
      } else if !Self.losesSomething(row, before, draft) {
        // The rows of a new series change nothing that was stored.
        if newFiles == 0 { files += 1 }
      } else if row.name.kind == .labels, !row.facts.parent.isEmpty {
        touchedSeries.insert(SeriesID(row.facts.parent))
        files += 1
      } else {
        let counts = draft.found.counts(row.name.id)
        // The limit keeps a master's numbers from overflowing the sums.
        series += min(max(1, counts.series), 1 << 32)
        files += min(max(1, counts.files), 1 << 32)
      }
    }
    series += UInt64(touchedSeries.count)
  }

  /// Counts the files that an object's row removes, restores, or adds to a stored series late or
  /// for another person. Returns whether the object loses files.
  private mutating func add(object row: PlainRow, _ before: PlainRow, _ new: UInt32, _ draft: Draft)
    -> Bool
  {
    guard before.version > 0 else {
      let series = draft.before(RowName(.series, row.facts.parent))
      let end = series.writtenAt + Self.lateAfter
      let isLate = series.content.person != row.content.person || end < row.writtenAt
      if series.version > 0, isLate { files += UInt64(new) }
      return false
    }
    let removed = Set(row.facts.removed).subtracting(before.facts.removed).count
    removedFiles += UInt64(removed)
    files += UInt64(Set(row.facts.removed).symmetricDifference(before.facts.removed).count)
    return removed > 0
  }

  private static func losesSomething(_ row: PlainRow, _ before: PlainRow, _ draft: Draft) -> Bool {
    switch row.name.kind {
    case .consent: return row.facts.withheld != before.facts.withheld
    case .study:
      // A further Patient ID counts, because that patient's objection then applies to the study.
      return !before.content.patient.isEmpty && row.facts != before.facts
    case .series:
      let study = draft.before(RowName(.study, before.facts.parent))
      return before.version > 0 && row.facts.collection != before.facts.collection
        || !study.content.patient.isEmpty && row.facts.parent != before.facts.parent
    case .labels:
      // A label of a narrower level hides another one as well as overwriting it would.
      guard let subject = Subject(row.name.id) else { return true }
      let above = draft.found.objects(of: subject).first?.lineage.subjects.prefix { $0 != subject }
      let wider = (above ?? []).reduce([Label]()) {
        $0.overridden(by: draft.before(.labels($1)).content.labels)
      }
      let kept = wider.overridden(by: row.content.labels)
      return !wider.overridden(by: before.content.labels).allSatisfy(kept.contains)
    default: return false
    }
  }
}

extension RowAction {
  fileprivate var isOfJob: Bool { self == .derive || self == .rewrap }
}
