import Cases
import Dicom
import DicomWeb
import Messages
import SiteMessages

extension DataSet {
  /// Lets the attributes of a candidate name the study's person, who need not be the one that its
  /// files state (docs/reference/conformance.md#patients).
  ///
  /// If only a former value meets a key, that attribute has the former value, so that the candidate
  /// matches. ``showPresentValues(ofPersonOf:)`` then makes it a result.
  mutating func name(personOf file: FileEntry, meeting keys: [MatchingKey]) {
    if file.isSplitOff { name(PatientAlias()) }
    if file.correctedAlias != nil || file.respeltAge != nil {
      set(.age, file.shownDicom?.age ?? "")
    }
    let known = file.knownAliases
    guard let present = known.first else { return }
    func first(of aliases: [PatientAlias], meeting tags: DicomTag...) -> PatientAlias? {
      let asked = keys.filter { tags.contains($0.path[0]) && !$0.values.isEmpty }
      if asked.isEmpty { return aliases.first }
      return aliases.first { alias in
        var candidate = DataSet([.characterSet: "ISO_IR 192"])
        candidate.name(alias)
        return asked.match(candidate)
      }
    }
    var shown =
      first(of: known, meeting: .patientID, .issuer)
      ?? first(of: known.filter(file.hasIssuer(for:)), meeting: .patientID) ?? present
    let isNamed = keys.contains {
      [DicomTag.patientID, .patientName].contains($0.path[0]) && !$0.values.isEmpty
    }
    shown.name = (first(of: known, meeting: .patientName) ?? present).name
    shown.birthDate = (first(of: known, meeting: .birthDate) ?? present).birthDate
    shown.sex = (first(of: isNamed ? known : [], meeting: .sex) ?? present).sex
    name(shown)
    if file.hasIssuer(for: shown) { self[.issuer] = nil }
  }

  /// Replaces the former values by which a candidate has matched.
  mutating func showPresentValues(ofPersonOf file: FileEntry) {
    guard let present = file.knownAliases.first else { return }
    let keepsIssuer = file.hasIssuer(for: present) && string(.patientID) == present.id
    let issuer = self[.issuer]
    name(present)
    if keepsIssuer { self[.issuer] = issuer }
  }

  private mutating func name(_ alias: PatientAlias) {
    let tags: [DicomTag] = [.patientID, .issuer, .patientName, .birthDate, .sex]
    let texts = [alias.id, alias.issuer, alias.name, alias.birthDate, alias.sex]
    for (tag, text) in zip(tags, texts) { set(tag, text) }
  }
}

extension FileEntry {
  /// Whether only the file can tell the issuer of an alias. The catalogue lacks a file's issuer.
  fileprivate func hasIssuer(for alias: PatientAlias) -> Bool {
    alias.issuer.isEmpty && alias.id == metadata?.dicom?.patientID
  }

  /// The aliases that find the file's person, the present one first, and the file's own spelling
  /// last. Empty if the person's row does not say who that is.
  fileprivate var knownAliases: [PatientAlias] {
    var aliases = patient?.aliases.filter { !$0.isUnconfirmed } ?? []
    guard let dicom = metadata?.dicom, patient?.hasSeveralPeople == false,
      let present = aliases.first, !Patient.id(from: present.id).isEmpty
    else { return [] }
    var stated = PatientAlias(
      id: dicom.patientID, birthDate: dicom.birthDate, name: dicom.patientName, sex: dicom.sex)
    let traits = PatientTraits(stated)
    guard let fitting = aliases.firstIndex(where: { PatientTraits($0).fits(traits) }) else {
      return aliases
    }
    stated.issuer = aliases[fitting].issuer
    let values: [WritableKeyPath<PatientAlias, String>] = [\.name, \.birthDate, \.sex]
    let fillsGaps = fitting == 0 && !present.isAnnounced
    for value in values where fillsGaps && present[keyPath: value].isEmpty {
      aliases[0][keyPath: value] = stated[keyPath: value]
    }
    return aliases + [stated]
  }
}
