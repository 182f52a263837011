import Base
import Messages
import SiteMessages

/// A question that waits for staff: whether two patients are one person, or one patient is two.
package struct OpenDoubt: Sendable {
  package let reason: DoubtReason
  /// The two patients of a proposed merge, the one with the latest study first; or the one patient
  /// of a proposed split.
  package let patients: [PatientReport]
  /// For a split: the studies that seem to be of another person.
  package let studyIDs: [[UInt8]]

  /// Returns each doubt of the reports once. A pair needs the reports of both patients.
  package static func all(in reports: [PatientReport]) -> [OpenDoubt] {
    let byID = Dictionary(reports.map { ($0.patientID, $0) }) { first, _ in first }
    var pairs: Set<Set<[UInt8]>> = []
    var doubts: [OpenDoubt] = []
    for report in reports {
      for doubt in report.record?.doubts ?? [] {
        if doubt.otherPatient.isEmpty {
          doubts.append(Self(reason: doubt.reason, patients: [report], studyIDs: doubt.studyIDs))
        } else if let other = byID[doubt.otherPatient],
          pairs.insert([report.patientID, other.patientID]).inserted
        {
          let isLater = other.studies.first?.date ?? "" > report.studies.first?.date ?? ""
          let patients = isLater ? [other, report] : [report, other]
          doubts.append(Self(reason: doubt.reason, patients: patients, studyIDs: []))
        }
      }
    }
    return doubts
  }

  /// The names that a merge takes if the answer is "one person".
  package var namesToMerge: [[UInt8]] { patients.map(\.patientID) }

  /// The names that a split takes if the answer is "different people".
  package var namesToSplit: [[UInt8]] { studyIDs.isEmpty ? namesToMerge : studyIDs }

  /// The reason as a sentence.
  package var text: String { wording.text }

  package var json: JSONObject {
    [
      "reason": .string(wording.key), "text": .string(text),
      "patients": .array(patients.map { .object($0.json) }),
      "merge": JSONValue(namesToMerge.map(\.hex)), "split": JSONValue(namesToSplit.map(\.hex)),
    ]
  }

  private var wording: (key: String, text: String) {
    switch reason {
    case .sameID: ("same_id", "They have the same Patient ID, but other values differ.")
    case .otherPatientIDs:
      ("other_patient_ids", "The files of one name the other in Other Patient IDs.")
    case .sameName: ("same_name", "They have the same name and birth date.")
    case .mixed: ("mixed", "The studies of this patient seem to be of several people.")
    default: ("other", "They may be one person.")
    }
  }
}
