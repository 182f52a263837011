import Base
import Words

/// The observations of one report, and the record that they give
/// (docs/reference/hl7.md#observations).
struct HL7Body {
  /// One value of an observation, or a note.
  struct Entry {
    let topic: HL7Topic
    var text: String
    let isFinal: Bool
    let line: Int
    /// The sub-id (OBX-4), which groups observations.
    var group = ""
    /// Whether it is a number or a code, and so no line of a longer text.
    var isValue = false
    var diagnosis: HL7Result.Code?
    /// What later observations say about whether this finding is there.
    var presence: [String] = []
    /// What else they say about it.
    var modifiers: [String] = []
  }

  private var entries: [Entry] = []
  private var documents: [(bytes: [UInt8], isFinal: Bool)] = []
  /// The last encapsulated value, which the next observation may continue.
  private var open: (data: HL7Encapsulated, entry: Entry)?
  /// The parts that cannot be read.
  private(set) var problems: [(text: String, line: Int)] = []
  private var isPartial = false
  /// Whether anything final is there besides history and technique, even if it cannot be read.
  private(set) var hasFinalFindings = false
  private(set) var hasDraft = false

  private static let textTypes: Set = ["", "TX", "FT", "ST", "ID", "IS"]
  private static let codedTypes: Set = ["CE", "CWE", "CNE", "CF"]
  private static let measuredTypes: Set = ["NM", "SN", "DT", "TM", "TS", "DTM"]
  /// The most repetitions of a code, a number or encapsulated data in one field.
  private static let maximumValues = 1000
  private static let maximumDocuments = 16
  /// How many entries can lie between a finding and its modifier.
  private static let modifierReach = 32

  var codes: [HL7Result.Code] { entries.filter(\.isFinal).compactMap(\.diagnosis) }
  var hasFinalText: Bool { hasFinalFindings || entries.contains(where: \.isFinal) }

  /// Returns the codes of the diagnoses in an observation.
  static func diagnoses(in fields: HL7Fields, as topic: HL7Topic) throws(HL7Error) -> [String] {
    guard codedTypes.contains(fields.value(2).uppercased()) else { return [] }
    return try values(5, of: fields, components: 3).filter {
      $0[0].isCode && (topic.kind == .diagnosis || topic.takesAsDiagnosis($0))
    }.map { $0[0] }
  }

  // MARK: Reading

  mutating func read(observation fields: HL7Fields, as topic: HL7Topic, isFinal: Bool)
    throws(HL7Error)
  {
    let type = fields.value(2).uppercased()
    var entry = Entry(
      topic: topic, text: "", isFinal: isFinal, line: fields.line, group: fields.value(4))
    if type == "ED", !fields[5].isEmpty { return try read(encapsulated: fields, as: entry) }
    try finish()
    // The flag N means normal, and not no.
    let flag = fields.value(8).utf8.count > 1 ? HL7Answer.meaning(of: fields.value(8)) : nil
    if fields[5].isEmpty {
      entry.text = topic.kind == .field ? flag ?? "" : ""
    } else if Self.codedTypes.contains(type) {
      if let flag, topic.kind != .field, HL7Answer(flag) == .denies { entry.presence = [flag] }
      return try read(codes: fields, in: 5, as: entry)
    } else if Self.textTypes.contains(type) {
      entry.text = try fields.text(5)
      let isShort = ["", "ST", "ID", "IS"].contains(type)
      if [.field, .modifier].contains(topic.kind), entry.text.utf8.count <= 16 {
        entry.text = HL7Answer.meaning(of: entry.text.withoutOuterBlanks) ?? entry.text
      }
      if isShort, entry.text.last?.isNumber == true { entry.text += Self.unit(of: fields) }
      if !isShort, !fields[6].isEmpty {
        note("the text of OBX goes on after a '|' that is not escaped", line: fields.line)
      }
    } else if Self.measuredTypes.contains(type) {
      let numbers = try Self.values(5, of: fields, components: 4)
        .map { $0.filter { $0 != "=" }.joined() }.filter { !$0.isEmpty }
      if !numbers.isEmpty { entry.text = numbers.joined(separator: ", ") + Self.unit(of: fields) }
      entry.isValue = true
    } else {
      let shown = type.isCode ? "the type \(type)" : "an unknown type"
      note("OBX has \(shown), which cannot be read", line: fields.line, isText: type != "RP")
    }
    add(entry)
  }

