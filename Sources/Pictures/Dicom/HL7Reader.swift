import Base

/// The diagnosis and the report of one order (OBR) in an HL7 v2 result (docs/formats/labels.md).
public struct HL7Result: Sendable, Equatable {
  /// Of the OBR segment, from 1.
  public var line = 0
  public var accession = ""
  /// Both are empty, or one word each.
  public var code = ""
  public var system = ""
  /// The code in words.
  public var meaning = ""
  public var isPathology = false
  /// YYYYMMDD, or empty.
  public var date = ""
  public var text = ""
  /// The ids of the patient in the message. The study must have one of them.
  public var patientIDs: [String] = []

  /// Reads the result messages (ORU) of a file in UTF-8 or Latin-1.
  public static func read(_ file: ArraySlice<UInt8>) throws(HL7Error) -> [HL7Result] {
    try HL7Reader.read(file)
  }
}

/// A defect of an HL7 file. It contains no values of the file.
public struct HL7Error: Error, Equatable, Sendable {
  public let line: Int
  public let rule: String
}

private struct HL7Reader {
  private typealias Bytes = ArraySlice<UInt8>

  /// Field, component, repetition, escape and subcomponent.
  private var delimiters = Array("|^~\\&".utf8)
  private var isResult = false
  private var patientIDs: [String] = []
  private var fields: [Bytes] = []
  private var order: HL7Result?
  private var results: [HL7Result] = []
  private static let maximumResults = 1 << 20

  static func read(_ file: ArraySlice<UInt8>) throws(HL7Error) -> [HL7Result] {
    var (reader, rest, line) = (HL7Reader(), file, 0)
    while !rest.isEmpty {
      let segment = rest.prefix { $0 != 10 && $0 != 13 }
      rest = rest.dropFirst(segment.count)
      rest = rest.dropFirst(rest.starts(with: [13, 10]) ? 2 : 1)
      line += 1
      // A captured connection has control bytes between its messages.
      try reader.read(segment: segment.drop { $0 <= 0x20 }, line: line)
    }
    try reader.finishOrder()
    return reader.results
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
    fields = segment.split(
      separator: delimiters[0], maxSplits: 32, omittingEmptySubsequences: false)
    switch name {
    // The first delimiter counts as MSH-1, so this is MSH-9.
    case "MSH": (isResult, patientIDs) = (value(8) == "ORU", [])
    case "PID":
      let ids: Bytes = fields.count > 3 ? fields[3] : []
      patientIDs = ids.split(separator: delimiters[2], maxSplits: 15).map { id in
        unescaped(id.prefix { $0 != delimiters[1] }).printable(limit: 256)
      }.filter { !$0.isEmpty }
    case "OBR" where isResult && isFinal(25):
      order = HL7Result(
        line: line, accession: [18, 3, 2].map { value($0) }.first { !$0.isEmpty } ?? "",
        isPathology: ["SP", "CP", "PAT"].contains(value(24)),
        date: (CalendarDay(value(22)) ?? CalendarDay(value(7)))?.text ?? "", patientIDs: patientIDs)
    case "OBX" where isFinal(11):
      if ["CE", "CWE", "CNE"].contains(value(2)) { addCode(5) }
      if ["TX", "FT", "ST"].contains(value(2)), fields.count > 5 { add(unescaped(fields[5])) }
    case "DG1": addCode(3)
    default: break
    }
  }

  /// Excludes preliminary, cancelled and wrong results.
  private func isFinal(_ field: Int) -> Bool { ["", "F", "C"].contains(value(field)) }

  private mutating func addCode(_ field: Int) {
    let (code, system) = (value(field), value(field, component: 2))
    let (isCode, meaning) = (code.isCode && system.isCode, value(field, component: 1))
    if isCode, order?.code == "" {
      order?.code = code
      order?.meaning = meaning
      order?.system = ["I10": "ICD-10", "SCT": "SNOMED-CT"][system] ?? system
    }
    add(meaning.isEmpty && !isCode ? code : meaning)
  }

  private mutating func add(_ text: String) {
    guard order?.text.utf8.count ?? 0 < DicomObject.maximumTextBytes else { return }
    order?.text += text + "\n"
  }

  private mutating func finishOrder() throws(HL7Error) {
    guard var result = order else { return }
    order = nil
    result.accession = result.accession.printable(limit: 256)
    result.text = result.text.printable(limit: DicomObject.maximumTextBytes)
    if result.code.isEmpty, result.text.isEmpty { return }
    guard (1...64).contains(result.accession.utf8.count) else {
      throw HL7Error(line: result.line, rule: "the accession number needs 1 to 64 bytes")
    }
    guard results.count < Self.maximumResults else {
      throw HL7Error(line: result.line, rule: "a file may have \(Self.maximumResults) results")
    }
    results.append(result)
  }

  private func value(_ field: Int, component: Int = 0) -> String {
    guard field < fields.count else { return "" }
    let components = fields[field].prefix { $0 != delimiters[2] }
      .split(separator: delimiters[1], maxSplits: 3, omittingEmptySubsequences: false)
    return component < components.count ? unescaped(components[component]) : ""
  }

  private func unescaped(_ bytes: Bytes) -> String {
    if bytes.elementsEqual("\"\"".utf8) { return "" }
    var (rest, result) = (bytes, [UInt8]())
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
  /// Whether this is one word of at most 32 ASCII characters, such as C71.1.
  public var isCode: Bool {
    (1...32).contains(utf8.count)
      && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-_/:+*!".contains($0)) }
  }
}
