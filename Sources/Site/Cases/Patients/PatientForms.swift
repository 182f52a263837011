import Base
import Dicom
import Messages
import SiteMessages

extension PatientAlias {
  /// Creates the alias that a file states. Its summary has no issuer.
  package init(statedIn metadata: FileMetadata) {
    let dicom = metadata.dicom ?? DicomAttributes()
    self.init(
      id: metadata.shownPatient, birthDate: dicom.birthDate, name: dicom.patientName,
      sex: dicom.sex)
  }

  /// The name as "Family, Given", in the first script in which it is stated.
  package var shownName: String {
    let script = name.split(separator: "=").first { $0.contains { $0 != "^" } } ?? ""
    let family = script.prefix { $0 != "^" }
    let others = script.dropFirst(family.count).split(separator: "^").joined(separator: " ")
    return [String(family), others].filter { !$0.isEmpty }.joined(separator: ", ")
  }

  /// All values in one phrase, such as "Albers, Anna, born 1958-07-14, F, ID 4711 of CLINIC".
  package var text: String {
    let number = id.isEmpty ? "no ID" : "ID \(id)" + (issuer.isEmpty ? "" : " of \(issuer)")
    let parts = [
      shownName.isEmpty ? "no name" : shownName,
      birthDate.isEmpty ? "" : "born \(hyphenated(birthDate))", sex, number,
    ]
    return isUnconfirmed
      ? "\(number), unconfirmed" : parts.filter { !$0.isEmpty }.joined(separator: ", ")
  }

  package var json: JSONObject {
    [
      "patient": .string(id), "issuer": .string(issuer), "patient_name": .string(name),
      "birth_date": .string(birthDate), "sex": .string(sex),
    ]
  }
}

extension PatientStudy {
  /// The Study Date as YYYY-MM-DD, or an empty text.
  package var shownDate: String { hyphenated(date) }

  package var json: JSONObject {
    var json: JSONObject = [
      "study_id": .string(studyID.hex), "date": .string(shownDate),
      "description": .string(description), "accession": .string(accession),
      "modalities": JSONValue(modalities), "series": JSONValue(counts?.series ?? 0),
      "files": JSONValue(counts?.files ?? 0), "stated": .object((stated ?? PatientAlias()).json),
      "hold_ids": JSONValue(holdIDs.map(\.hex)),
    ]
    if !doubts.isEmpty { json["doubts"] = doubts.json }
    return json
  }
}

extension PatientReport {
  /// The patient's aliases, the present one first. A patient without a row has those of the
  /// studies.
  package var aliases: [PatientAlias] {
    if let aliases = record?.aliases, !aliases.isEmpty { return aliases }
    return record?.isNameless == true ? [] : statedAliases
  }

  package var presentAlias: PatientAlias { aliases.first ?? PatientAlias() }

  /// Whether staff must decide about the patient, or about one of the studies.
  package var hasDoubts: Bool {
    record?.hasDoubts == true || studies.contains { !$0.doubts.isEmpty }
  }

  /// The short id and the present alias.
  package var title: String { "\(patientID.shownDigits) (\(presentAlias.text))" }

  /// The different ways in which the studies name the patient, the latest first.
  package var statedAliases: [PatientAlias] {
    var seen: Set<String> = []
    return studies.compactMap(\.stated).filter { seen.insert($0.text).inserted }
  }

  package var json: JSONObject {
    var json: JSONObject = ["patient_id": .string(patientID.hex)]
    for member in presentAlias.json.members { json[member.key] = member.value }
    json["aliases"] = .array(
      aliases.map { alias in
        var object = alias.json
        object["confirmed"] = .bool(!alias.isUnconfirmed)
        return .object(object)
      })
    json["different_from"] = JSONValue((record?.strangers ?? []).map(\.hex))
    json["withheld"] = .bool(withheld)
    json["holds"] = .array(holds.map { .object($0.json) })
    json["studies"] = .array(studies.map { .object($0.json) })
    return json
  }

  /// Returns the reports that the series of a listing allow, in the order of the listing.
  package static func all(of series: [SeriesEntry]) -> [PatientReport] {
    var reports: [PatientReport] = []
    var places: [[UInt8]: Int] = [:]
    var studies: Set<[UInt8]> = []
    let files = series.compactMap { CaseSummary($0).series.central }
    for file in files where studies.insert(file.studyID).inserted {
      let place = places[file.patientID] ?? reports.count
      if places.updateValue(place, forKey: file.patientID) == nil {
        reports.append(PatientReport(patientID: file.patientID, record: file.patient))
      }
      let metadata = file.metadata ?? FileMetadata()
      reports[place].withheld = reports[place].withheld || file.withheld
      reports[place].studies.append(
        PatientStudy(
          studyID: file.studyID, date: metadata.dicom?.studyDate ?? "",
          stated: PatientAlias(statedIn: metadata)))
    }
    return reports
  }
}

extension [PatientReport] {
  /// The people whom an ambiguous name may mean, with their studies. A patient whose studies may be
  /// of several people appears once for each way in which they name the patient.
  package var candidatesText: String {
    let people = flatMap { report -> [String] in
      let isMixed = report.record?.hasSeveralPeople != false
      let groups =
        isMixed && !report.studies.isEmpty
        ? report.statedAliases.map { alias in
          (alias, report.studies.filter { $0.stated?.text == alias.text })
        } : [(report.presentAlias, report.studies)]
      return groups.map { alias, studies in
        let names = studies.map {
          $0.studyID.shownDigits + ($0.date.isEmpty ? "" : " of \($0.shownDate)")
        }
        return "\(report.patientID.shownDigits) (\(alias.text)) with "
          + (names.count == 1 ? "the study " : "the studies ")
          + names.listed(atMost: 20, separator: ", ")
      }
    }
    return people.listed(atMost: 20, separator: "; ")
  }
}

