import Messages
import SiteMessages

/// What a person decides about patients.
package enum PatientAct: UInt8, Sendable, CaseIterable {
  /// Several patients are one person.
  case merge = 1
  /// Some studies of a patient are of another person, who becomes a new patient.
  case split
  /// Some studies are of another stored patient.
  case move
  /// Several patients are different people, or a single one is only one person.
  case confirm

  /// The owner's method that carries the act out.
  package var method: Method<ChangePatientsRequest, ChangeReply> {
    switch self {
    case .merge: ImageOwnerMethods.mergePatients
    case .split: ImageOwnerMethods.splitPatient
    case .move: ImageOwnerMethods.moveStudies
    case .confirm: ImageOwnerMethods.confirmPatients
    }
  }
}
