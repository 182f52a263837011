import Messages
import SiteMessages

/// What a person decides about patients, or about studies in doubt.
package enum PatientAct: UInt8, Sendable, CaseIterable {
  /// Several patients are one person.
  case merge = 1
  /// Some studies of a patient are of another person, who becomes a new patient.
  case split
  /// Some studies are of another stored patient.
  case move
  /// Several patients are different people, or a single one is only one person.
  case confirm
  /// Some studies in doubt are right as they are.
  case confirmStudies
  /// The statements that wait for a decision belong to their studies.
  case acceptStatements
  /// The statements that wait for a decision do not belong to their studies.
  case rejectStatements
  /// Some patients get the announced changes that wait for a decision.
  case acceptAnnouncements
  /// Some patients do not get the announced changes that wait for a decision.
  case rejectAnnouncements

  /// Creates the act for the word with which people answer a doubt about a study.
  package init?(answer: String) {
    guard let act = Self.allCases.first(where: { $0.answerName == answer }) else { return nil }
    self = act
  }

  /// The word with which people answer a doubt about a study, or nil for the other acts.
  package var answerName: String? {
    switch self {
    case .confirmStudies: "confirm"
    case .acceptStatements: "accept"
    case .rejectStatements: "reject"
    case .merge, .split, .move, .confirm, .acceptAnnouncements, .rejectAnnouncements: nil
    }
  }

  /// The owner's method that carries the act out.
  package var method: Method<ChangePatientsRequest, ChangeReply> {
    switch self {
    case .merge: ImageOwnerMethods.mergePatients
    case .split: ImageOwnerMethods.splitPatient
    case .move: ImageOwnerMethods.moveStudies
    case .confirm: ImageOwnerMethods.confirmPatients
    case .confirmStudies: ImageOwnerMethods.confirmStudies
    case .acceptStatements: ImageOwnerMethods.acceptStatements
    case .rejectStatements: ImageOwnerMethods.rejectStatements
    case .acceptAnnouncements: ImageOwnerMethods.acceptAnnouncements
    case .rejectAnnouncements: ImageOwnerMethods.rejectAnnouncements
    }
  }
}
