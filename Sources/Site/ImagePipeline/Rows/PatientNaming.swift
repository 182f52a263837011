import Base
import Cases
import Messages
import SiteMessages
import SiteRules

/// The ids and tokens of patients' rows (docs/formats/ids.md#patients).
extension SiteNaming {
  /// Returns the token of a row that has this Patient ID only among its Other Patient IDs.
  public func token(ofOtherID id: String) -> [UInt8] {
    id.isEmpty ? [] : token(.alias, ["", "other", id])
  }

  /// Returns the token of a name and a birth date. It is empty unless both tell people apart.
  public func token(ofNameIn alias: PatientAlias) -> [UInt8] {
    let traits = PatientTraits(alias)
    if traits.nameKey.isEmpty || traits.birthDate.isEmpty || traits.isUnidentified { return [] }
    return token(.alias, ["", "name", traits.nameKey, traits.birthDate])
  }

  /// Returns the tokens by which a patient's row is found.
  public func tokens(of record: PatientRecord) -> [[UInt8]] {
    record.confirmed.flatMap { tokens(of: $0).all + [token(ofNameIn: $0)] }
      + record.possibleIDs.map { token(ofOtherID: $0.id) } + record.formerIDs
      // Masters take concurrent first versions of a row as one if their tokens are equal.
      + [token(.alias, ["", "record", record.encoded().hex])]
  }

  /// Derives a further id for a new patient, if the usual one is in use or was erased.
  ///
  /// - Parameter values: what tells this patient from others, so that concurrent uploads agree.
  public func furtherPatientID(_ values: [String], attempt: Int) -> PatientID {
    PatientID(marking: token(.alias, ["", "patient", "\(attempt)"] + values))
  }
}

extension CaseView {
  /// Returns whether the files name another person or another Patient ID than their study has now.
  ///
  /// - Parameter naming: derives the id of a patient who has no row. Without it, the Patient ID
  ///   alone decides.
  public func namesFormerPatient(by naming: SiteNaming?) -> Bool {
    guard let files = summary.common, case let stated = FileMetadata(dicom: files.dicom).patient,
      !stated.id.isEmpty, let study = rows[RowName(.study, lineage.study.bytes)]
    else { return false }
    if stated.id != study.content.patient { return true }
    guard let record = values(PatientRecord.self).first else {
      return naming.map { $0.patientID(stated, in: lineage.study) != lineage.patient } ?? false
    }
    return record.mergedInto.isEmpty && !record.hasSeveralPeople
      && record.alias(fitting: PatientAlias(id: stated.id, of: files.dicom)) == nil
  }
}
