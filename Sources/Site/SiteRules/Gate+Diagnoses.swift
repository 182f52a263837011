import Cases
import Messages
import SiteMessages

extension Gate {
  /// Whether a diagnosis may leave the site. It is free text, and can hold a name or a date.
  package enum DiagnosisVerdict: Sendable {
    case leaves
    /// The value has unknown words, and no person has approved it.
    case needsApproval
    /// The value names its patient. No approval changes that.
    case namesPatient
  }

  /// Decides whether other sites and researchers get a diagnosis.
  ///
  /// - Parameters:
  ///   - patient: the files and aliases that name the patient. It is empty for a value that has
  ///     left before, as in a frozen data set.
  ///   - isApproved: whether a person has approved the value's normal form.
  package static func decide(diagnosis: String, of patient: [FileMetadata], isApproved: Bool)
    -> DiagnosisVerdict
  {
    if patient.contains(where: { $0.namesPatient(diagnosis) }) { return .namesPatient }
    return isApproved || Diagnosis.isKnown(diagnosis) ? .leaves : .needsApproval
  }
}
