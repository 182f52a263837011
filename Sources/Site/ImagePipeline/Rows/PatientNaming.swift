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

/// The tokens of erased patients (docs/design/archive.md#tombstones).
extension SiteNaming {
  /// Returns the tokens that an erasure keeps of an alias. One has its id and name alone, because a
  /// later file may state another birth date or none.
  package func erasedTokens(of alias: PatientAlias) -> [[UInt8]] {
    let named = PatientAlias(id: alias.id, name: alias.name)
    let own = tokens(of: alias).all
    return own.isEmpty || PatientTraits(named).nameKey.isEmpty
      ? own : own + [tokens(of: named).person]
  }

  /// Returns the token of an erased patient with the same id, birth date and name, of whom either
  /// side lacks the issuer. A PACS adds the issuer to some copies only.
  package func tokens(ofSamePersonAs alias: PatientAlias) -> [[UInt8]] {
    let traits = PatientTraits(alias)
    if traits.birthDate.isEmpty || traits.nameKey.isEmpty { return [] }
    let bare = tokens(of: PatientAlias(id: alias.id, birthDate: alias.birthDate, name: alias.name))
    return [traits.issuerKey.isEmpty ? bare.person : bare.exact]
  }

  /// Returns tokens of which an erased patient has one if nothing shows that the alias is of
  /// another person: the name or the birth date is equal, or none can be compared.
  package func tokens(ofPeopleLike alias: PatientAlias) -> [[UInt8]] {
    let traits = PatientTraits(alias)
    let bare = tokens(of: PatientAlias(id: alias.id))
    var similar = [bare.person]
    if !traits.birthDate.isEmpty { similar.append(tokens(of: alias).idAndBirth) }
    if !traits.nameKey.isEmpty {
      similar.append(tokens(of: PatientAlias(id: alias.id, name: alias.name)).person)
    } else {
      similar.append(traits.birthDate.isEmpty ? bare.id : bare.idAndBirth)
    }
    return similar
  }
}

extension LabelChange {
  /// The most Patient IDs of one result that find it.
  package static let maximumPatientIDs = 16

  /// Every way in which a result names its patient, the latest last.
  package var people: [PatientAlias] {
    let described = target?.described ?? PatientDescription()
    let ids = (target?.patientIDs ?? []).prefix(Self.maximumPatientIDs)
    let stated = ids.enumerated().map { index, id in
      PatientAlias(
        issuer: described.issuers.dropFirst(index).first ?? "", id: id,
        birthDate: described.birthDate, name: described.name, sex: described.sex)
    }
    return stated + laterAliases.suffix(Self.maximumPatientIDs)
  }
}
