import Base
import Cases
import Logging
import Messages
import RPC
import SiteMessages

/// Imports the rows of files of labels, either all or none (docs/formats/labels.md#import).
///
/// A preview of the tables comes first, so that a wrong row stops the import before its first
/// change. An HL7 message fails alone.
/// If the import breaks off later, the owner takes its changes back, even if this process dies.
package struct LabelImport: Sendable {
  package enum Stage: String, Sendable { case checking, changing }
  package typealias Progress = (Stage, _ done: Int, _ total: Int) async throws -> Void

  package struct Report: Sendable {
    package let results: [LabelResult]
    /// Whether a row of a table has failed, so that no row is imported.
    package let isRefused: Bool

    /// Whether failures have left nothing to import. Messages fail alone, but the sender of one
    /// message must not take its failure for a success.
    package var hasFailed: Bool {
      let statuses = Set(results.map(\.status))
      return isRefused
        || statuses.contains(.failed) && statuses.isSubset(of: [.failed, .unmatched, .skipped])
    }

    /// Whether no row needs a person.
    package var isComplete: Bool { !isRefused && !results.contains(where: \.needsAttention) }
  }

  /// The import has failed after its first change.
  package struct Interruption: Error {
    package let cause: any Error
    /// Whether the archive is as it was before the import, or nil if the owner has not answered.
    package let isUndone: Bool?

    /// Says what has become of the import.
    package var advice: String {
      guard let isUndone else {
        return "the owner takes back an unfinished import by itself; import the file again"
      }
      return isUndone
        ? "the import was taken back, so nothing has changed"
        : "some rows may be imported; import the file again, or look at the history"
    }
  }

  /// The calls with which the owner keeps the changes of an import together.
  struct Transaction: Sendable {
    enum Step: Sendable { case begin, renew, finish }

    /// Makes the changes.
    let labeller: Labeller
    let take: @Sendable (Step) async throws -> Void
    /// Takes back the changes, and returns whether none of them is left.
    let abandon: @Sendable () async throws -> Bool
    /// The time between two renewals. The owner ends an import after 25 s without one.
    var renewalPause = Duration.seconds(5)
    /// The calls for HL7 messages, if the import has any.
    var messages: (preview: MessageRun.Calls, change: MessageRun.Calls)?
  }

  private let rows: [LabelAssignment]
  private let labeller: Labeller
  private let transaction: Transaction

  init(_ rows: [LabelAssignment], by labeller: Labeller, in transaction: Transaction) {
    self.rows = rows
    self.labeller = labeller
    self.transaction = transaction
  }

  package init(_ rows: [LabelAssignment], at site: Site) {
    self.init(rows, by: Labeller(site), in: Transaction(at: site))
  }

  /// Returns what each row changes. With `isPreview`, or if the report is refused, nothing has
  /// changed. Throws ``Interruption`` if a change was under way.
  package func run(isPreview: Bool, progress: Progress = { _, _, _ in }) async throws -> Report {
    let steps = try await labeller.steps(of: rows)
    var outcomes = try await labeller.send(steps, of: rows, .preview) {
      try await progress(.checking, $0, $1)
    }
    markContradictions(in: &outcomes, of: steps)
    let previewed = LabelResult.all(for: rows, steps, outcomes)
    let unmatched = rows.indices.filter {
      previewed[$0].status == .unmatched && rows[$0].message == nil
    }
    let suggestions = try await labeller.suggestions(for: unmatched.map { rows[$0].target })
    let isRefused = refusal(in: outcomes, of: steps) != nil
    let hasWork =
      outcomes.contains(where: \.changed)
      || rows.contains { $0.message != nil && $0.skipped.isEmpty }
    var ofMessages: [LabelResult] = []
    if !isPreview, !isRefused, hasWork {
      let chosen = steps.indices.filter { outcomes[$0].failure == nil }
      let answers = try await change(chosen.map { steps[$0] }, progress)
      for (index, answer) in zip(chosen, answers.outcomes) { outcomes[index] = answer }
      ofMessages = answers.ofMessages
    } else {
      ofMessages = try await applyMessages(.preview, progress)
    }
    var results = LabelResult.all(for: rows, steps, outcomes)
    for (index, result) in zip(rows.indices.filter { rows[$0].message != nil }, ofMessages) {
      results[index] = result
    }
    for index in unmatched where results[index].status == .unmatched {
      guard let text = suggestions[rows[index].target] else { continue }
      results[index].failure = RPCError(.notStored, "\(rows[index].absence); \(text)")
    }
    return Report(results: results, isRefused: isRefused)
  }

  private func applyMessages(_ mode: MessageRun.Mode, _ progress: Progress) async throws
    -> [LabelResult]
  {
    guard let calls = transaction.messages else { return [] }
    let isPreview = mode == .preview
    return try await MessageRun.apply(
      rows.filter { $0.message != nil }, by: isPreview ? calls.preview : calls.change, mode
    ) { try await progress(isPreview ? .checking : .changing, $0, $1) }
  }

  private func change(_ steps: [Labeller.Step], _ progress: Progress) async throws
    -> (outcomes: [TargetOutcome], ofMessages: [LabelResult])
  {
    try await transaction.take(.begin)
    let workers = Workers(logger: Logger(label: "import") { _ in SwiftLogNoOpLogHandler() })
    let pause = transaction.renewalPause
    workers.start(Worker("renew an import", every: pause, after: pause)) { [transaction] in
      // The next change fails if the owner has ended the import.
      try? await transaction.take(.renew)
      return .idle
    }
    do {
      // Tables and messages apply in the order in which their files begin.
      let tablesLead = rows.first?.message == nil
      var ofMessages: [LabelResult] = []
      if !tablesLead { ofMessages = try await applyMessages(.whole, progress) }
      let outcomes = try await transaction.labeller.send(steps, of: rows, .change) {
        try await progress(.changing, $0, $1)
      }
      // Rows of different calls can exceed a limit together, and others may have changed a case.
      if let error = refusal(in: outcomes, of: steps) { throw error }
      if tablesLead { ofMessages = try await applyMessages(.whole, progress) }
      try await transaction.take(.finish)
      await workers.stop()
      return (outcomes, ofMessages)
    } catch {
      await workers.stop()
      // The undo must run although the caller may be cancelled.
      let undoing = Task { [transaction] in try? await transaction.abandon() }
      throw Interruption(cause: error, isUndone: await undoing.value)
    }
  }

  /// Returns the first failure of a table's row.
  private func refusal(in outcomes: [TargetOutcome], of steps: [Labeller.Step]) -> RPCError? {
    for (step, outcome) in zip(steps, outcomes) {
      guard let error = outcome.failure?.error, !outcome.isUnmatched else { continue }
      return RPCError(.unusableLabels, "\(rows[step.row].place): \(error.message)")
    }
    return nil
  }

  /// Fails each row that gives a subject other values of a key than an earlier row with another
  /// name for it. The later row would silently replace the earlier one.
  private func markContradictions(in outcomes: inout [TargetOutcome], of steps: [Labeller.Step]) {
    var earlier: [[UInt8]: [Int]] = [:]
    for (index, step) in steps.enumerated() {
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
}

extension LabelImport.Transaction {
  fileprivate init(at site: Site) {
    let ticket = ImportTicket(command: site.command.bytes, id: Runtime.entropy.bytes(16))
    labeller = Labeller(call: { changes, isVerbatim, _ in
      try await site.label(changes, verbatim: isVerbatim, importID: ticket.id)
    })
    messages = (
      preview: MessageRun.Calls(at: site, isPreview: true),
      change: MessageRun.Calls(at: site, isPreview: false, importID: ticket.id)
    )
    take = { step in
      switch step {
      // The owner first waits for an earlier run of the same command.
      case .begin: _ = try await site.call(ImageOwnerMethods.beginLabelImport, ticket, seconds: 600)
      case .renew: _ = try await site.call(ImageOwnerMethods.renewLabelImport, ticket, seconds: 10)
      case .finish: _ = try await site.call(ImageOwnerMethods.finishLabelImport, ticket)
      }
    }
    abandon = {
      let seconds = CallTimeouts.longestSeconds
      return try await site.call(ImageOwnerMethods.abandonLabelImport, ticket, seconds: seconds)
        .isUndone
    }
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
