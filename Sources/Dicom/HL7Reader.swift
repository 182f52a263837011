import Base

/// Reads one outcome from each order (OBR) in the result messages (ORU) of an HL7 v2 file.
struct HL7Reader {
  private typealias Bytes = ArraySlice<UInt8>

  /// Field, component, repetition, escape and subcomponent.
  private var delimiters = Array("|^~\\&".utf8)
  private var isResult = false
  private var patientIDs: [String] = []
  private var fields: [Bytes] = []
  private var order: (line: Int, outcome: ImportedOutcome)?
  private var outcomes: [ImportedOutcome] = []

  static func read(_ file: ArraySlice<UInt8>) throws(OutcomeError) -> [ImportedOutcome] {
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
    return reader.outcomes
  }

  private mutating func read(segment: Bytes, line: Int) throws(OutcomeError) {
    let name = String(decoding: segment.prefix(3), as: UTF8.self)
    if ["MSH", "PID", "OBR"].contains(name) { try finishOrder() }
    if name == "MSH" {
      delimiters = Array(segment.dropFirst(3).prefix(5))
      guard Set(delimiters).count == 5 else { throw .invalid(line: line, "MSH needs 5 delimiters") }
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
      var outcome = ImportedOutcome(patientIDs: patientIDs)
      outcome.accession = [18, 3, 2].map { value($0) }.first { !$0.isEmpty } ?? ""
      outcome.date = (CalendarDay(value(22)) ?? CalendarDay(value(7)))?.text ?? ""
      if ["SP", "CP", "PAT"].contains(value(24)) { outcome.source = "pathology" }
      order = (line, outcome)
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
    let isCode = ImportedOutcome.isCode(code) && ImportedOutcome.isCode(system) && !system.isEmpty
    if isCode, order?.outcome.code == "" {
      order?.outcome.code = code
      order?.outcome.system = ["I10": "ICD-10", "SCT": "SNOMED-CT"][system] ?? system
    }
    let meaning = value(field, component: 1)
    add(meaning.isEmpty && !isCode ? code : meaning)
  }

  private mutating func add(_ text: String) {
    guard order?.outcome.text.utf8.count ?? 0 < DicomObject.maximumTextBytes else { return }
    order?.outcome.text += text + "\n"
  }

  private mutating func finishOrder() throws(OutcomeError) {
    guard let (line, outcome) = order else { return }
    order = nil
    guard !(outcome.code + outcome.text).printable(limit: 4).isEmpty else { return }
    guard outcomes.count < ImportedOutcome.maximumCount else { throw .tooLarge }
    outcomes.append(try outcome.checked(line: line))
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
