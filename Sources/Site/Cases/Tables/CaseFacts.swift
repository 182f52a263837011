import Dicom
import Messages
import SiteMessages

/// What is stored about the case that a row names. Each table is compared with it, at each door
/// (docs/formats/tables.md#rows-that-contradict-themselves).
///
/// A value that the case lacks contradicts nothing. No message quotes a stored value, because the
/// caller may not be allowed to see it.
package struct CaseFacts: Sendable {
  private struct Person: Hashable {
    let name: String
    let birthDate: String
  }

  private var dates: Set<String> = []
  private var accessions: Set<String> = []
  private var uids: Set<String> = []
  private var patientIDs: Set<String> = []
  private var people: Set<Person> = []
  /// Whether a file has a Patient ID of its own, besides the label `patient`.
  package private(set) var statesPatientID = false

  package init() {}

  /// Adds a file of the case.
  ///
  /// - Parameters:
  ///   - label: the value of the file's label `patient`.
  ///   - record: the row of the file's person. It overrules the file, as after a move.
  package mutating func add(_ file: FileMetadata, label: String?, of record: PatientRecord?) {
    let dicom = file.dicom ?? DicomAttributes()
    if let day = CalendarDay(dicom.studyDate) { dates.insert(day.text) }
    if !dicom.accession.isEmpty { accessions.insert(dicom.accession) }
    uids.formUnion([dicom.studyUid, dicom.seriesUid, dicom.instanceUid].filter { !$0.isEmpty })
    if !Patient.id(from: dicom.patientID).isEmpty { statesPatientID = true }
    var aliases = (record?.aliases ?? []).filter { !$0.isUnconfirmed }
    if aliases.isEmpty || record?.hasSeveralPeople == true {
      aliases = [PatientAlias(statedIn: file)]
    }
    let ids = aliases.map(\.id) + [label ?? ""]
    patientIDs.formUnion(ids.map { Patient.id(from: $0) }.filter { !$0.isEmpty })
    people.formUnion(aliases.map { Person(name: $0.name, birthDate: $0.birthDate) })
  }

  /// Says why a further name of a row is wrong, or returns nil if it may be right.
  ///
  /// - Parameters:
  ///   - target: a name by which the row's case is not found.
  ///   - isStored: whether another case is found by it.
  package func contradiction(of target: SubjectTarget, isStored: Bool) -> String? {
    // An id or a digest that nothing has may be that of another cluster, or of another copy.
    var kind = "id"
    var value = ""
    var own: Set<String> = []
    switch target.name {
    case .patient(let id):
      // A picture without attributes may be anybody's.
      if uids.isEmpty, patientIDs.isEmpty { return nil }
      kind = "Patient ID"
      value = Patient.id(from: id)
      own = value.isEmpty ? [] : patientIDs
    case .accession(let number):
      kind = "accession number"
      value = number
      own = accessions
    case .uid(let uid):
      kind = "UID"
      value = uid
      own = uids.isEmpty ? [] : uids.union(accessions)
    default: break
    }
    if isStored { return Self.rule("the \(kind) names a different case than the rest of the row") }
    if own.isEmpty || own.contains(value) { return nil }
    return Self.rule("the row's case has another \(kind) than \(value)")
  }

  /// Says why a date or a name in a row is wrong, or returns nil if it may be right.
  package func contradiction(of claim: CaseClaim) -> String? {
    let births = Set(people.map { Patient.birthDate(from: $0.birthDate) }).subtracting([""])
    let kind: String
    if Self.differ(claim.studyDates, dates) {
      kind = "study date"
    } else if Self.differ(claim.birthDates, births) {
      kind = "birth date"
    } else if isOtherName(claim.name) {
      kind = "patient's name"
    } else {
      return nil
    }
    if (claim.studyDates + claim.birthDates).contains(CaseClaim.unreadableDate) {
      return Self.rule("'\(claim.title)' cannot be read as the \(kind), such as 2026-03-14")
    }
    return Self.rule("'\(claim.title)' differs from the \(kind) of the row's case")
  }

  private func isOtherName(_ text: String) -> Bool {
    if text.isEmpty { return false }
    let claimed = StatedName(text)
    let names = people.map { StatedName($0.name) }.filter { !$0.isEmpty }
    return !claimed.isEmpty && !names.isEmpty && !names.contains { $0.agrees(with: claimed) }
  }

  private static func differ(_ readings: [String], _ stored: Set<String>) -> Bool {
    if readings.isEmpty || stored.isEmpty { return false }
    return !stored.contains { date in readings.contains { date.hasPrefix($0) } }
  }

  private static func rule(_ cause: String) -> String {
    "\(cause); correct the row, or put '\(CaseColumns.keyMark)' before the title of a column that"
      + " means something else"
  }
}

extension CaseClaim {
  /// The reading of a cell that is no date. It fits no stored date.
  static let unreadableDate = "?"
}
