import Base

/// The report and diagnosis in one order (OBR) of an HL7 v2 result message, or the reason why the
/// order or a whole message is skipped (docs/formats/labels.md).
public struct HL7Result: Sendable, Equatable {
  /// The number, from 1, of the line in the HL7 file at which the result's order (its OBR segment)
  /// begins. If a whole message is skipped, it is the line of that message's header (MSH).
  public var line = 0
  public var accession = ""
  /// The code of the diagnosis in an HL7 result, such as C71.1. This code and its coding `system`
  /// are both empty, or one word each.
  public var code = ""
  /// The coding system of the diagnosis, such as "ICD-10", or empty.
  public var system = ""
  /// The text that an HL7 result gives as the meaning of its diagnosis code, or empty.
  public var meaning = ""
  public var isPathology = false
  /// The date of the result as YYYYMMDD, with hhmmss if the time is known, or empty.
  public var date = ""
  public var text = ""
  public var patient = HL7Patient()
  /// Whether the result makes an earlier diagnosis void: the one with `code`, or any if `code` is
  /// empty.
  public var withdraws = false
  /// The reason why this HL7 result is skipped when results are imported as labels, or an empty
  /// text if it is imported.
  public var skipped = ""

  /// Parses all messages of an HL7 v2 file, and returns their results.
  public static func read(_ file: ArraySlice<UInt8>) throws(HL7Error) -> [HL7Result] {
    try HL7Reader.read(file)
  }
}

/// What an HL7 message says about its patient (PID). Unknown values are empty.
public struct HL7Patient: Sendable, Equatable {
  /// The patient's ids. If there are any, a result labels a stored study only if that study's
  /// patient has one of them.
  public var ids: [String] = []
  /// The name of the authority that has assigned each id.
  public var issuers: [String] = []
  /// The family name and the given name, with "^" between them.
  public var name = ""
  /// The birth date as YYYYMMDD.
  public var birthDate = ""
  public var sex = ""
}

/// A defect of an HL7 file. It contains no values of the file.
public struct HL7Error: Error, Equatable, Sendable {
  public let line: Int
  public let rule: String
}

private struct HL7Reader {
  private typealias Bytes = ArraySlice<UInt8>

  /// The status of an order (OBR-25) or an observation (OBX-11).
  private enum Status {
    case final, corrected, void, unfinished

    init(_ letter: String) {
      switch letter {
      case "", "F", "U", "A": self = .final
      case "C", "M": self = .corrected
      case "W", "D", "X": self = .void
      default: self = .unfinished
      }
    }
  }

  /// An order while its segments are read.
  private struct Order {
    var result: HL7Result
    let status: Status
    /// The code of a void observation; empty if it has none.
    var voidCode: String?
    /// Whether an observation was corrected, or was sent for the wrong patient.
    var isCorrected = false
    /// Whether the order states the time of its report.
    let isDated: Bool
    let isCancelled: Bool
  }

  /// The delimiters of field, component, repetition, escape and subcomponent.
  private var delimiters = Array("|^~\\&".utf8)
  private var encoding = TextEncoding.utf8
  /// The message, as long as it has no order.
  private var emptyMessage: HL7Result?
  private var isResult = false
  private var sentAt = ""
  private var patient = HL7Patient()
  private var fields: [Bytes] = []
  private var order: Order?
  private var results: [HL7Result] = []
  private static let maximumResults = 1 << 20

  static func read(_ file: ArraySlice<UInt8>) throws(HL7Error) -> [HL7Result] {
    var reader = HL7Reader()
    var rest = file
    var line = 0
    while !rest.isEmpty {
      let segment = rest.prefix { $0 != 10 && $0 != 13 }
      rest = rest.dropFirst(segment.count)
      rest = rest.dropFirst(rest.starts(with: [13, 10]) ? 2 : 1)
      line += 1
      // A captured connection has control bytes between its messages.
      try reader.read(segment: segment.drop { $0 <= 0x20 }, line: line)
    }
    try reader.finishOrder()
    return reader.results + [reader.emptyMessage].compactMap { $0 }
  }

