import Base
import Cases
import Dicom

/// What a link of IHE's Invoke Image Display (RAD-106) asks for. Each value narrows the result.
struct DisplayRequest {
  /// The parameters of the profile. The last three ask for kinds of viewers, and change nothing.
  static let names = [
    "requestType", "patientID", "patientName", "patientBirthDate", "studyUID", "accessionNumber",
    "lowerDateTime", "upperDateTime", "mostRecentResults", "modalitiesInStudy", "viewerType",
    "diagnosticQuality", "keyImagesOnly",
  ]
  private static let maximumValues = 50
  private static let maximumValueBytes = 256

  let isForPatient: Bool
  /// The Patient ID, or an empty string.
  let patientID: String
  /// The name of the id's issuer, and its universal id. Each may be empty.
  let issuer: (name: String, universal: String)
  /// The name and the birth date that the patient should have.
  let person: PatientTraits
  let studyUIDs: [String]
  let accessions: [String]
  /// The number of the latest studies that are wanted.
  let latest: Int
  private let modalities: Set<String>
  /// The bounds for the time of a study, as YYYYMMDDhhmmss.
  private let earliestTime: String?
  private let latestTime: String?

  init(_ parameters: Parameters) throws(Problem) {
    let type = try parameters.text("requestType")?.uppercased()
    guard type == "PATIENT" || type == "STUDY" else {
      throw Problem(400, "'requestType' must be PATIENT or STUDY.")
    }
    isForPatient = type == "PATIENT"
    // HL7's type CX: ID^CHECK DIGIT^SCHEME^NAMESPACE&UNIVERSAL ID&TYPE.
    let identifier = try parameters.text("patientID") ?? ""
    let components = identifier.split(separator: "^", omittingEmptySubsequences: false)
    let authority = (components.dropFirst(3).first ?? "")
      .split(separator: "&", omittingEmptySubsequences: false).map(Self.unescaped)
    patientID = Self.unescaped(components[0])
    issuer = (authority[0], authority.dropFirst().first ?? "")
    studyUIDs = try Self.list("studyUID", parameters)
    accessions = try Self.list("accessionNumber", parameters)
    modalities = Set(try Self.list("modalitiesInStudy", parameters).map { $0.uppercased() })
    guard identifier.utf8.count <= Self.maximumValueBytes,
      !patientID.isEmpty || identifier.isEmpty && !isForPatient
    else {
      throw Problem(400, "'patientID' must have an id, in at most \(Self.maximumValueBytes) bytes.")
    }
    guard isForPatient || !(studyUIDs + accessions).isEmpty else {
      throw Problem(400, "A link to a study needs 'studyUID' or 'accessionNumber'.")
    }
    let birth = try Self.time("patientBirthDate", parameters, padding: "0") ?? ""
    person = PatientTraits(
      name: try parameters.text("patientName") ?? "", birthDate: String(birth.prefix(8)), sex: "")
    earliestTime = try Self.time("lowerDateTime", parameters, padding: "0")
    latestTime = try Self.time("upperDateTime", parameters, padding: "9")
    let count = try parameters.number("mostRecentResults", in: 0...UInt64(UInt32.max)) ?? 0
    latest = count == 0 ? .max : Int(count)
  }

  /// Whether a study, given by its series, has a wanted modality and time.
  func admits(_ study: [CaseSummary]) -> Bool {
    guard modalities.isEmpty || study.contains(where: { modalities.contains($0.dicom.modality) })
    else { return false }
    if earliestTime == nil, latestTime == nil { return true }
    let time = study[0].studyTime
    // A study without a time of day may be at any time of its day.
    return !time.isEmpty && Self.padded(time, with: "9") >= earliestTime ?? ""
      && Self.padded(time, with: "0") <= latestTime ?? "9"
  }

  private static func list(_ name: String, _ parameters: Parameters) throws(Problem) -> [String] {
    var seen: Set<String> = []
    let values = parameters.all(name).flatMap { $0.split(separator: ",") }
      .map { String($0).withoutOuterBlanks }.filter { !$0.isEmpty && seen.insert($0).inserted }
    guard values.count <= maximumValues, values.allSatisfy({ $0.utf8.count <= maximumValueBytes })
    else {
      throw Problem(
        400, "'\(name)' may have \(maximumValues) values of \(maximumValueBytes) bytes.")
    }
    return values
  }

  /// Reads a time of XML Schema, or of HL7. Studies state no time zone, so a time counts as it is
  /// written, and one in UTC only by its day.
  private static func time(_ name: String, _ parameters: Parameters, padding: Character)
    throws(Problem) -> String?
  {
    guard let text = try parameters.text(name) else { return nil }
    guard let day = CalendarDay(text) else {
      throw Problem(400, "'\(name)' must be a time such as 2024-06-19T14:30:00.")
    }
    let rest = text.dropFirst(text.dropFirst(4).first?.isNumber == true ? 8 : 10)
    let clock = rest.drop { $0 == "T" }.prefix { $0.isASCII && $0.isNumber || $0 == ":" }
    return padded(
      day.text + (text.last == "Z" ? "" : String(clock.filter(\.isNumber))), with: padding)
  }

  private static func padded(_ time: String, with digit: Character) -> String {
    String((time + String(repeating: digit, count: 6)).prefix(14))
  }

  private static func unescaped(_ text: Substring) -> String {
    let delimiters: [Substring: Substring] = ["F": "|", "S": "^", "T": "&", "R": "~", "E": "\\"]
    let parts = text.split(separator: "\\", omittingEmptySubsequences: false)
    return parts.enumerated().map { at, part in
      at.isMultiple(of: 2) ? String(part) : String(delimiters[part] ?? "\\\(part)\\")
    }.joined().withoutOuterBlanks
  }
}

extension CaseSummary {
  /// The known digits of the study's date and time, or an empty string if it has no date.
  var studyTime: String {
    guard !date.isEmpty else { return "" }
    return dicom.studyDate + String(dicom.studyTime.prefix { $0 != "." }.filter(\.isNumber))
  }
}
