import Base
import FoundationEssentials

/// An order (OBR) of an HL7 result while its observations, notes and diagnoses are read.
struct HL7Order {
  /// The status of an order (OBR-25) or an observation (OBX-11).
  private enum Status {
    case final, corrected, void, preliminary, pending

    init(_ letter: String) {
      switch letter.uppercased() {
      case "", "F", "U", "A", "B", "V": self = .final
      case "C", "M": self = .corrected
      case "W", "D", "X": self = .void
      case "P", "R": self = .preliminary
      default: self = .pending
      }
    }
  }

  /// What the observations say about the report, or about its addenda.
  private struct Part {
    /// The lines of the text. The meaning of a code has that code.
    var lines: [(text: String, code: String?)] = []
    var preliminary: [(text: String, line: Int)] = []
    /// Whether an observation was corrected, or was sent for the wrong patient.
    var isCorrected = false
    var hasVoidObservation = false
    var lacksText = false
    var isMentioned = false
  }

  private var result: HL7Result
  private let status: Status
  private let isCancelled: Bool
  /// Whether the order states the time of its report.
  private let isDated: Bool
  /// The report, and its addenda.
  private var parts = [Part(), Part()]
  /// The status and the part of the last observation, to which notes belong.
  private var last = (status: Status.final, isAddendum: false)
  private var voidCodes: [String] = []
  /// Whether a code was corrected, or an observation was sent for the wrong patient.
  private var correctsCodes = false

  private static let textTypes = ["", "TX", "FT", "ST", "ID", "IS"]
  private static let codedTypes = ["CE", "CWE", "CNE", "CF"]
  private static let measuredTypes = ["NM", "SN", "DT", "TM", "TS", "DTM"]

  private var part: Int { last.isAddendum ? 1 : 0 }
  private var report: Part { parts[0] }
  private var addendum: Part { parts[1] }

  init(_ fields: HL7Fields, patient: HL7Patient) {
    func first(_ numbers: Int...) -> String {
      numbers.map { fields.value($0) }.first { !$0.isEmpty } ?? ""
    }
    isDated = !fields.time(22).isEmpty
    result = HL7Result(
      line: fields.line, accession: first(18, 3, 2),
      order: "\(first(3, 2)) \(fields.value(4))".printable(limit: 200),
      isPathology: ["SP", "CP", "PAT"].contains(fields.value(24)),
      date: fields.time(isDated ? 22 : 7), patient: patient)
    status = Status(fields.value(25))
    isCancelled = fields.value(25) == "X"
  }

  // MARK: Segments

  mutating func read(observation fields: HL7Fields) throws(HL7Error) {
    let type = fields.value(2).uppercased()
    let isCoded = Self.codedTypes.contains(type)
    // HL7 marks an addendum by the suffix ADT.
    let name = fields.value(3).uppercased()
    let words = Vocabulary.words(in: "\(name) \(fields.value(3, component: 1))")
    last.status = Status(fields.value(11))
    last.isAddendum = name == "ADT" || name.hasSuffix("&ADT") || words.contains("ADDENDUM")
    parts[part].isMentioned = true
    if last.status == .void {
      if fields.value(11) == "W" { parts[part].isCorrected = true }
      if fields.value(11) == "W", !last.isAddendum { correctsCodes = true }
      if isCoded || parts[part].lines.isEmpty { parts[part].hasVoidObservation = true }
      if isCoded {
        voidCodes += try fields.repetitions(5, components: 1).map { $0[0] }.filter(\.isCode)
      }
      return
    }
    if last.status == .corrected, isCoded { correctsCodes = true }
    if last.status == .corrected { parts[part].isCorrected = true }
    if fields[5].isEmpty { return }
    if isCoded { return try read(codes: fields, in: 5) }
    if Self.textTypes.contains(type) {
      add(try fields.text(5), line: fields.line)
      guard !type.isEmpty, !fields[6].isEmpty, type != "ST" else { return }
      note("the text of OBX goes on after a '|' that is not escaped", line: fields.line)
    } else if Self.measuredTypes.contains(type) {
      let title =
        fields.value(3, component: 1).isEmpty ? fields.value(3) : fields.value(3, component: 1)
      let value = try fields.repetitions(5, components: 4).map { $0.joined() }.joined(
        separator: ", ")
      add("\(title): \(value) \(fields.value(6))", line: fields.line)
    } else if type == "ED" {
      try read(encapsulated: fields)
    } else {
      let shown = type.isCode ? "the type \(type)" : "an unknown type"
      note("OBX has \(shown), which cannot be read", line: fields.line, isText: type != "RP")
    }
  }

  mutating func read(note fields: HL7Fields) throws(HL7Error) {
    if last.status != .void { add(try fields.text(3), line: fields.line) }
  }

  mutating func read(diagnosis fields: HL7Fields) throws(HL7Error) {
    last.status = .final
    try read(codes: fields, in: 3)
  }

  /// Names a part that cannot be read.
  ///
  /// - Parameter isText: whether the report may lack findings without that part.
  mutating func note(_ problem: String, line: Int, isText: Bool = true) {
    result.unread.append("line \(line): \(problem)")
    if isText { parts[part].lacksText = true }
  }

