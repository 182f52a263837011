import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Asks the gate which diagnoses of a row of labels leave the site, and keeps the rows that list
/// those that need an approval (docs/use/review.md#approve-diagnoses).
package struct DiagnosisSharing {
  let draft: Draft

  package init(draft: Draft) { self.draft = draft }

  /// Settles the rows of labels that the draft changes.
  func settleChanges() async throws {
    try await settle(draft.changes.filter { $0.name.kind == .labels }.map(\.name))
  }

  /// Settles the stored rows of a patient that format 1 has written.
  package func examine(_ patient: Subject) async throws {
    let holders = Overruling(draft: draft).holders(below: patient).filter {
      let content = draft[.labels($0.subject)].content
      return content.labels[Label.diagnosis] != nil && content.sharedDiagnoses == nil
    }
    for holder in holders {
      try Labelling(draft: draft).write(
        draft.labels(of: holder.subject), of: holder.subject, in: holder.object.lineage.series,
        describedBy: holder.object.common)
    }
    try await settle(holders.map { .labels($0.subject) })
  }

  package func settle(_ names: [RowName]) async throws {
    let listed = names.filter {
      Subject($0.id)?.level != .patient
        && !(draft[$0].unknownDiagnoses + draft.before($0).unknownDiagnoses).isEmpty
    }
    let verdicts = try await verdicts(loading: listed.map(RowName.unknownDiagnoses(in:)))
    for name in names {
      guard let subject = Subject(name.id) else { continue }
      let patient = patientNames(of: subject)
      // A patient's row is not listed, so the undo of an approval would not reach it.
      let approvals = subject.level == .patient ? [:] : verdicts
      var content = draft[name].content
      content.shareDiagnoses { value in
        let isApproved = approvals[draft.naming.token(ofDiagnosis: value)] == .release
        return Gate.decide(diagnosis: value, of: patient, isApproved: isApproved) == .leaves
      }
      draft[name].content = content
    }
    listed.forEach(list)
  }

  /// Returns the diagnoses of a subject that wait for an approval, or have needed one.
  package func approvableValues(of subject: Subject) -> [String] {
    let row = draft[.labels(subject)]
    if row.content.namesPatient { return [] }
    let patient = patientNames(of: subject)
    return row.unknownDiagnoses.filter {
      Gate.decide(diagnosis: $0, of: patient, isApproved: false) == .needsApproval
    }
  }

  /// Returns all that names the subject's patient. The row's own flag is not enough: an undo can
  /// bring back one of format 1, and a merge gives the patient further names.
  private func patientNames(of subject: Subject) -> [FileMetadata] {
    guard draft.labels(of: subject)[Label.diagnosis] != nil,
      let view = draft.found.objects(of: subject).first?.view
    else { return [] }
    let aliases = view.values(PatientRecord.self).flatMap(\.aliases).map {
      FileMetadata(
        dicom: DicomAttributes(patientID: $0.id, patientName: $0.name, birthDate: $0.birthDate))
    }
    return aliases + [view.summary.common ?? FileMetadata()]
  }

  private func list(_ name: RowName) {
    let row = draft[name]
    let tokens = row.unknownDiagnoses.map(draft.naming.token(ofDiagnosis:))
    guard !tokens.isEmpty else { return draft[.unknownDiagnoses(in: name)].delete() }
    // A file's row of labels has its series as the parent.
    let parent = Subject(row.facts.parent) ?? Subject(name.id)
    draft[.unknownDiagnoses(in: name)].set(
      UnknownDiagnoses(subject: name.id, tokens: tokens), parent: parent)
  }

  /// Loads the rows, and returns the verdicts about all diagnoses by their tokens. The commit
  /// fails if one changes meanwhile.
  ///
  /// No request names a value's token, because masters would see which cases have equal values.
  package func verdicts(loading names: [RowName]) async throws -> [[UInt8]: ReviewVerdict] {
    if names.isEmpty { return [:] }
    let epoch = RowName.reviewWork([])
    let ids = (names + [epoch]).map(\.id).filter { !draft.typedNames.contains($0) }
    if !ids.isEmpty { try await draft.load([], .samples, typed: ids) }
    draft.depend(on: epoch)
    guard let command = draft.before(epoch).command else { return [:] }
    let version = draft.before(epoch).version
    let cache = draft.owner.diagnosisVerdicts
    if let known = cache.withLock({ $0 }), known.version == version, known.command == command {
      return known.verdicts
    }
    var verdicts: [[UInt8]: ReviewVerdict] = [:]
    try await draft.owner.forEach(ReviewDecision.self, draft.context) { decision in
      if decision.scope == .diagnosis { verdicts[decision.subject] = decision.verdict }
    }
    let read = DiagnosisVerdicts(version: version, command: command, verdicts: verdicts)
    cache.withLock { $0 = read }
    return verdicts
  }
}

/// The verdicts about diagnoses, with the version of the row that changes with each of them.
struct DiagnosisVerdicts: Sendable {
  let version: UInt32
  let command: CommandID
  let verdicts: [[UInt8]: ReviewVerdict]
}

extension PlainRow {
  fileprivate var unknownDiagnoses: [String] {
    content.labels.values(of: Label.diagnosis).filter {
      !$0.isEmpty && Gate.decide(diagnosis: $0, of: [], isApproved: false) == .needsApproval
    }
  }
}

extension RowName {
  static func unknownDiagnoses(in labels: RowName) -> RowName {
    UnknownDiagnoses.rowType.name(for: labels.id)
  }
}

/// Lets no commit write a row of labels before the gate has decided about its diagnoses.
struct DiagnosisRule: CommitRule {
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    try await DiagnosisSharing(draft: draft).settleChanges()
  }
}
