import Base
import Cases
import Dicom
import Messages
import RPC
import SiteMessages

/// Applies the rows of HL7 messages for every door (docs/reference/hl7.md).
///
/// Rows that ids or studies connect stay in order. All others share their calls, so the number of
/// calls follows from the longest exchange about one patient, and not from the number of messages.
struct MessageRun {
  /// The calls of one door.
  struct Calls: Sendable {
    let label: @Sendable ([LabelChange]) async throws -> [TargetOutcome]
    let announce: @Sendable ([PatientAnnouncement]) async throws -> [AnnouncementOutcome]
    /// Turns the documents of a report into text.
    let read: @Sendable (ReportRecord) async throws -> ReportRecord
  }

  enum Mode {
    /// The calls change nothing.
    case preview
    /// A failed call is thrown, so that the import is taken back.
    case whole
    /// A failed call becomes the failure of the rows that have caused it, or that must wait for it.
    case separate
  }

  private let rows: [LabelAssignment]
  private let calls: Calls
  private let mode: Mode
  /// For each row, a number that all connected rows share.
  private let groups: [Int]
  private var results: [LabelResult]
  private var changes: [Int: LabelChange] = [:]
  /// The passing failures for which the later rows of a group wait.
  private var held: [Int: RPCError] = [:]
  /// The passing failure for which all later rows wait.
  private var outage: RPCError?

  /// Returns a result for each row. All rows must be from messages.
  static func apply(
    _ rows: [LabelAssignment], by calls: Calls, _ mode: Mode,
    progress: Labeller.Progress = { _, _ in }
  ) async throws -> [LabelResult] {
    var run = MessageRun(
      rows: rows, calls: calls, mode: mode, groups: groups(of: rows),
      results: rows.map { LabelResult(skipped: $0.skipped) })
    var done = 0
    for wave in run.waves() {
      for index in wave { try await run.prepare(index) }
      let ready = wave.filter { run.results[$0].failure == nil }
      for part in ready.calls(sizeBytes: { run.sizeBytes(of: $0) }) {
        try await run.send(part)
        done += part.count
        try await progress(done, rows.count)
      }
    }
    if mode == .preview { try await run.foresee() }
    if mode == .whole { try await run.retryOvertaken() }
    return run.results
  }

  // MARK: Order

  private static func groups(of rows: [LabelAssignment]) -> [Int] {
    var parents = Array(rows.indices)
    func root(_ index: Int) -> Int {
      var at = index
      while parents[at] != at {
        parents[at] = parents[parents[at]]
        at = parents[at]
      }
      return at
    }
    var firstRows: [String: Int] = [:]
    for (index, row) in rows.enumerated() {
      for key in row.message?.orderingKeys ?? [] {
        let first = root(firstRows[key, default: index])
        let own = root(index)
        parents[own] = first
        firstRows[key] = first
      }
    }
    return rows.indices.map { root($0) }
  }

  /// Divides the rows into waves of announcements and waves of results. Announcements come first,
  /// because a result fits the former values of its patient too.
  private func waves() -> [[Int]] {
    var waves: [[Int]] = []
    var latest: [Int: Int] = [:]
    for index in rows.indices where rows[index].skipped.isEmpty {
      let kind = rows[index].announcement == nil ? 1 : 0
      let earliest = latest[groups[index], default: 0]
      let wave = earliest % 2 == kind ? earliest : earliest + 1
      latest[groups[index]] = wave
      while waves.count <= wave { waves.append([]) }
      waves[wave].append(index)
    }
    return waves
  }

  private func wait(of index: Int) -> RPCError? { outage ?? held[groups[index]] }

  // MARK: Calls

  /// Makes the change of a result, or notes why a row cannot be sent.
  private mutating func prepare(_ index: Int) async throws {
    if case .malformed(let rule) = rows[index].message?.content {
      return fail(index, with: RPCError(.invalidArgument, rule))
    }
    guard case .result(var sent) = rows[index].message?.content else { return }
    if let error = wait(of: index) { return fail(index, with: error) }
    var labels = rows[index].labels
    if sent.result.reports.contains(where: { !$0.record.documents.isEmpty }) {
      do {
        for at in sent.result.reports.indices {
          sent.result.reports[at].record = try await calls.read(sent.result.reports[at].record)
        }
      } catch { return try await recover([index], from: error) }
      labels = labels.filter { !$0.isReport } + sent.labels.filter(\.isReport)
    }
    do { try labels.checkAsChange() } catch {
      return fail(index, with: RPCError(.unusableLabels, "\(error)"))
    }
    var change = LabelChange(target: sent.target, labels: labels, waits: true)
    change.target?.widenedTo = rows[index].level
    if !sent.result.accession.isEmpty { change.studyUid = sent.result.studyUID }
    changes[index] = change
  }

  private func sizeBytes(of index: Int) -> Int {
    changes[index]?.encodedByteCount ?? rows[index].announcement?.encodedByteCount ?? 0
  }