  mutating func read(note fields: HL7Fields, about topic: HL7Topic, isFinal: Bool) throws(HL7Error)
  {
    try finish()
    let text = try fields.text(3)
    add(Entry(topic: HL7Topic(role: topic.role), text: text, isFinal: isFinal, line: fields.line))
  }

  mutating func read(diagnosis fields: HL7Fields, as topic: HL7Topic) throws(HL7Error) {
    try finish()
    try read(
      codes: fields, in: 3, as: Entry(topic: topic, text: "", isFinal: true, line: fields.line))
  }

  /// Names a part that cannot be read.
  ///
  /// - Parameter isText: whether the report may lack findings without that part.
  mutating func note(_ problem: String, line: Int, isText: Bool = true) {
    problems.append((problem, line))
    guard isText else { return }
    isPartial = true
    if !hasDraft { hasFinalFindings = true }
  }

  mutating func removeFinalEntries() {
    entries.removeAll(where: \.isFinal)
    hasFinalFindings = documents.contains { $0.isFinal }
  }

  private static func values(_ field: Int, of fields: HL7Fields, components: Int) throws(HL7Error)
    -> [[String]]
  {
    let separator = fields.syntax.delimiters[2]
    guard fields[field].count(where: { $0 == separator }) < maximumValues else {
      throw HL7Error(line: fields.line, rule: "a field may have \(maximumValues) values")
    }
    return try fields.repetitions(field, components: components)
  }

  /// Returns the unit with a space before it. UCUM writes "1" for a count.
  private static func unit(of fields: HL7Fields) -> String {
    let names = [fields.value(6), fields.value(6, component: 1)]
    return names.first { !$0.utf8.allSatisfy(\.isDigit) }.map { " " + $0 } ?? ""
  }

  private mutating func read(codes fields: HL7Fields, in field: Int, as blank: Entry)
    throws(HL7Error)
  {
    for components in try Self.values(field, of: fields, components: 9) {
      let texts = components.map { $0.printable(limit: DicomObject.maximumReportBytes) }
      let isCode = texts[0].isCode && texts[2].isCode
      let meaning = [texts[1], texts[4], texts[8]].first { !$0.isEmpty }
      var entry = blank
      entry.isValue = true
      entry.text = meaning ?? HL7Answer.meaning(of: texts[0]) ?? texts[0]
      // The search may not know a meaning such as "Absence findings (qualifier value)".
      let isLocal = texts[2] == "L" || texts[2].hasPrefix("99")
      if !isLocal, HL7Answer(entry.text) == nil, CodedAnswer(code: texts[0]) != nil {
        entry.text = HL7Answer.meaning(of: texts[0]) ?? entry.text
      }
      let isAnswer = HL7Answer(entry.text) != nil && entry.text.utf8.count < 24
      if isCode, !isAnswer, entry.presence.isEmpty, blank.topic.takesAsDiagnosis(texts) {
        let system = ["I10": "ICD-10", "SCT": "SNOMED-CT"][texts[2]] ?? texts[2]
        entry.diagnosis = HL7Result.Code(value: texts[0], system: system, meaning: texts[1])
        entry.text = meaning ?? ""
      } else if isCode, meaning == nil, !isAnswer {
        // The name alone would affirm what the code may deny.
        let isText = blank.topic.role?.statesFindings != false
        note("a code has no meaning in words", line: fields.line, isText: isText)
        continue
      }
      add(entry)
    }
  }

  private mutating func read(encapsulated fields: HL7Fields, as entry: Entry) throws(HL7Error) {
    for components in try Self.values(5, of: fields, components: 6) {
      if !components[5].isEmpty {
        note("the data of OBX go on after a '^' that is not escaped", line: fields.line)
      }
      let data = HL7Encapsulated(components, fields.syntax)
      let isAlike = open?.entry.topic.identifier == entry.topic.identifier
      if isAlike, open?.entry.isFinal == entry.isFinal, open?.data.isContinued(by: data) == true {
        open?.data.append(data)
      } else {
        try finish()
        open = (data, entry)
      }
    }
  }