  private mutating func read(codes fields: HL7Fields, in field: Int) throws(HL7Error) {
    for components in try fields.repetitions(field, components: 3) {
      let texts = components.map { $0.printable(limit: DicomObject.maximumReportBytes) }
      let isCode = texts[0].isCode && texts[2].isCode
      if isCode, isFinal, !result.codes.contains(where: { $0.value == texts[0] }) {
        let system = ["I10": "ICD-10", "SCT": "SNOMED-CT"][texts[2]] ?? texts[2]
        result.codes.append(HL7Result.Code(value: texts[0], system: system, meaning: texts[1]))
      }
      let text = texts[1].isEmpty && !isCode ? texts[0] : texts[1]
      add(text, code: isCode ? texts[0] : nil, line: fields.line)
    }
  }

  private mutating func read(encapsulated fields: HL7Fields) throws(HL7Error) {
    for components in try fields.repetitions(5, components: 5) {
      let kinds = components.prefix(4).map { $0.uppercased() }
      let isPlain =
        ["TEXT", "TEXT/PLAIN"].contains(kinds[1]) && ["", "PLAIN", "TXT"].contains(kinds[2])
      let data = Array(components[4].utf8).filter { $0 > 0x20 }
      let bytes: [UInt8]? =
        kinds[3] == "BASE64"
        ? Data(base64Encoded: Data(data)).map { Array($0) }
        : kinds[3] == "HEX" ? [UInt8](hex: data[...]) : nil
      if isPlain, kinds[3] == "A" {
        add(components[4], line: fields.line)
      } else if isPlain, let bytes {
        add(try fields.syntax.decode(bytes[...], line: fields.line), line: fields.line)
      } else {
        note("OBX has encapsulated data (ED) that are no plain text", line: fields.line)
      }
    }
  }

  private var isFinal: Bool { [.final, .corrected].contains(last.status) }

  private mutating func add(_ text: String, code: String? = nil, line: Int) {
    if text.isEmpty { return }
    if isFinal {
      parts[part].lines.append((text, code))
    } else {
      parts[part].preliminary.append((text, line))
    }
  }

  // MARK: The result

  /// Returns the result of the order.
  ///
  /// - Parameter sentAt: the time of its message.
  mutating func finish(sentAt: String) throws(HL7Error) -> HL7Result {
    // DG1 may repeat a void code.
    let hadCodes = !result.codes.isEmpty
    result.codes.removeAll { [voidCodes] in voidCodes.contains($0.value) }
    if hadCodes, result.codes.isEmpty { parts[0].lines = [] }
    let isUnfinished = status == .preliminary || status == .pending
    let hasReport = report.isMentioned || !report.lines.isEmpty || !addendum.isMentioned
    // A correction replaces the whole result, so one without a code leaves none.
    let corrects = status == .corrected || correctsCodes || !voidCodes.isEmpty
    if status == .void {
      // A cancelled order without observations may be an addition that never had a result.
      let hasContent = report.hasVoidObservation || hadCodes || !report.lines.isEmpty
      result.withdraws = hasReport ? hasContent || !isCancelled : hadCodes || !voidCodes.isEmpty
    } else if isUnfinished || result.codes.isEmpty {
      let hasText = !isUnfinished && (!report.lines.isEmpty || report.lacksText)
      result.withdraws =
        hasReport ? (hasText ? corrects : report.hasVoidObservation) : !voidCodes.isEmpty
    }
    if isUnfinished { result.codes = [] }
    if result.withdraws, result.codes.isEmpty {
      result.codes = voidCodes.map { HL7Result.Code(value: $0) }
    }
    if hasReport { try add(report, isAddendum: false, corrects: corrects) }
    if addendum.isMentioned { try add(addendum, isAddendum: true, corrects: status == .corrected) }
    if result.codes.isEmpty, result.reports.isEmpty, !result.withdraws {
      result.skipped =
        isUnfinished ? "the result is not final" : "the result has no code and no text"
    }
    // A correction has the same time of observation as the result that it corrects.
    let isRevised = result.reports.contains { [.corrected, .withdrawn].contains($0.status) }
    if !isDated, corrects || isRevised || result.withdraws {
      result.date = max(result.date, sentAt)
    }
    guard !result.skipped.isEmpty || (1...64).contains(result.accession.utf8.count) else {
      throw HL7Error(line: result.line, rule: "the accession number needs 1 to 64 bytes")
    }
    return result
  }

  private mutating func add(_ part: Part, isAddendum: Bool, corrects: Bool) throws(HL7Error) {
    var lines = part.lines.filter { !voidCodes.contains($0.code ?? "") }.map(\.text)
    var kind: HL7Result.Report.Status = corrects || part.isCorrected ? .corrected : .final
    if status == .preliminary || lines.isEmpty && !part.preliminary.isEmpty {
      kind = .preliminary
      lines += part.preliminary.map(\.text)
    } else if status != .void, status != .pending {
      result.unread += part.preliminary.map { "line \($0.line): OBX is not final, and is left out" }
    }
    var text = lines.joined(separator: "\n").printable(limit: DicomObject.maximumReportBytes + 8)
    if status == .void || status == .pending { text = "" }
    if part.lacksText, status != .void, status != .pending {
      text += text.isEmpty ? "[…]" : "\n[…]"
    }
    guard text.utf8.count <= DicomObject.maximumReportBytes else {
      throw HL7Error(
        line: result.line, rule: "a report may have \(DicomObject.maximumReportBytes) bytes")
    }
    let isVoid =
      isAddendum ? status == .void || part.hasVoidObservation : result.withdraws
    guard !text.isEmpty || isVoid else { return }
    result.reports.append(
      HL7Result.Report(text: text, status: text.isEmpty ? .withdrawn : kind, isAddendum: isAddendum)
    )
  }
}
