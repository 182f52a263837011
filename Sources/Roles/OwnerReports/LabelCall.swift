import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers a request to change labels, or to preview that.
struct LabelCall {
  private let changes: [LabelChange]
  private let isPreview: Bool
  private let draft: Draft

  static func answer(
    _ request: LabelRequest, isPreview: Bool, at owner: Owner, _ context: CallContext
  )
    async throws -> ChangeReply
  {
    // A call that waits must not hold a place, because the undo of an import needs one.
    try await owner.afterImports(context) {
      try await owner.admitted(context) {
        try await attempt(request, isPreview: isPreview, at: owner, context)
      }
    }
  }

  /// Answers the request, or throws `PendingImports`.
  static func attempt(
    _ request: LabelRequest, isPreview: Bool, at owner: Owner, _ context: CallContext
  ) async throws -> ChangeReply {
    let changes = request.changes
    let limit = LabelTable.maximumOtherNames
    guard changes.allSatisfy({ $0.otherNames.count <= limit && $0.claims.count <= limit })
    else { throw RPCError(.invalidArgument, "a request has too many names") }
    for change in changes {
      // An export has the value of a withdrawal as it was stored.
      try change.labels.filter { !request.verbatim || $0.key != Label.withdrawn }.checkAsChange()
    }
    let keys = Set(changes.flatMap(\.labels).map(\.key)).sorted().prefix(Label.maximumCount)
    context.audit(detail: (isPreview ? "preview: " : "") + keys.joined(separator: " "))
    let committer = Committer(.label, id: CommandID(request.command), at: owner, context)
    func plan(in draft: Draft) async throws -> [TargetOutcome] {
      let ticket = ImportTicket(command: request.command, id: request.importID)
      if !ticket.id.isEmpty { try await draft.require(ticket, toBe: .running) }
      let labelling = Labelling(
        draft: draft, isVerbatim: request.verbatim, command: committer.command.id,
        isPreview: isPreview)
      var outcomes = try await labelling.plan(changes)
      let call = LabelCall(changes: changes, isPreview: isPreview, draft: draft)
      try await call.dropWaiting(&outcomes)
      try await call.letWait(&outcomes)
      if !request.verbatim {
        try await KeptResults(draft: draft, isPreview: isPreview).apply(changes, &outcomes)
      }
      if isPreview { try await RowCheck(draft: draft).refuseContradictions(changes, &outcomes) }
      try await call.requireSettled(outcomes, besides: ticket)
      return outcomes
    }
    if isPreview { return ChangeReply(outcomes: try await plan(in: Draft(at: owner, context))) }
    let reply = try await committer.run(plan)
    context.audit(files: reply.outcomes.filter(\.changed).flatMap(\.ids))
    return reply
  }

  /// Lets the removal of the label `report` from an accession number drop the results that wait for
  /// it. No erasure can name a patient without files.
  private func dropWaiting(_ outcomes: inout [TargetOutcome]) async throws {
    var removals: [String: Int] = [:]
    for (index, change) in changes.enumerated() where change.labels == [Label(key: Label.report)] {
      if let number = change.target?.accession { removals[number] = index }
    }
    guard !removals.isEmpty else { return }
    try await draft.load(
      [], .samples, typed: removals.keys.map { draft.naming.token(.accession, $0) })
    for waiting in WaitingChange.all(in: draft) {
      guard let index = removals[waiting.accession] else { continue }
      for name in waiting.rows { draft[name].delete() }
      outcomes[index].failure = nil
      outcomes[index].changed = true
      outcomes[index].remark = "its waiting results are dropped, which no undo takes back"
    }
  }

  /// Keeps the changes that wait for a study whose accession number no visible file has yet.
  private func letWait(_ outcomes: inout [TargetOutcome]) async throws {
    let early = changes.indices.filter { index in
      guard changes[index].waits, outcomes[index].failure?.error.reason == .notStored,
        case .accession(let number) = changes[index].target?.name
      else { return false }
      return draft.found.counts(draft.naming.token(.accession, number)).files == 0
    }
    guard !early.isEmpty else { return }
    let now = Runtime.clock.wallTime()
    let erased = try await WaitingChange.areErased(early.map { (changes[$0], now) }, in: draft)
    let refusal = RPCError(
      .instanceErased,
      "the patient was erased; if the study is new, import the result after its pictures")
    for (index, isErased) in zip(early, erased) {
      outcomes[index] =
        isErased ? TargetOutcome(failure: ItemFailure(refusal)) : TargetOutcome(isWaiting: true)
    }
    if isPreview { return }
    try await WaitingChange.keep(
      early.filter { outcomes[$0].isWaiting }.map { changes[$0] }, in: draft)
  }

  /// Throws `PendingImports` if a change has found its value stored by another open import. The
  /// undo of that import would take the value away.
  private func requireSettled(_ outcomes: [TargetOutcome], besides own: ImportTicket) async throws {
    var rows = draft.storedRows(of: WaitingPart.rowType)
    for (change, outcome) in zip(changes, outcomes) where outcome.failure == nil {
      let keys = Set(change.labels.map(\.key))
      for subject in Set(outcome.ids + outcome.holderIDs).compactMap({ Subject($0) }) {
        let row = draft.before(.labels(subject))
        let after = draft.labels(of: subject)
        let isKept = keys.contains { row.content.labels.values(of: $0) == after.values(of: $0) }
        if isKept { rows.append(row) }
      }
    }
    let commands = Set(rows.compactMap { $0.command?.bytes })
    let open = try await draft.imports(of: Array(commands))
    let pending = open.filter { $0.isPending && $0.ticket != own }.compactMap { $0.ticket?.command }
    guard pending.isEmpty else { throw PendingImports(commands: pending) }
  }
}
