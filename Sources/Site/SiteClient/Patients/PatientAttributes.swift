import Cases
import Dicom
import DicomWeb
import Messages
import SiteMessages

extension DataSet {
  /// Lets the attributes of a search result name the study's person, who need not be the one that
  /// its files state (docs/reference/conformance.md#patients).
  ///
  /// The result has the first alias that meets the keys, so it never contradicts its query.
  mutating func name(personOf file: FileEntry, meeting keys: [MatchingKey]) {
    if file.isSplitOff { self = naming(PatientAlias()) }
    if file.correctedAlias != nil || file.respeltAge != nil {
      set(.age, file.shownDicom?.age ?? "")
    }
    let aliases = file.patient?.aliases.filter { !$0.isUnconfirmed } ?? []
    guard let dicom = file.metadata?.dicom, file.patient?.hasSeveralPeople == false,
      let present = aliases.first, !Patient.id(from: present.id).isEmpty
    else { return }
    let stated = PatientTraits(
      PatientAlias(
        id: dicom.patientID, birthDate: dicom.birthDate, name: dicom.patientName, sex: dicom.sex))
    let fitting = aliases.firstIndex { PatientTraits($0).fits(stated) }
    let personal = keys.filter { Self.personalTags.contains($0.path[0]) }
    // The catalogue lacks the issuer of the files, so only an alias can meet that key here.
    let areFilesMet = personal.match(self)
    if fitting == 0, areFilesMet { return }
    let met = aliases.first { personal.match(DataSet([.characterSet: "ISO_IR 192"]).naming($0)) }
    if met == nil, fitting != nil { return }
    self = naming(met ?? present)
  }

  private static let personalTags: [DicomTag] = [
    .patientID, .issuer, .patientName, .birthDate, .sex,
  ]

  private func naming(_ alias: PatientAlias) -> DataSet {
    var set = self
    let texts = [alias.id, alias.issuer, alias.name, alias.birthDate, alias.sex]
    for (tag, text) in zip(Self.personalTags, texts) { set.set(tag, text) }
    return set
  }
}
