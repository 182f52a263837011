import Base
import Cases
import Messages
import RPC
import SiteMessages

/// Imports the rows of files of labels, either all or none (docs/formats/labels.md#import).
///
/// A preview of all rows comes first, so that a wrong row stops the import before its first change.
/// If the import breaks off later, it takes its changes back.
package struct LabelImport: Sendable {
  package enum Stage: String, Sendable { case checking, changing }
  package typealias Progress = (Stage, _ done: Int, _ total: Int) async throws -> Void

  package struct Report: Sendable {
    package let results: [LabelResult]
    /// Whether a row of a table has failed, so that no row is imported.
    package let isRefused: Bool
  }

  /// The import has failed after its first change.
  package struct Interruption: Error {
    package let cause: any Error
    /// Whether the archive is as it was before the import.
    package let isUndone: Bool
  }

  private let rows: [LabelAssignment]
  private let labeller: Labeller
  /// Takes back the import's command, and returns whether nothing of it is left.
  private let undo: @Sendable () async throws -> Bool

  private static let remarkOnCodes =
    CaseName.unknownPatient + ", nor does that of any other row; the column counts as a label"

  init(
    _ rows: [LabelAssignment], by labeller: Labeller,
    undo: @escaping @Sendable () async throws -> Bool
  ) {
    self.rows = rows
    self.labeller = labeller
    self.undo = undo
  }

  /// - Parameter ownsCommand: whether the site's command has no other changes, such as an upload,
  ///   and may therefore be undone.
  package init(_ rows: [LabelAssignment], at site: Site, ownsCommand: Bool = true) {
    self.init(rows, by: Labeller(site)) {
      guard ownsCommand else { return false }
      let selection = ChangeSelection(commandDigits: site.command.description)
      let planned = try await site.undo(selection, keeping: 0)
      if planned.count == 0 { return true }
      return try await site.undo(selection, plan: planned.reply.plan, keeping: 0).staying == 0
    }
  }

  /// Returns what each row changes. With `isPreview`, or if the report is refused, nothing has
  /// changed. Throws ``Interruption`` if a change was under way.
  package func run(isPreview: Bool, progress: Progress = { _, _, _ in }) async throws -> Report {
    let steps = try await labeller.steps(of: rows)
    var outcomes = try await labeller.send(steps, of: rows, .preview) {
      try await progress(.checking, $0, $1)
    }
    markContradictions(in: &outcomes, of: steps)
    let doubted = markUnknownPatients(in: &outcomes, of: steps)
    let previewed = LabelResult.all(for: rows, steps, outcomes)
    let unmatched = rows.indices.filter { previewed[$0].status == .unmatched }
    let suggestions = try await labeller.suggestions(for: unmatched.map { rows[$0].target })
    let isRefused = refusal(in: outcomes, of: steps) != nil
    if !isPreview, !isRefused, outcomes.contains(where: { $0.changed || $0.isWaiting }) {
      let chosen = steps.indices.filter { outcomes[$0].failure == nil }
      let answers = try await change(chosen.map { steps[$0] }, progress)
      for (index, answer) in zip(chosen, answers) { outcomes[index] = answer }
    }
    if let doubted { outcomes[doubted].remark = Self.remarkOnCodes }
    var results = LabelResult.all(for: rows, steps, outcomes)
    for index in unmatched where results[index].status == .unmatched {
      guard let text = suggestions[rows[index].target] else { continue }
      results[index].failure = RPCError(.notStored, "\(rows[index].absence); \(text)")
    }
    return Report(results: results, isRefused: isRefused)
  }

  private func change(_ steps: [Labeller.Step], _ progress: Progress) async throws
    -> [TargetOutcome]
  {
    do {
      let outcomes = try await labeller.send(steps, of: rows, .change) {
        try await progress(.changing, $0, $1)
      }
      // Rows of different calls can exceed a limit together, and others may have changed a case.
      if let error = refusal(in: outcomes, of: steps) { throw error }
      return outcomes
    } catch {
      // The undo must run although the caller may be cancelled.
      let isUndone = await Task { [undo] in (try? await undo()) == true }.value
      throw Interruption(cause: error, isUndone: isUndone)
    }
  }

  /// Returns the first failure of a table's row. An HL7 result fails alone.
  private func refusal(in outcomes: [TargetOutcome], of steps: [Labeller.Step]) -> RPCError? {
    for (step, outcome) in zip(steps, outcomes) where !rows[step.row].isResult {
      guard let error = outcome.failure?.error, !outcome.isUnmatched else { continue }
      return RPCError(.unusableLabels, "\(rows[step.row].place): \(error.message)")
    }
    return nil
  }

  /// Fails each row that gives a subject other values of a key than an earlier row with another
  /// name for it. The later row would silently replace the earlier one.
  private func markContradictions(in outcomes: inout [TargetOutcome], of steps: [Labeller.Step]) {
    var earlier: [[UInt8]: [Int]] = [:]
    for (index, step) in steps.enumerated() where !rows[step.row].isResult {
      let row = rows[step.row]
      for id in outcomes[index].ids where outcomes[index].failure == nil {
        for other in earlier[id, default: []].suffix(Label.maximumCount).map({ rows[$0] }) {
          guard let key = row.key(contradicting: other) else { continue }
          let level = Subject(id)?.level ?? .file
          let text = "\(other.origin) gives the same \(level.name) another value of '\(key)'"
          outcomes[index].failure = ItemFailure(RPCError(.unusableLabels, text))
        }
        earlier[id, default: []].append(step.row)
      }
    }
  }

  /// Fails each row with an unknown Patient ID beside its name, if other rows show that the column
  /// has true ones. Otherwise it has codes, and this returns the first step with one.
  private func markUnknownPatients(in outcomes: inout [TargetOutcome], of steps: [Labeller.Step])
    -> Int?
  {
    let stating = steps.indices.filter {
      outcomes[$0].failure == nil && rows[steps[$0].row].otherNames.contains(where: \.isPatient)
    }
    let unknown = stating.filter { outcomes[$0].remark == CaseName.unknownPatient }
    let hasCodes = unknown.count == stating.count
    for index in unknown {
      outcomes[index].remark = ""
      if hasCodes { continue }
      outcomes[index].failure = ItemFailure(RPCError(.unusableLabels, CaseName.unknownPatient))
    }
    return hasCodes ? unknown.first : nil
  }
}

extension LabelAssignment {
  /// Returns a key to which both rows give different values. Statements with different dates or
  /// sources are a history, which the owner ranks.
  fileprivate func key(contradicting other: LabelAssignment) -> String? {
    if target == other.target, level == other.level { return nil }
    let isHistory = [Label.date, Label.source].contains { labels[$0] != other.labels[$0] }
    return Set(labels.map(\.key)).sorted().first { key in
      other.labels[key] != nil && Set(other.labels.values(of: key)) != Set(labels.values(of: key))
        && !(isHistory && (Label.statementKeys + [Label.report]).contains(key))
    }
  }
}
