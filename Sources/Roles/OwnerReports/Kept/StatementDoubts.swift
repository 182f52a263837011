import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Shows staff the statements that wait at a study, and carries out their decision.
struct StatementDoubts: DoubtHandler {
  var reason: StudyDoubtReason { .statements }

  func waiting(for doubt: StudyDoubt, of study: StudyID, in draft: Draft) async throws -> [String] {
    var texts: [String] = []
    for kept in try await rows(for: doubt, of: study, in: draft) {
      let level = kept.value.holder?.subject.level ?? .study
      let place = level == .study ? "" : " of the \(level.name) \(kept.value.holderID.shortID)"
      for statement in kept.value.labels.personalStatements where statement.statesAnything {
        if statement[0].isReport {
          let text = try await draft.owner.wholeText(of: statement[0], draft.context)
          texts.append("report\(place): \(text)")
        } else {
          texts.append("diagnosis\(place): \(statement.shownValues)")
        }
      }
    }
    // The reports come first.
    return texts.sorted { $0.hasPrefix("report") && !$1.hasPrefix("report") }
  }

  func end(_ doubt: StudyDoubt, of study: StudyID, accepting: Bool, in draft: Draft) async throws {
    let ledger = StatementLedger(draft: draft)
    let waiting = try await rows(for: doubt, of: study, in: draft)
    for var kept in waiting {
      if accepting {
        try await ledger.restore(kept.value, to: study)
        ledger.end(kept)
      } else {
        kept.value.state = .rejected
        draft.write(kept)
      }
    }
    if !waiting.isEmpty { try await ledger.settle([.study(study)]) }
  }

  private func rows(for doubt: StudyDoubt, of study: StudyID, in draft: Draft) async throws
    -> [KeptRow]
  {
    try await draft.keptRows(under: [study.bytes]).filter {
      $0.value.state == .waiting && $0.value.patientID == doubt.otherPatient
    }
  }
}
