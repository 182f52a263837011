import Dicom
import Messages
import SiteMessages

/// A study as a PACS lists it.
struct PACSStudy: Sendable {
  var listed: ListedStudy
  /// The Study Date in days since 1970, or nil unless it is a valid date in the form YYYYMMDD.
  let day: Int?
  /// The Study Time in seconds after midnight, or nil if the study has none.
  let second: Int?
  /// The numbers of series and instances, if the PACS states them.
  let statedSeries: Int?
  let statedInstances: Int?

  /// The days that a valid date can name.
  static let allDays = CalendarDay("18500101")!.number...CalendarDay("21991231")!.number

  /// A query for all studies. It lacks the Issuer of Patient ID, for which Orthanc would open a
  /// file of each study. Some archives name their character set only if they are asked for it.
  static let keys = DataSet([
    .level: "STUDY", .studyUID: "", .studyDate: "", .studyTime: "", .accession: "",
    .studyDescription: "", .patientID: "", .patientName: "", .birthDate: "", .sex: "",
    .studyID: "", .referringPhysician: "", .relatedSeries: "", .studyInstances: "",
    .characterSet: "",
  ])

  var uid: String { listed.studyUid }

  /// Reads a match of a C-FIND. Returns nil if it has no usable UID.
  init?(_ match: DataSet) {
    guard let uid = match.string(.studyUID), DicomUID.isUsable(uid) else { return nil }
    listed = ListedStudy(match, uid: uid)
    listed.patient?.sex = match.short(.sex)
    listed.accession = match.short(.accession)
    listed.description = match.short(.studyDescription)
    listed.time = match.short(.studyTime)
    listed.studyID = match.short(.studyID)
    listed.referringPhysician = match.short(.referringPhysician)
    day = Self.day(of: listed.date)
    second = Self.second(of: listed.time)
    statedSeries = match.statedCount(.relatedSeries)
    statedInstances = match.statedCount(.studyInstances)
  }

  /// A number that changes with the listed values. It is valid only within this process.
  var fingerprint: Int { listed.encoded().hashValue }

  static func day(of date: String) -> Int? {
    date.utf8.count == 8 ? CalendarDay(date)?.number : nil
  }

  private static func second(of time: String) -> Int? {
    let text = time.filter { $0 != ":" }.prefix { $0 != "." }
    guard text.count >= 2, let number = UInt32((text + "0000").prefix(6)) else { return nil }
    return min(Int(number / 10_000 * 3600 + number / 100 % 100 * 60 + number % 100), 86_399)
  }
}

extension ListedStudy {
  /// Takes the values that tell whether a study is of an erased patient.
  init(_ match: DataSet, uid: String) {
    self.init(
      studyUid: uid, date: match.short(.studyDate),
      patient: PatientAlias(
        issuer: match.short(.issuer), id: match.short(.patientID),
        birthDate: match.short(.birthDate), name: match.short(.patientName)))
  }
}

extension ListedSeries {
  /// A query for the series of a study. It lacks the UIDs.
  static let keys = DataSet([
    .level: "SERIES", .seriesDescription: "", .modality: "", .seriesNumber: "", .bodyPart: "",
    .relatedInstances: "", .characterSet: "",
  ])

  /// Takes the values of a match, without its UID.
  init(_ match: DataSet) {
    self.init(
      modality: match.short(.modality), description: match.short(.seriesDescription),
      number: match.integer(.seriesNumber).map(String.init) ?? "", bodyPart: match.short(.bodyPart))
  }

  /// Whether the series is the gateway's own answer "Similar cases", which is never stored.
  var isAnswer: Bool {
    description == DataSet.answerDescription && modality == "OT" && number == "9900"
  }
}

extension DataSet {
  /// Returns the beginning of a text, because a match may be large.
  func short(_ tag: DicomTag) -> String { String(string(tag)?.prefix(200) ?? "") }

  /// Returns a number of related entities. Some archives state 0 if they do not count.
  func statedCount(_ tag: DicomTag) -> Int? { integer(tag).flatMap { $0 > 0 ? $0 : nil } }
}