  /// Reads the encapsulated value that was left open.
  mutating func finish() throws(HL7Error) {
    guard let ended = open.take() else { return }
    var entry = ended.entry
    switch try ended.data.content(line: entry.line) {
    case .text(let text):
      entry.text = text
      add(entry)
    case .document(let bytes) where documents.count < Self.maximumDocuments:
      documents.append((bytes, entry.isFinal))
      if entry.isFinal { hasFinalFindings = true } else { hasDraft = true }
    default:
      note("OBX has encapsulated data (ED) that cannot be read", line: entry.line)
    }
  }

  private mutating func add(_ entry: Entry) {
    guard entry.diagnosis != nil || entry.text.utf8.contains(where: { $0 > 0x20 }) else { return }
    if entry.isFinal, entry.topic.role?.statesFindings != false { hasFinalFindings = true }
    if !entry.isFinal { hasDraft = true }
    guard let index = finding(qualifiedBy: entry) else { return entries.append(entry) }
    let text = entry.text.printable(limit: DicomObject.maximumReportBytes)
    entries[index].isValue = true
    if let answer = HL7Answer(text) {
      entries[index].presence.append(text)
      if answer != .affirms { entries[index].diagnosis = nil }
    } else {
      entries[index].modifiers.append("\(entry.topic.name) \(text)")
    }
  }

  /// Returns the index of the entry that this one modifies, or nil if it stands alone.
  private func finding(qualifiedBy new: Entry) -> Int? {
    let mayAnswer = new.isValue && ![.field, .procedure].contains(new.topic.kind)
    guard new.topic.kind == .modifier || mayAnswer else { return nil }
    let isAnswer = HL7Answer(new.text) != nil
    guard new.topic.kind == .modifier || isAnswer && new.diagnosis == nil else { return nil }
    let near = entries.indices.suffix(new.group.isEmpty ? 1 : Self.modifierReach)
    let found = near.last { index in
      let group = entries[index].group
      return new.group == group || !group.isEmpty && new.group.hasPrefix(group + ".")
    }
    guard let found, case let entry = entries[found], entry.isFinal == new.isFinal,
      entry.topic.kind != .modifier, !isAnswer || HL7Answer(entry.text) == nil
    else { return nil }
    if new.topic.kind != .modifier, new.topic.identifier != entry.topic.identifier { return nil }
    let isTerm = entry.text.utf8.count <= 80 && !entry.text.contains { ".\n<{".contains($0) }
    return entry.isValue || isTerm ? found : nil
  }

  // MARK: The record

  /// Returns the report without its status.
  ///
  /// - Parameters:
  ///   - withDrafts: whether observations that are not final count.
  ///   - voidCodes: the codes whose meanings are left out.
  mutating func record(withDrafts: Bool, without voidCodes: Set<String>, line: Int)
    throws(HL7Error) -> ReportRecord
  {
    for entry in entries where !withDrafts && !entry.isFinal {
      note("OBX is not final, and is left out", line: entry.line, isText: false)
    }
    let kept = entries.filter {
      (withDrafts || $0.isFinal) && !voidCodes.contains($0.diagnosis?.value ?? "")
    }
    var passages = HL7Layout.passages(of: kept)
    for index in passages.indices {
      let read = MarkedUpText(passages[index].text)
      if !read.isWhole { note("the markup of OBX is damaged", line: passages[index].line) }
      passages[index].text = read.text.printable(limit: DicomObject.maximumReportBytes + 8)
    }
    var record = HL7Layout.record(of: passages.filter { !$0.text.isEmpty })
    record.isPartial = isPartial
    record.documents = documents.filter { withDrafts || $0.isFinal }.map(\.bytes)
    if record.documents.count < documents.count {
      note("a document is not final, and is left out", line: line, isText: false)
    }
    guard record.text.utf8.count <= DicomObject.maximumReportBytes else {
      throw HL7Error(line: line, rule: "a report may have \(DicomObject.maximumReportBytes) bytes")
    }
    return record
  }
}
