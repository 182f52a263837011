import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Finds the studies in doubt, and carries out what staff decide about them
/// (docs/use/patients.md#studies-in-doubt).
struct DoubtfulStudies {
  let draft: Draft

  /// Returns the patient of each study in doubt that is not removed. The cost grows only with the
  /// number of doubts.
  ///
  /// - Parameter limit: the number of patients after which it may stop, or 0.
  func all(limit: Int = 0) async throws -> [StudyID: PatientID] {
    var patients: [StudyID: PatientID] = [:]
    for studies in try await marked().parts(of: RowLimits.targets) {
      if limit > 0, Set(patients.values).count >= limit { break }
      try await draft.load(studies.map(\.bytes), .samples)
      for study in studies where draft.found.counts(study.bytes).files > 0 {
        patients[study] = draft.found.objects(of: .study(study)).first?.lineage.patient
      }
    }
    return patients
  }

  /// Returns the number of studies in doubt. If they are many, removed ones count too.
  func count() async throws -> Int {
    let count = try await marked().count
    return count > RowLimits.targets ? count : try await all().count
  }

  private func marked() async throws -> [StudyID] {
    let mark = Draft.doubtfulStudyMark
    if !draft.typedNames.contains(mark) { try await draft.load([], .samples, typed: [mark]) }
    return draft.rows(withToken: mark).compactMap { StudyID($0.facts.parent) }
  }

  /// Ends those doubts of loaded studies that the act answers.
  func answer(_ act: PatientAct, for studies: [StudyID], as command: CommandID) async throws
    -> TargetOutcome
  {
    var outcome = TargetOutcome(counts: SubjectCounts(studies: UInt64(studies.count)))
    for study in studies {
      for doubt in draft.doubts(of: study).open where doubt.reason.answers.contains(act) {
        let isAboutPixels = doubt.reason == .unfinishedImport
        guard !isAboutPixels || draft.context.mayReview else {
          throw RPCError(.permissionDenied, "this decision needs the roles uploader and reader")
        }
        if act == .confirmStudies {
          try await draft.editDoubts(of: study) { $0.confirm(doubt) }
        } else {
          try await draft.end(doubt, of: study, accepting: act == .acceptStatements)
        }
        outcome.changed = true
      }
      // A retry after a lost answer finds the changes of its own command, and reports them too.
      if draft.before(.doubts(study)).command == command { outcome.changed = true }
      if let left = draft.doubts(of: study).open.first {
        outcome.remark = "the study \(study.shortID) stays in doubt: \(left.reason.clause)"
      }
    }
    let patients = studies.compactMap { PatientID(draft[.study($0)].facts.parent) }
    outcome.ids = Set(patients).sorted().prefix(16).map(\.bytes)
    draft.context.audit(files: studies.map(\.bytes))
    return outcome
  }

  /// Answers `ReadWaitingStatements`.
  static func sendWaiting(_ call: ServerCall<SubjectTarget, ReportText>, at owner: Owner)
    async throws
  {
    let target = try await call.receiveMessage()
    let draft = try Draft(at: owner, call.context)
    let subjects = try await TargetResolver(draft).resolve([target], .samples)[0].get()
    guard subjects.count == 1, case .study(let study) = subjects[0] else {
      throw RPCError(.invalidArgument, "name one study")
    }
    call.context.audit(files: [study.bytes])
    let open = draft.doubts(of: study).open.filter { owner.handler(for: $0) != nil }
    for doubt in open {
      guard let handler = owner.handler(for: doubt) else { continue }
      let about = open.count > 1 ? "about the patient \(doubt.otherPatient.shortID), " : ""
      for text in try await handler.waiting(for: doubt, of: study, in: draft) {
        try await call.send(ReportText(text: about + text))
      }
    }
  }
}
