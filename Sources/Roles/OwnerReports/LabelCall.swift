import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages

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
    let changes = request.changes
    guard changes.allSatisfy({ $0.otherNames.count <= LabelTable.maximumOtherNames })
    else { throw RPCError(.invalidArgument, "a request has too many names") }
    for change in changes {
      // An export has the value of a withdrawal as it was stored.
      try change.labels.filter { !request.verbatim || $0.key != Label.withdrawn }.checkAsChange()
    }
    let keys = Set(changes.flatMap(\.labels).map(\.key)).sorted().prefix(Label.maximumCount)
    context.audit(detail: (isPreview ? "preview: " : "") + keys.joined(separator: " "))
    let committer = Committer(.label, id: CommandID(request.command), at: owner, context)
    func plan(in draft: Draft) async throws -> [TargetOutcome] {
      let labelling = Labelling(
        draft: draft, isVerbatim: request.verbatim, command: committer.command.id,
        isPreview: isPreview)
      var outcomes = try await labelling.plan(changes)
      let call = LabelCall(changes: changes, isPreview: isPreview, draft: draft)
      try await call.dropWaiting(&outcomes)
      try await call.letWait(&outcomes)
      if isPreview { try await call.compareNames(&outcomes) }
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

  /// Fails each change whose other names stand for another case. A name that is unknown may be a
  /// code of the table's own.
  private func compareNames(_ outcomes: inout [TargetOutcome]) async throws {
    let names = changes.indices.filter { outcomes[$0].failure == nil }.flatMap { index in
      changes[index].otherNames.map { (index: index, target: $0) }
    }
    for part in names.parts(of: RowLimits.targets) {
      let resolutions = try await TargetResolver(draft, patientDepth: .samples)
        .resolve(part.map(\.target), .samples)
      for (name, resolution) in zip(part, resolutions) {
        if case .patient = name.target.name, case .failure(TargetResolver.notStored) = resolution {
          outcomes[name.index].remark = CaseName.unknownPatient
        }
        let own = outcomes[name.index].ids.compactMap { Subject($0) }
        guard case .success(let others) = resolution, let first = own.first,
          let other = others.first,
          !own.contains(where: { one in others.contains { covers(one, $0) || covers($0, one) } })
        else { continue }
        let refusal = RPCError(
          .unusableLabels,
          "\(Self.title(of: name.target)) names the \(other.level.name) \(other.bytes.shortID), but"
            + " the row's \(first.level.name) \(first.bytes.shortID) is a different case; correct"
            + " the row, or put 'label:' before the title of a column that names no cases")
        outcomes[name.index] = TargetOutcome(failure: ItemFailure(refusal))
      }
    }
  }

  private static func title(of target: SubjectTarget) -> String {
    switch target.name {
    case .patient: "the Patient ID"
    case .accession: "the accession number"
    case .uid: "the UID"
    default: "the id"
    }
  }

  private func covers(_ wider: Subject, _ subject: Subject) -> Bool {
    wider == subject
      || draft.found.objects(of: subject).contains { $0.lineage.subjects.contains(wider) }
  }
}
