import Cases
import Messages
import SiteMessages

extension PatientRecord {
  /// Returns whether files of this patient name another person, as they do after a move or a split
  /// (docs/use/patients.md#move-a-study). The gate, sharing and the hand-over all ask this.
  package func misnaming(of files: FileMetadata?) -> Misnaming {
    guard let dicom = files?.dicom else { return .unspecified }
    let isRepeated = aliases.contains { alias in
      !alias.isUnconfirmed && alias.id == dicom.patientID && alias.name == dicom.patientName
        && alias.birthDate == dicom.birthDate && alias.sex == dicom.sex
    }
    // Most files repeat an alias, and names are slow to compare.
    if isRepeated { return .unspecified }
    let stated = PatientTraits(PatientAlias(id: dicom.patientID, of: dicom))
    // An emergency patient's placeholder identifies no person.
    if stated.isUnidentified || stated.id.isEmpty && stated.nameKey.isEmpty { return .unspecified }
    let own = traits
    if own.isEmpty { return isNameless && !stated.id.isEmpty ? .values : .unspecified }
    if own.contains(where: { mayBe($0, statedAs: stated) }) { return .unspecified }
    let hasValues = own.contains { alias in
      alias.hasID(of: stated) && ["", alias.birthDate].contains(stated.birthDate)
        && ["", alias.sex].contains(stated.sex)
    }
    // Twins with equal values still have pseudonyms of their own.
    return hasValues && !hasRival ? .name : .values
  }

  /// Whether a similar patient is known. Any value may then be the one that tells the two apart.
  var hasRival: Bool { !strangers.isEmpty || !doubtedPatients.isEmpty }

  private func mayBe(_ alias: PatientTraits, statedAs stated: PatientTraits) -> Bool {
    if alias.difference(from: stated, isStrict: hasRival) == nil { return true }
    // Under one Patient ID, a single other value is a typing error. Another given name may be that
    // of a twin.
    return !hasRival && alias.hasID(of: stated)
      && alias.personalDifferences(from: stated).count == 1
      && !alias.name.hasOtherGivenName(than: stated.name)
  }
}

extension SharesExamined: TypedValue {
  public static let rowType = RowType(28, of: SharesExamined.self, history: .none)
}