  private mutating func read(segment: Bytes, line: Int) throws(HL7Error) {
    let name = String(decoding: segment.prefix(3), as: UTF8.self)
    if ["MSH", "PID", "OBR"].contains(name) { try finishOrder() }
    if name == "MSH" {
      delimiters = Array(segment.dropFirst(3).prefix(5))
      guard Set(delimiters).count == 5 else {
        throw HL7Error(line: line, rule: "MSH needs 5 delimiters")
      }
    }
    // In some character sets, the second byte of a letter looks like a delimiter.
    fields = ArraySlice(encoding.decode(segment).utf8).split(
      separator: delimiters[0], maxSplits: 32, omittingEmptySubsequences: false)
    switch name {
    // The first delimiter counts as MSH-1, so these are MSH-7, MSH-9 and MSH-18.
    case "MSH":
      if let emptyMessage { try add(emptyMessage) }
      sentAt = time(6)
      isResult = value(8) == "ORU"
      patient = HL7Patient()
      encoding = TextEncoding(hl7: value(17))
      emptyMessage = HL7Result(
        line: line, skipped: isResult ? "the message has no order" : "the message is no result")
    case "PID": readPatient()
    case "OBR" where isResult:
      let result = HL7Result(
        line: line, accession: [18, 3, 2].map { value($0) }.first { !$0.isEmpty } ?? "",
        isPathology: ["SP", "CP", "PAT"].contains(value(24)),
        date: time(22).isEmpty ? time(7) : time(22), patient: patient)
      order = Order(
        result: result, status: Status(value(25)), isDated: !time(22).isEmpty,
        isCancelled: value(25) == "X")
      emptyMessage = nil
    case "OBX": readObservation()
    case "DG1": addCode(3)
    default: break
    }
  }

  private mutating func readPatient() {
    patient = HL7Patient()
    let ids: Bytes = fields.count > 3 ? fields[3] : []
    for entry in ids.split(separator: delimiters[2], maxSplits: 15) {
      let parts = entry.split(
        separator: delimiters[1], maxSplits: 4, omittingEmptySubsequences: false)
      let id = unescaped(parts[0]).printable(limit: 256)
      if id.isEmpty { continue }
      let authority: Bytes = parts.count > 3 ? parts[3].prefix { $0 != delimiters[4] } : []
      patient.ids.append(id)
      patient.issuers.append(unescaped(authority).printable(limit: 256))
    }
    let names = [value(5), value(5, component: 1)].filter { !$0.isEmpty }
    patient.name = names.joined(separator: "^").printable(limit: 256)
    patient.birthDate = CalendarDay(value(7))?.text ?? ""
    patient.sex = value(8).printable(limit: 16)
  }

  private mutating func readObservation() {
    let isCoded = ["CE", "CWE", "CNE"].contains(value(2))
    switch Status(value(11)) {
    case .unfinished: break
    case .void:
      if value(11) == "W" { order?.isCorrected = true }
      let code = isCoded && value(5).isCode ? value(5) : ""
      if order?.voidCode?.isEmpty != false, isCoded || order?.result.text == "" {
        order?.voidCode = code
      }
    case let status:
      if isCoded, status == .corrected { order?.isCorrected = true }
      if isCoded { addCode(5) }
      if ["TX", "FT", "ST"].contains(value(2)), fields.count > 5 { add(unescaped(fields[5])) }
    }
  }

  private mutating func addCode(_ field: Int) {
    let code = value(field)
    let system = value(field, component: 2)
    let isCode = code.isCode && system.isCode
    let meaning = value(field, component: 1)
    if isCode, order?.result.code == "" {
      order?.result.code = code
      order?.result.meaning = meaning
      order?.result.system = ["I10": "ICD-10", "SCT": "SNOMED-CT"][system] ?? system
    }
    add(meaning.isEmpty && !isCode ? code : meaning)
  }

  private mutating func add(_ text: String) {
    guard order?.result.text.utf8.count ?? 0 < DicomObject.maximumTextBytes else { return }
    order?.result.text += text + "\n"
  }

