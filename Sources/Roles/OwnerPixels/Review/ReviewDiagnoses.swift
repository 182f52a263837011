import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Finds the stored diagnoses that need an approval.
struct ReviewDiagnoses {
  let owner: Owner
  let context: CallContext

  /// Returns the values with their counts and verdicts: first those that wait, and of these first
  /// the frequent ones.
  func all(decisions: [ReviewDecision]) async throws -> [ReviewDiagnosis] {
    var found = try await counted(only: nil)
    for decision in decisions where decision.scope == .diagnosis {
      // An approval stays in force for later labels.
      if !decision.title.isEmpty, found[decision.subject] == nil {
        found[decision.subject] = ReviewDiagnosis(value: decision.title)
      }
      found[decision.subject]?.verdict = decision.verdict
    }
    return found.values.sorted {
      ($0.verdict.rawValue, $1.count, $0.value) < ($1.verdict.rawValue, $0.count, $1.value)
    }
  }

  /// Counts the values by their tokens. It omits removed files, withheld patients, and values that
  /// name their patient.
  func counted(only token: [UInt8]?) async throws -> [[UInt8]: ReviewDiagnosis] {
    var found: [[UInt8]: ReviewDiagnosis] = [:]
    for part in try await holders(of: token).parts(of: RowLimits.targets) {
      let draft = try Draft(at: owner, context)
      try await draft.load(part.map(\.bytes), .samples)
      for subject in part where draft.found.counts(subject.bytes).files > 0 {
        guard draft.found.objects(of: subject).first?.view?.isWithheld == false else { continue }
        for value in DiagnosisSharing(draft: draft).approvableValues(of: subject) {
          let key = draft.naming.token(ofDiagnosis: value)
          found[key, default: ReviewDiagnosis(value: value)].count += 1
        }
      }
    }
    return found
  }

  /// Returns the studies, series and files that have the value with this token, or else any value
  /// that needs an approval.
  func holders(of token: [UInt8]?) async throws -> [Subject] {
    var subjects: [Subject] = []
    try await owner.forEach(UnknownDiagnoses.self, context) { listed in
      guard token.map(listed.tokens.contains) ?? true else { return }
      subjects += Subject(listed.subject).map { [$0] } ?? []
    }
    return subjects
  }
}
