import Base
import Dicom
import Messages
import SiteMessages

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
  package static let time = ListedValues(rawValue: 1 << 9)
  package static let studyID = ListedValues(rawValue: 1 << 10)
  package static let referringPhysician = ListedValues(rawValue: 1 << 11)
  package static let modality = ListedValues(rawValue: 1 << 12)
  package static let seriesDescription = ListedValues(rawValue: 1 << 13)
  package static let seriesNumber = ListedValues(rawValue: 1 << 14)
  package static let bodyPart = ListedValues(rawValue: 1 << 15)
  package static let instanceNumber = ListedValues(rawValue: 1 << 16)

  /// The values that a list of studies does not show.
  package static let belowStudy: ListedValues = [
    .modality, .seriesDescription, .seriesNumber, .bodyPart, .instanceNumber,
  ]
  /// The values that a study has for all its files.
  package static let ofStudy: ListedValues = [
    .date, .time, .accession, .studyDescription, .studyID, .referringPhysician,
  ]
  /// All values that are compared.
  package static let all = ListedValues(rawValue: 1 << 17 - 1)

  /// Compares a file with its listed study. An empty listed value differs from nothing,
  /// because a PACS need not return it. The caller adds ``patient``.
  ///
  /// - Parameters:
  ///   - series: the listed series, or an empty one if it is unknown.
  ///   - place: the place of the file's instance in `series`.
  package init(
    of file: DicomAttributes, listed: ListedStudy, series: ListedSeries = ListedSeries(),
    at place: Int = 0
  ) {
    let patient = listed.patient ?? PatientAlias()
    self = []
    let isElsewhere = !series.seriesUid.isEmpty && file.seriesUid != series.seriesUid
    if file.studyUid != listed.studyUid || isElsewhere {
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
      (.studyID, listed.studyID, file.studyID),
      (.referringPhysician, listed.referringPhysician, file.referringPhysician),
      (.modality, series.modality, file.modality), (.bodyPart, series.bodyPart, file.bodyPart),
      (.seriesDescription, series.description, file.seriesDescription),
    ]
    for (value, text, stored) in texts where Self.differs(text, from: stored) { insert(value) }
    if Self.differs(time: listed.time, from: file.studyTime) { insert(.time) }
    if let number = Int(series.number), number != Int(file.seriesNumber.withoutOuterBlanks) {
      insert(.seriesNumber)
    }
    if let number = series.instanceNumbers.dropFirst(place).first, number != 0,
      number != file.instanceNumber
    {
      insert(.instanceNumber)
    }
  }

  /// Whether the PACS shows the file under another patient, study or series than the archive does.
  package var isMisplaced: Bool { !isDisjoint(with: [.patient, .place]) }

  package var description: String {
    let names: [(ListedValues, String)] = [
      (.place, "study or series"), (.patientID, "Patient ID"), (.name, "name"),
      (.birthDate, "birth date"), (.sex, "sex"), (.date, "study date"),
      (.accession, "accession number"), (.studyDescription, "study description"),
      (.time, "study time"), (.studyID, "Study ID"), (.referringPhysician, "referring physician"),
      (.modality, "modality"), (.seriesDescription, "series description"),
      (.seriesNumber, "series number"), (.bodyPart, "body part"),
      (.instanceNumber, "instance number"),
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

  /// Compares the hours, minutes and seconds that both times state.
  private static func differs(time listed: String, from stored: String) -> Bool {
    if listed == stored { return false }
    let times = [listed, stored].map { $0.prefix { $0 != "." }.filter(\.isNumber) }
    return times[1].isEmpty ? !times[0].isEmpty : zip(times[0], times[1]).contains { $0 != $1 }
  }

  private static func letters(of text: String) -> String {
    text.prefix(64).lowercased().filter { $0.isLetter || $0.isNumber }
  }
}
