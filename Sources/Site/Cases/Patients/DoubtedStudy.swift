import Base
import Messages
import SiteMessages

/// One doubt about a study, with all that staff must see to decide it
/// (docs/use/patients.md#studies-in-doubt).
package struct DoubtedStudy: Sendable {
  package let study: PatientStudy
  package let doubt: StudyDoubt
  /// The study's patient, and then the stored ones whom the doubt names.
  package var patients: [PatientReport]
  /// The reports and diagnoses that wait for the decision.
  package var waiting: [String] = []

  /// Returns the doubts about the studies of the reports. One answer ends all doubts of a study
  /// that have one reason, so these count as one.
  package static func all(in reports: [PatientReport]) -> [DoubtedStudy] {
    var byID: [[UInt8]: PatientReport] = [:]
    for report in reports {
      for id in [report.patientID] + (report.record?.formerIDs ?? []) { byID[id] = report }
    }
    var all: [DoubtedStudy] = []
    for report in reports {
      for study in report.studies {
        for reason in study.doubts.reasons {
          let doubts = study.doubts.filter { $0.reason == reason }
          var patients = [report]
          for other in doubts.compactMap({ byID[$0.otherPatient] })
          where !patients.contains(where: { $0.patientID == other.patientID }) {
            patients.append(other)
          }
          all.append(DoubtedStudy(study: study, doubt: doubts[0], patients: patients))
        }
      }
    }
    return all
  }

  package var json: JSONObject {
    var json = doubt.reason.json
    json["advice"] = .string(doubt.reason.advice)
    json["study_id"] = .string(study.studyID.hex)
    json["other_study_id"] = .string(doubt.otherStudy.hex)
    json["patients"] = .array(patients.map { .object($0.json) })
    json["waiting"] = JSONValue(waiting)
    json["answers"] = JSONValue(doubt.reason.answers.compactMap(\.answerName))
    return json
  }
}

extension StudyDoubtReason {
  /// The name of the reason for programs.
  package var name: String {
    switch self {
    case .refiled: "refiled"
    case .takenBack: "taken_back"
    case .statements: "statements"
    case .unfinishedImport: "unfinished_import"
    default: "other"
    }
  }

  /// The reason as a clause that follows "the study is in doubt:".
  package var clause: String {
    switch self {
    case .refiled: "the PACS no longer has it, and has its pictures under another patient"
    case .takenBack: "the PACS now has a version that a correction had replaced"
    case .statements: "a report or a diagnosis about another patient waits for a decision"
    case .unfinishedImport: "an import has not yet brought its blocks, boxes and objections"
    default: "a later version of SFMedIR has found a conflict"
    }
  }

  /// The reason as a sentence.
  package var text: String { "The study is in doubt: \(clause)." }

  /// What staff should do, as sentences.
  package var advice: String {
    switch self {
    case .refiled: "If the PACS is right, remove this study. Otherwise confirm it."
    case .takenBack:
      "If the PACS is right, undo the correction. Confirm the study when it is right."
    case .statements: "Accept what waits if it describes these pictures. Otherwise reject it."
    case .unfinishedImport: "Let the import finish, or run it again."
    default: "Confirm the study if it is right."
    }
  }

  /// The acts that end a doubt with this reason.
  package var answers: [PatientAct] {
    self == .statements ? [.acceptStatements, .rejectStatements] : [.confirmStudies]
  }

  package var json: JSONObject { ["reason": .string(name), "text": .string(text)] }
}

extension [StudyDoubt] {
  /// Each reason once, in order.
  package var reasons: [StudyDoubtReason] {
    var reasons: [StudyDoubtReason] = []
    for doubt in self where !reasons.contains(doubt.reason) { reasons.append(doubt.reason) }
    return reasons
  }

  package var json: JSONValue { .array(reasons.map { .object($0.json) }) }
}
