import Dicom
import Messages

/// The values in which a stored file differs from what a PACS lists for its study.
package struct ListedValues: OptionSet, Hashable, Sendable, CustomStringConvertible {
  package let rawValue: UInt32

  package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// The archive does not know the listed Patient ID as one of the file's patient.
  package static let patient = ListedValues(rawValue: 1)
  /// The file is of another study or series.
  package static let place = ListedValues(rawValue: 2)
  package static let patientID = ListedValues(rawValue: 4)
  package static let name = ListedValues(rawValue: 8)
  package static let birthDate = ListedValues(rawValue: 16)
  package static let sex = ListedValues(rawValue: 32)
  package static let date = ListedValues(rawValue: 64)
  package static let accession = ListedValues(rawValue: 128)
  package static let studyDescription = ListedValues(rawValue: 256)

  /// Compares a file with its listed study. An empty listed value differs from nothing,
  /// because a PACS need not return it. The caller adds ``patient``.
  ///
  /// - Parameter series: the UID of the listed series, or empty if it is unknown.
  package init(of file: DicomAttributes, listed: ListedStudy, series: String = "") {
    let patient = listed.patient ?? PatientAlias()
    self = []
    if file.studyUid != listed.studyUid || !series.isEmpty && file.seriesUid != series {
      insert(.place)
    }
    let id = Patient.id(from: patient.id)
    let storedID = Patient.id(from: file.patientID)
    let isPlain = (id + storedID).allSatisfy(\.isASCII)
    if isPlain ? !id.isEmpty && id != storedID : Self.differs(id, from: storedID) {
      insert(.patientID)
    }
    let texts: [(ListedValues, String, String)] = [
      (.name, patient.name, file.patientName), (.birthDate, patient.birthDate, file.birthDate),
      (.sex, patient.sex, file.sex), (.date, listed.date, file.studyDate),
      (.accession, listed.accession, file.accession),
      (.studyDescription, listed.description, file.studyDescription),
    ]
    for (value, text, stored) in texts where Self.differs(text, from: stored) { insert(value) }
  }

  /// Whether the PACS shows the file under another patient, study or series than the archive does.
  package var isMisplaced: Bool { !isDisjoint(with: [.patient, .place]) }

  package var description: String {
    let names: [(ListedValues, String)] = [
      (.place, "study or series"), (.patientID, "Patient ID"), (.name, "name"),
      (.birthDate, "birth date"), (.sex, "sex"), (.date, "study date"),
      (.accession, "accession number"), (.studyDescription, "study description"),
    ]
    return names.filter { contains($0.0) }.map(\.1).joined(separator: ", ")
  }

  /// Compares letters and digits without their case. A PACS may answer in a character set that
  /// lacks some letters.
  private static func differs(_ listed: String, from stored: String) -> Bool {
    if listed == stored { return false }
    let own = letters(of: listed)
    let other = letters(of: stored)
    if own.isEmpty || own == other { return false }
    var rest = own[...]
    for letter in other {
      if letter == rest.first { rest.removeFirst() } else if letter.isASCII { return true }
    }
    return !rest.isEmpty
  }

  private static func letters(of text: String) -> String {
    text.prefix(64).lowercased().filter { $0.isLetter || $0.isNumber }
  }
}