extension PatientRecord {
  /// Whether a merge, a split or an announced change is proposed.
  public var hasDoubts: Bool { !doubts.isEmpty || doubtedChange != nil }

  /// Whether the patient's studies seem to be of several people, and nobody has decided that.
  public var hasSeveralPeople: Bool { doubts.contains { $0.otherPatient.isEmpty } }

  /// Whether nothing is known but whom the patient is not. That is so after staff have split off a
  /// study that was filed under another's name and id.
  public var isNameless: Bool {
    !strangers.isEmpty && mergedInto.isEmpty && aliases.allSatisfy(\.isUnconfirmed)
  }
}

extension FileEntry {
  /// The Patient IDs by which a filter finds the file: all that its person has. The id in a study
  /// that was moved to another person is not among them.
  package var findingPatientIDs: [String] {
    let stated = metadata?.dicom?.patientID ?? ""
    let label = metadata?.labels[Label.patient] ?? ""
    let aliases = patient?.aliases.map(\.id) ?? []
    if isSplitOff { return aliases }
    // A placeholder names nobody. A label names the person only if the file does not.
    let own =
      aliases.isEmpty ? [stated, label] : [Patient.id(from: stated).isEmpty ? stated : label]
    return (own + aliases).filter { !$0.isEmpty }
  }

  /// The Patient ID that lists show: the person's present one, or else the file's.
  package var shownPatient: String { correctedAlias?.id ?? metadata?.shownPatient ?? "" }

  /// Whether the file states a Patient ID, and staff have said only that it is of somebody else.
  package var isSplitOff: Bool {
    patient?.isNameless == true && metadata?.patientIDs.isEmpty == false
  }

  /// The present alias of the file's person, if the file states another Patient ID, name, birth
  /// date or sex. That is so after an announced change, a merge, a correction, a move or a split.
  package var correctedAlias: PatientAlias? {
    if isSplitOff { return PatientAlias() }
    guard let present = patient?.aliases.first, !present.isUnconfirmed, let metadata else {
      return nil
    }
    let dicom = metadata.dicom ?? DicomAttributes()
    // An empty value that the hospital has announced is deleted, and no gap.
    let repeatsValues = zip(
      [present.name, present.birthDate, present.sex],
      [dicom.patientName, dicom.birthDate, dicom.sex]
    ).allSatisfy { $0 == $1 || $0.isEmpty && !present.isAnnounced }
    if repeatsValues, present.id == dicom.patientID { return nil }
    let id = Patient.id(from: present.id)
    if id.isEmpty { return nil }
    if id != metadata.patient.id { return present }
    if patient?.hasSeveralPeople == false { return repeatsValues ? nil : present }
    // Until staff have decided, another name or sex may be that of another person.
    let births = [present.birthDate, dicom.birthDate].map(Patient.birthDate)
    return births[0] == births[1] || births.contains("") ? nil : present
  }

  /// The age that the files of the series spell in another way than DICOM does, if they agree.
  package var respeltAge: String? {
    let ages = attributes.first { $0.name == Attribute.respeltAge.name }?.values ?? []
    return ages.count == 1 && metadata?.pseudonymised == false ? ages[0] : nil
  }

  /// The file's attributes, with the sex of its person and that person's age at the study.
  package var shownDicom: DicomAttributes? {
    guard var dicom = metadata?.dicom else { return nil }
    dicom.age = respeltAge ?? dicom.age
    guard let person = correctedAlias else { return dicom }
    let stated = PatientTraits(PatientAlias(statedIn: metadata ?? FileMetadata()))
    // The file fills the gaps only if it names the same person.
    let isOwn = patient?.aliases.contains { !$0.isUnconfirmed && PatientTraits($0).fits(stated) }
    if !person.sex.isEmpty || person.isAnnounced || isOwn != true { dicom.sex = person.sex }
    let birth = Patient.birthDate(from: person.birthDate)
    let hasOnlyAge = isOwn == true && dicom.birthDate.isEmpty && !dicom.age.isEmpty
    if birth.isEmpty ? isOwn != true : birth != dicom.birthDate && !hasOnlyAge {
      dicom.age = age(bornOn: birth, on: dicom.studyDate)
    }
    return dicom
  }
}

/// Returns an age as DICOM writes it, such as 054Y, or an empty text if it is unknown.
private func age(bornOn birthDate: String, on date: String) -> String {
  guard let birth = CalendarDay(birthDate), let day = CalendarDay(date), birth.number <= day.number
  else { return "" }
  let days = day.number - birth.number
  let years = ((Int(day.text) ?? 0) - (Int(birth.text) ?? 0)) / 10000
  let text = years > 0 ? "\(years)Y" : days > 30 ? "\(min(11, days * 12 / 365))M" : "\(days)D"
  return String(("00" + text).suffix(4))
}

extension [UInt8] {
  var shownDigits: String { String(hex.prefix(IDPrefix.shownDigits)) }
}

extension [String] {
  func listed(atMost limit: Int, separator: String) -> String {
    prefix(limit).joined(separator: separator) + (count > limit ? " and \(count - limit) more" : "")
  }
}

/// Converts YYYYMMDD to YYYY-MM-DD, and leaves other texts as they are.
private func hyphenated(_ day: String) -> String {
  guard day.utf8.count == 8, UInt32(day) != nil else { return day }
  return "\(day.prefix(4))-\(day.dropFirst(4).prefix(2))-\(day.suffix(2))"
}
