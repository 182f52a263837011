import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Lets the correction or the withdrawal of a result reach the statements that are kept for its
/// patient, after their study has gone to another person.
struct KeptResults {
  let draft: Draft
  let isPreview: Bool

  /// Applies the changes to the rows under their accession numbers.
  ///
  /// - Parameter outcomes: what the changes have done to stored studies. A change that waits goes
  ///   on to wait, because the patient's own pictures may still come.
  func apply(_ changes: [LabelChange], _ outcomes: inout [TargetOutcome]) async throws {
    var tokens: [Int: [UInt8]] = [:]
    for (index, change) in changes.enumerated() {
      guard let number = change.target?.accession, !change.labels.personalStatements.isEmpty,
        Self.mayReach(outcomes[index])
      else { continue }
      tokens[index] = draft.naming.token(.accession, number)
    }
    if try await draft.keptRows(under: Array(tokens.values)).isEmpty { return }
    var anchors: Set<Subject> = []
    for (index, token) in tokens.sorted(by: { $0.key < $1.key }) {
      var outcome = outcomes[index]
      for kept in try await draft.keptRows(under: [token]) where kept.value.isApart {
        if try await apply(changes[index], to: kept, &outcome) { anchors.insert(kept.anchor) }
      }
      outcomes[index] = outcome
    }
    if !anchors.isEmpty { try await StatementLedger(draft: draft).settle(anchors) }
  }

  /// Whether the change has succeeded, or has failed only because the study is another person's.
  private static func mayReach(_ outcome: TargetOutcome) -> Bool {
    guard let error = outcome.failure?.error else { return true }
    return error.reason == .notStored || error.reason == .severalPatients
  }

  /// Returns whether the row has changed.
  private func apply(_ change: LabelChange, to row: KeptRow, _ outcome: inout TargetOutcome)
    async throws -> Bool
  {
    let target = change.target ?? SubjectTarget()
    let isOfPerson = try await names(target, personOf: row.value)
    let stated = change.labels.personalStatements.flatMap { $0 }
    guard isOfPerson || target.patientIDs.isEmpty,
      stated.continues(row.value.labels, isOfPerson: isOfPerson)
    else { return false }
    let stored = stated.storedForm(draft.naming)
    var labels = row.value.labels
    if row.value.holder?.subject.level == .study {
      labels = labels.changed(by: stored.labels)
    } else {
      labels = labels.reports(yieldingTo: stored.labels).diagnosis(yieldingTo: stored.labels)
    }
    do { labels = try labels.fittingRow() } catch {
      outcome = TargetOutcome(failure: ItemFailure(error))
      return false
    }
    if outcome.failure != nil || outcome.ids.isEmpty { outcome.ids = [row.anchor.bytes] }
    outcome.failure = nil
    guard labels != row.value.labels else { return false }
    if !isPreview { try await draft.owner.store(stored.reports, draft.context) }
    var kept = row
    kept.value.labels = labels
    draft.write(kept)
    outcome.changed = true
    outcome.holderIDs.append(row.anchor.bytes)
    outcome.isWaiting = false
    outcome.remark =
      "it has changed the result that is kept for this patient, because the study"
      + " \(row.anchor.bytes.shortID) has gone to another person"
    return true
  }

  /// Whether the target has a Patient ID of the person, and nothing that contradicts.
  private func names(_ target: SubjectTarget, personOf value: KeptStatements) async throws -> Bool {
    var aliases = value.aliases
    if let id = PatientID(value.patientID) {
      let register = PatientRegister(draft)
      try await register.load([id])
      try await register.load([register.survivor(of: id)])
      aliases += register[register.survivor(of: id)]?.confirmed ?? []
    }
    let described = target.described ?? PatientDescription()
    let stated = PatientTraits(
      name: described.name, birthDate: described.birthDate, sex: described.sex)
    return aliases.contains { alias in
      !alias.id.isEmpty && target.patientIDs.contains(alias.id)
        && stated.difference(from: PatientTraits(alias), isStrict: false) == nil
    }
  }
}
