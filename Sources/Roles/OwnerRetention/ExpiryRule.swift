import Base
import Messages
import OwnerCore
import RPC
import SiteMessages

/// Drops a rejection note that declares files expired while a rule of the site keeps their study.
/// The sender's period is not that of the officers.
struct ExpiryRule: CommitRule {
  func checkExpiry(of study: StudyID, in draft: Draft) async throws {
    guard let verdict = try await DueSurvey.keeping(study, in: draft) else { return }
    let cause =
      verdict.keepUntil.isEmpty
      ? "it is not due: \(verdict.remark)"
      : "the rule '\(verdict.rule)' keeps it until \(verdict.keepUntil)"
    let text = "a rejection note declares the study \(study.shortID) expired, but \(cause)"
    try await draft.owner.audit?.record(
      AuditEvent(
        action: "kept files", person: draft.context.caller?.uri ?? "", files: [study.bytes],
        detail: text))
    throw RPCError(.stillKept, text)
  }
}