  private mutating func finishOrder() throws(HL7Error) {
    guard let order = order.take() else { return }
    var result = order.result
    result.accession = result.accession.printable(limit: 256)
    result.text = result.text.printable(limit: DicomObject.maximumTextBytes)
    let voidCode = order.voidCode ?? ""
    // DG1 may repeat a void code.
    if result.code == voidCode, !voidCode.isEmpty {
      result.code = ""
      result.text = ""
    }
    // A correction replaces the whole result, so one without a code leaves none.
    let corrects = order.status == .corrected || order.isCorrected || !voidCode.isEmpty
    if order.status == .void {
      // A cancelled order without observations may be an addition that never had a result.
      let hasContent = order.voidCode != nil || !result.code.isEmpty || !result.text.isEmpty
      result.withdraws = hasContent || !order.isCancelled
      result.text = ""
    } else if result.code.isEmpty {
      result.withdraws = result.text.isEmpty ? order.voidCode != nil : corrects
    }
    if result.withdraws, result.code.isEmpty { result.code = voidCode }
    if order.status == .unfinished, order.voidCode == nil || !result.withdraws {
      result.skipped = "the result is not final"
    } else if result.code.isEmpty, result.text.isEmpty, !result.withdraws {
      result.skipped = "the result has no final code and no final text"
    }
    if order.status == .unfinished { result.text = "" }
    // A correction has the same time of observation as the result that it corrects.
    if !order.isDated, corrects || result.withdraws { result.date = max(result.date, sentAt) }
    guard !result.skipped.isEmpty || (1...64).contains(result.accession.utf8.count) else {
      throw HL7Error(line: result.line, rule: "the accession number needs 1 to 64 bytes")
    }
    try add(result)
  }

  private mutating func add(_ result: HL7Result) throws(HL7Error) {
    guard results.count < Self.maximumResults else {
      throw HL7Error(line: result.line, rule: "a file may have \(Self.maximumResults) results")
    }
    results.append(result)
  }

  private func time(_ field: Int) -> String {
    guard let day = CalendarDay(value(field)) else { return "" }
    let clock = value(field).dropFirst(8).prefix(6).prefix { $0.isASCII && $0.isNumber }
    return day.text
      + (clock.isEmpty || !value(field).hasPrefix(day.text) ? "" : (clock + "00000").prefix(6))
  }

  private func value(_ field: Int, component: Int = 0) -> String {
    guard field < fields.count else { return "" }
    let components = fields[field].prefix { $0 != delimiters[2] }
      .split(separator: delimiters[1], maxSplits: 3, omittingEmptySubsequences: false)
    return component < components.count ? unescaped(components[component]) : ""
  }

  private func unescaped(_ bytes: Bytes) -> String {
    if bytes.elementsEqual("\"\"".utf8) { return "" }
    var rest = bytes
    var result = [UInt8]()
    while let byte = rest.popFirst() {
      guard byte == delimiters[3], let end = rest.prefix(64).firstIndex(of: byte) else {
        result.append(byte == delimiters[2] ? 10 : byte)
        continue
      }
      let name = rest[..<end]
      rest = rest[(end + 1)...]
      if name.count == 1, let index = Array("FSRET".utf8).firstIndex(of: name[name.startIndex]) {
        result.append(delimiters[index])
      } else if name.first == UInt8(ascii: "X") {
        result += [UInt8](hex: name.dropFirst()) ?? []
      } else if name.first == UInt8(ascii: ".") {
        result.append(10)
      } else if name.count > 1 {
        // The sender has not escaped its backslashes.
        result += [byte] + name + [byte]
      }
    }
    return TextEncoding.utf8.decode(result[...])
  }
}

extension String {
  /// Whether the text can be the code of a diagnosis, such as C71.1, or the name of a coding
  /// system: 1 to 32 ASCII letters, digits or characters of ".-_/:+*!".
  public var isCode: Bool {
    (1...32).contains(utf8.count)
      && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-_/:+*!".contains($0)) }
  }
}
