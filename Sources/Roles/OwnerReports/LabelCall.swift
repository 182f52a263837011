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
    let counts = changes.flatMap { [$0.otherNames.count, $0.claims.count, $0.laterAliases.count] }
    guard counts.allSatisfy({ $0 <= limit }) else {
      throw RPCError(.invalidArgument, "a request has too many names")
    }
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
      let dismissals = Dismissals(draft: draft)
      let admitted = try await dismissals.admit(request.changes)
      let changes = admitted.map(\.change)
      var outcomes = try await labelling.plan(results: changes)
      for index in changes.indices where admitted[index].isDismissed {
        outcomes[index] = dismissals.outcome(after: outcomes[index])
      }
      if !isPreview, !request.verbatim { try await dismissals.note(changes, outcomes) }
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
    let idle = zip(changes, reply.outcomes).count { $0.waits && !$1.changed && $1.failure == nil }
    if idle > 0 { owner.noteRoutine(messages: idle, context) }
    context.audit(files: reply.outcomes.filter(\.changed).flatMap(\.ids))
    return reply
  }

  /// Answers a gateway, which may send only results, and must not learn what is stored.
  static func answer(results request: LabelRequest, at owner: Owner, _ context: CallContext)
    async throws -> ChangeReply
  {
    guard !request.verbatim, request.importID.isEmpty, request.changes.allSatisfy(\.isBareResult)
    else { throw RPCError(.permissionDenied, "a gateway may send only results") }
    var named = request
    for index in named.changes.indices {
      for at in named.changes[index].labels.indices {
        named.changes[index].labels[at].edition?.sender = context.sender ?? ""
      }
    }
    let reply = try await answer(named, isPreview: false, at: owner, context)
    let outcomes = reply.outcomes.map { outcome -> TargetOutcome in
      guard let error = outcome.failure?.error else {
        return TargetOutcome(changed: !outcome.isWaiting, isWaiting: outcome.isWaiting)
      }
      // That refusal has the size of the stored reports.
      let full = RPCError(.unusableLabels, "the study cannot take this report beside its labels")
      return TargetOutcome(failure: ItemFailure(error.reason == .unusableLabels ? full : error))
    }
    return ChangeReply(command: reply.command, outcomes: outcomes)
  }

  /// Lets the removal of the label `report` from a study drop the results that wait for it.
  private func dropWaiting(_ outcomes: inout [TargetOutcome]) async throws {
    var removals: [String: Int] = [:]
    for (index, change) in changes.enumerated() where change.labels == [Label(key: Label.report)] {
      if let name = change.target?.accession { removals[name] = index }
    }
    let naming = draft.naming
    let tokens = removals.keys.flatMap {
      [naming.token(.accession, $0), WaitingRoom.token(ofStudy: naming.studyID(uid: $0).bytes)]
    }
    let room = WaitingRoom(draft)
    let dropped = try await room.messages(under: tokens)
    try await Dismissals(draft: draft).note(waiting: dropped)
    for message in dropped {
      room.end(message)
      let change = message.entry.change
      guard let index = removals[change.studyName] ?? removals[change.studyUid] else { continue }
      outcomes[index].failure = nil
      outcomes[index].changed = true
      outcomes[index].remark = "its waiting results are dropped, which no undo takes back"
    }
  }

  /// Keeps the results whose studies have no visible file yet.
  private func letWait(_ outcomes: inout [TargetOutcome]) async throws {
    let early = changes.indices.filter { index in
      guard changes[index].waits, !changes[index].studyName.isEmpty,
        let failure = outcomes[index].failure
      else { return false }
      return changes[index].hasWaited
        || failure.error.reason == .notStored && !draft.hasStudy(of: changes[index])
    }
    guard !early.isEmpty else { return }
    let now = Runtime.clock.wallTime()
    let room = WaitingRoom(draft)
    let entries = early.map { index -> WaitingEntry in
      var change = changes[index]
      change.hasWaited = false
      return WaitingEntry(result: change)
    }
    let erasures = try await room.erasures(of: entries.map { ($0, now) })
    let text = "the patient was erased; if the study is new, import the result after its pictures"
    for (index, reason) in zip(early, erasures) {
      let failure = reason.map { ItemFailure(RPCError($0, text)) }
      outcomes[index] = TargetOutcome(failure: failure, isWaiting: failure == nil)
    }
    if isPreview { return }
    try await room.keep(zip(entries, erasures).filter { $1 == nil }.map(\.0))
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
