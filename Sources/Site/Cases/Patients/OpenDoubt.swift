import Base
import Messages
import SiteMessages

/// A question that waits for staff: whether two patients are one person, whether one patient is
/// two, or whether announced values are those of a patient.
package struct OpenDoubt: Sendable {
  package let reason: DoubtReason
  /// The two patients of a proposed merge, first the announced survivor or else the one with the
  /// latest study; or the one patient of a proposed split or of an announced change.
  package let patients: [PatientReport]
  /// For a split: the studies that seem to be of another person.
  package let studyIDs: [[UInt8]]
  /// The values that the hospital's system has announced, and then a former id, if any.
  package var announced: [PatientAlias] = []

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
          var patients = isLater ? [other, report] : [report, other]
          let announced = doubt.announced.map { [$0] } ?? []
          if announced.first?.id == patients[1].presentAlias.id { patients.reverse() }
          doubts.append(
            Self(reason: doubt.reason, patients: patients, studyIDs: [], announced: announced))
        }
      }
      // One answer would be taken for both questions, so a proposed split comes first.
      if let change = report.record?.doubtedChange, report.record?.hasSeveralPeople == false {
        let announced = [change.present, change.former].compactMap { $0 }
        doubts.append(
          Self(reason: change.reason, patients: [report], studyIDs: [], announced: announced))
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
      "announced": .array(announced.map { .object($0.json) }),
    ]
  }

  private var wording: (key: String, text: String) {
    switch reason {
    case .sameID: ("same_id", "They have the same Patient ID, but other values differ.")
    case .otherPatientIDs:
      ("other_patient_ids", "The files of one name the other in Other Patient IDs.")
    case .sameName: ("same_name", "They have the same name and birth date.")
    case .mixed: ("mixed", "The studies of this patient seem to be of several people.")
    case .announcedConflict:
      (
        "announced_conflict",
        "The hospital has announced a merge, but birth dates, sexes or given names conflict."
      )
    case .announcedValues:
      ("announced_values", "The hospital has announced another name and another birth date.")
    case .announcedNumber:
      ("announced_id", "The hospital has given one of them the Patient ID of the other.")
    case .announcedReversal:
      ("announced_reversal", "The hospital has announced a change against an earlier decision.")
    default: ("other", "They may be one person.")
    }
  }
}

extension DoubtedChange {
  /// The announced values in one phrase.
  package var text: String {
    (present?.text ?? "") + (former.map { ", formerly ID \($0.id)" } ?? "")
  }
}
