import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Remembers the reports that people have undone or removed, so that a sender's resend does not
/// bring them back (docs/formats/rows.md#dismissed-reports). The one who has dismissed a report may
/// import it again.
struct Dismissals {
  let draft: Draft

  private static let maximumCount = 32

  private var person: String { Identity.person(named: draft.context.author ?? "") }

  // MARK: Arriving results

  /// Returns each change without its dismissed reports. A result of which nothing new is left loses
  /// all its labels.
  func admit(_ changes: [LabelChange]) async throws -> [(change: LabelChange, isDismissed: Bool)] {
    let tokens = changes.map { $0.waits ? $0.studyNames(draft.naming).map(Self.token) : [] }
    try await draft.load([], .samples, typed: tokens.flatMap { $0 })
    return zip(changes, tokens).map { change, own in
      let rows = own.flatMap { draft.rows(withToken: $0) }
      let dismissed = rows.flatMap { $0.value(DismissedReports.self)?.reports ?? [] }
        .filter { $0.person != person }
      return dismissed.isEmpty ? (change, false) : admit(change, despite: dismissed)
    }
  }

  private func admit(_ change: LabelChange, despite dismissed: [DismissedReport])
    -> (change: LabelChange, isDismissed: Bool)
  {
    let reports = change.labels.namedReports
    let barred = reports.filter { report in
      let digest = digest(of: report)
      let edition = report.edition ?? ReportEdition()
      return dismissed.contains { $0.digest == digest || $0.removed?.outdates(edition) == true }
    }
    let marks = reports.compactMap { $0.edition?.mark }.filter { !$0.isEmpty }
    let isResend = dismissed.contains { marks.contains($0.mark) }
    let isDismissed = isResend || !barred.isEmpty && barred.count == reports.count
    var admitted = change
    admitted.labels.removeAll { isDismissed || barred.contains($0) }
    return (admitted, isDismissed)
  }

  /// Returns the outcome of a dismissed result, which neither fails nor waits.
  func outcome(after planned: TargetOutcome) -> TargetOutcome {
    var outcome = planned.failure == nil ? planned : TargetOutcome()
    outcome.remark = "a person has taken this report back, and only that person can import it again"
    return outcome
  }

  // MARK: What people dismiss

  /// Notes the reports that changes by hand or from tables have removed.
  func note(_ changes: [LabelChange], _ outcomes: [TargetOutcome]) async throws {
    let holders = zip(changes, outcomes).filter { !$0.waits && $1.changed }.flatMap(\.1.holderIDs)
    try await note(leaving: Set(holders.compactMap { Subject($0) }), isRemoval: true)
  }

  /// Notes the reports that the draft takes from these subjects.
  ///
  /// - Parameter isRemoval: false for an undo. An undone version may be forged, so its date must
  ///   keep no other version out.
  fileprivate func note(leaving subjects: Set<Subject>, isRemoval: Bool) async throws {
    var notes: [Note] = []
    for subject in subjects where subject.level == .study {
      let kept = draft.labels(of: subject).namedReports
      let gone = draft.before(.labels(subject)).content.labels.namedReports
        .filter { !kept.contains($0) }
      if gone.isEmpty { continue }
      let numbers = draft.found.objects(of: subject).compactMap { $0.common.dicom?.accession }
      let names = Set(numbers).map { draft.naming.token(.accession, $0) }.filter { !$0.isEmpty }
      notes.append(
        Note(
          row: DismissedReports.rowType.name(for: subject.bytes), parent: subject,
          names: [subject.bytes] + names.prefix(16),
          reports: gone.map { entry(for: $0, isRemoval: isRemoval) }))
    }
    try await write(notes)
  }

  /// Notes the reports of waiting results that a person ends.
  func note(waiting messages: [WaitingMessage]) async throws {
    let notes = messages.compactMap { message -> Note? in
      let names = message.entry.change.studyNames(draft.naming)
      let reports = message.entry.change.labels.namedReports
      guard let first = names.first, !reports.isEmpty else { return nil }
      return Note(
        row: DismissedReports.rowType.name(for: first + [0]), parent: nil, names: names,
        reports: reports.map { entry(for: $0, isRemoval: false) })
    }
    try await write(notes)
  }

  private struct Note {
    let row: RowName
    let parent: Subject?
    /// The tokens of accession numbers and the ids of studies under which results arrive.
    let names: [[UInt8]]
    let reports: [DismissedReport]
  }

  private func write(_ notes: [Note]) async throws {
    try await draft.load([], .samples, typed: notes.map(\.row.id))
    for note in notes {
      let digests = note.reports.map(\.digest)
      var value = draft[note.row].value(DismissedReports.self) ?? DismissedReports()
      value.reports.removeAll { digests.contains($0.digest) }
      value.reports = (value.reports + note.reports).suffix(Self.maximumCount)
      draft[note.row].set(value, parent: note.parent, tokens: note.names.map(Self.token))
    }
  }

  private func entry(for report: Label, isRemoval: Bool) -> DismissedReport {
    var entry = DismissedReport(
      digest: digest(of: report), mark: report.edition?.mark ?? [], person: person)
    if isRemoval {
      entry.removed = report.edition
      entry.removed?.sections = []
    }
    return entry
  }

  private func digest(of report: Label) -> [UInt8] {
    let stored = [report].storedForm(draft.naming).labels[0].withoutEnvelope
    return draft.naming.token(.waiting, sha256(stored.encoded()).hex)
  }

  private static func token(for name: [UInt8]) -> [UInt8] {
    DismissedReports.rowType.name(for: name).id
  }
}

/// Notes the reports that an undo takes back.
struct UndoneReportRule: CommitRule {
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    guard action == .undo, !draft.isTakeBack else { return }
    let dismissals = Dismissals(draft: draft)
    let changes = draft.changes
    let subjects = changes.filter { $0.name.kind == .labels }.compactMap { Subject($0.name.id) }
    try await dismissals.note(leaving: Set(subjects), isRemoval: false)
    let ended = changes.filter(\.facts.deleted).compactMap {
      draft.before($0.name).value(WaitingPart.self)
    }
    let messages = ended.filter { $0.number == 0 }.map { WaitingMessage($0, row: draft.before) }
    try await dismissals.note(waiting: messages)
  }
}
