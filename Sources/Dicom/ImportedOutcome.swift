import Base

/// The diagnosis or report for one accession number (docs/formats/outcomes.md).
public struct ImportedOutcome: Sendable, Equatable {
  public var accession = ""
  public var code = ""
  public var system = ""
  /// pathology, follow-up or report
  public var source = ""
  /// YYYYMMDD, or empty.
  public var date = ""
  public var text = ""
  /// The ids of the patient in an HL7 message. The study must have one of them.
  public var patientIDs: [String] = []

  static let maximumCount = 1 << 20

  /// Reads an HL7 v2 file or a CSV file, in UTF-8 or Latin-1.
  public static func read(_ file: [UInt8]) throws(OutcomeError) -> [ImportedOutcome] {
    guard file.count <= 256 << 20 else { throw .tooLarge }
    let bytes = file.dropFirst(file.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    let start = bytes.drop { $0 <= 0x20 }
    if ["MSH", "FHS", "BHS"].contains(where: { start.starts(with: $0.utf8) }) {
      return try HL7Reader.read(start)
    }
    let hasSemicolons = start.first { $0 == 0x2C || $0 == 0x3B } == 0x3B
    var rows = CSVReader(TextEncoding.utf8.decode(bytes), separator: hasSemicolons ? ";" : ",")
    let columns = rows.next()?.fields.map { $0.printable(limit: 64).lowercased() } ?? []
    guard columns.contains("accession") else { throw .unknownFormat }
    var outcomes: [ImportedOutcome] = []
    for row in rows {
      guard row.fields.count == columns.count else {
        throw .invalid(line: row.line, "the row needs \(columns.count) fields and closed quotes")
      }
      if row.fields.allSatisfy(\.isEmpty) { continue }
      guard outcomes.count < maximumCount else { throw .tooLarge }
      let field = { (name: String) in columns.firstIndex(of: name).map { row.fields[$0] } ?? "" }
      let outcome = ImportedOutcome(
        accession: field("accession"), code: field("code"), system: field("system"),
        source: field("source"), date: field("date"), text: field("text"))
      outcomes.append(try outcome.checked(line: row.line))
    }
    return outcomes
  }

  /// Other sites see code and system, so these must not be free text.
  static func isCode(_ text: String) -> Bool {
    text.utf8.count <= 32
      && text.uppercased().utf8.allSatisfy {
        $0.isCapital || $0.isDigit || ".-_/:+*!".utf8.contains($0)
      }
  }

  func checked(line: Int) throws(OutcomeError) -> ImportedOutcome {
    let trim = { (text: String) in text.printable(limit: 256) }
    let result = ImportedOutcome(
      accession: trim(accession), code: trim(code), system: trim(system),
      source: trim(source).isEmpty ? "report" : trim(source).lowercased(),
      date: CalendarDay(trim(date))?.text ?? "",
      text: text.printable(limit: DicomObject.maximumTextBytes), patientIDs: patientIDs)
    let sources = ["pathology", "follow-up", "report"]
    let rules: [(Bool, String)] = [
      ((1...64).contains(result.accession.utf8.count), "the accession number needs 1 to 64 bytes"),
      (!result.code.isEmpty || !result.text.isEmpty, "the outcome needs a code or a text"),
      (Self.isCode(result.code), "the code must be one word, such as C71.1"),
      (Self.isCode(result.system), "the system must be one word, such as ICD-10"),
      (sources.contains(result.source), "the source must be pathology, follow-up or report"),
      (result.date.isEmpty == trim(date).isEmpty, "the date must be YYYY-MM-DD or YYYYMMDD"),
    ]
    for (holds, rule) in rules where !holds { throw .invalid(line: line, rule) }
    return result
  }
}

/// A defect of a file of outcomes. The descriptions contain no values of the file.
public enum OutcomeError: Error, Equatable, Sendable, CustomStringConvertible {
  case unknownFormat
  case tooLarge
  case invalid(line: Int, String)

  public var description: String {
    switch self {
    case .unknownFormat: "the file is neither HL7 v2 nor CSV with a column 'accession'"
    case .tooLarge: "the file has more than 256 MiB or a million outcomes; split it"
    case .invalid(let line, let rule): "line \(line): \(rule)"
    }
  }
}