  /// Makes one call for rows of one kind.
  private mutating func send(_ part: [Int]) async throws {
    var open: [Int] = []
    for index in part {
      if let error = wait(of: index) { fail(index, with: error) } else { open.append(index) }
    }
    if open.isEmpty { return }
    let announcements = open.compactMap { rows[$0].announcement }
    let answers: [LabelResult]
    do {
      try Task.checkCancellation()
      if announcements.isEmpty {
        answers = try await calls.label(open.compactMap { changes[$0] }).map { LabelResult($0) }
      } else {
        answers = try await calls.announce(announcements).map { LabelResult($0) }
      }
      guard answers.count == open.count else {
        throw RPCError(.internalError, "expected \(open.count) results, got \(answers.count)")
      }
    } catch { return try await recover(open, from: error) }
    for (index, answer) in zip(open, answers) {
      results[index] = answer
      if let error = answer.failure { fail(index, with: error) }
    }
  }

  /// Handles a failed call. If some of its rows may have caused the failure, it finds them by
  /// halves, so that they block no other patient.
  private mutating func recover(_ part: [Int], from failure: any Error) async throws {
    guard mode == .separate else { throw failure }
    let error = failure as? RPCError ?? RPCError(.cancelled, "the call has ended: \(failure)")
    if !error.refusesMessage, !error.mayBeCausedByItem, error.reason != .tooManyRemovals {
      outage = error
    } else if part.count > 1 {
      try await send(Array(part.prefix(part.count / 2)))
      return try await send(Array(part.dropFirst(part.count / 2)))
    }
    for index in part { fail(index, with: error) }
  }

  private mutating func fail(_ index: Int, with error: RPCError) {
    results[index].failure = error
    if mode == .separate, !error.refusesMessage { held[groups[index]] = error }
  }

  // MARK: Results before their patients

  /// Whether a result has failed because its ids or values are not those of its study's patient.
  private func missesPatient(_ index: Int) -> Bool {
    changes[index] != nil
      && [.notStored, .severalPatients].contains(results[index].failure?.reason)
  }

  /// Sends each refused result again whose patient has changed after it, as a gateway does.
  private mutating func retryOvertaken() async throws {
    var lastChanges: [Int: Int] = [:]
    for index in rows.indices where rows[index].announcement != nil {
      if results[index].status == .changed { lastChanges[groups[index]] = index }
    }
    let again = rows.indices.filter { missesPatient($0) && lastChanges[groups[$0]] ?? 0 > $0 }
    for part in again.calls(sizeBytes: { sizeBytes(of: $0) }) { try await send(part) }
  }

  /// Previews again each result that fails only because a preview applies no announcements. It then
  /// may have any of their ids, and is compared with the values of the last one before it, or else
  /// of the last one of all.
  private mutating func foresee() async throws {
    var announced: [Int: (ids: [String], last: Int)] = [:]
    var missing: [(index: Int, earlier: (ids: [String], last: Int)?)] = []
    for index in rows.indices {
      let earlier = announced[groups[index]]
      if let announcement = rows[index].announcement {
        let status = results[index].status
        guard status == .changed || earlier != nil && ![.failed, .doubt].contains(status) else {
          continue
        }
        let ids = (announcement.numbers + announcement.formerNumbers).map(\.id)
        announced[groups[index]] = (Array(((earlier?.ids ?? []) + ids).suffix(64)), index)
      } else if missesPatient(index) {
        missing.append((index, earlier))
      }
    }
    var again: [(index: Int, change: LabelChange)] = []
    for (index, earlier) in missing {
      guard var change = changes[index], let target = change.target else { continue }
      let candidates = [earlier, announced[groups[index]]].compactMap { $0 }
      let fitting = candidates.first { rows[$0.last].announcement?.fits(target) == true }
      guard let fitting else { continue }
      change.target?.patientIDs += fitting.ids
      change.target?.described = nil
      again.append((index, change))
    }
    for part in again.calls(sizeBytes: { $0.change.encodedByteCount }) {
      for (asked, outcome) in zip(part, try await calls.label(part.map(\.change)))
      where outcome.failure == nil {
        results[asked.index] = LabelResult(outcome)
      }
    }
  }
}

extension PatientAnnouncement {
  /// Whether a result names this patient, and contradicts none of the announced values.
  fileprivate func fits(_ target: SubjectTarget) -> Bool {
    let described = target.described ?? PatientDescription()
    let stated = PatientTraits(
      name: described.name, birthDate: described.birthDate, sex: described.sex)
    let own = PatientTraits(name: name, birthDate: birthDate, sex: sex)
    return (numbers + formerNumbers).contains { target.patientIDs.contains($0.id) }
      && stated.difference(from: own, isStrict: false) == nil
  }
}

extension MessageRun.Calls {
  /// Creates the calls of a person's import, or of its preview.
  init(at site: Site, isPreview: Bool, importID: [UInt8] = []) {
    self.init(
      label: { try await site.label($0, preview: isPreview, importID: importID) },
      announce: { try await site.announce($0, isPreview: isPreview, importID: importID) },
      read: { try await site.readingDocuments(of: $0) })
  }
}
