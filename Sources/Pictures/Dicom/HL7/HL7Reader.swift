import Base

/// Reads the segments of one HL7 v2 message.
struct HL7Reader {
  private let header: HL7Header
  private let line: Int
  private let segments: [HL7Segment]
  /// The encoding from which the whole file was converted to UTF-8, or nil if MSH-18 decides.
  private let converted: String?
  private var syntax: HL7Syntax
  /// Whether the content depends on MSH-7, or may do so.
  private var usesSentAt = true
  /// The size of the segments with the present order's text.
  private var textBytes = 0

  /// The most orders, and the most PID and MRG segments.
  private static let maximumGroups = 1000
  private static let maximumSegments = 1 << 18
  /// No report within its limit needs more, even with escapes and with a segment for each line.
  private static let maximumTextBytes = 16 * DicomObject.maximumReportBytes
  private static let ofResults: Set = [
    "EVN", "PID", "ORC", "OBR", "IPC", "ZDS", "TXA", "OBX", "NTE", "DG1", "ADD", "DSC",
  ]

  init(_ header: HL7Header, _ segments: [HL7Segment], converted: String?) {
    self.header = header
    self.segments = segments
    self.converted = converted
    line = segments[0].line
    syntax = header.syntax
  }

  mutating func read() -> HL7Message.Content {
    if let defect = header.defect { return .malformed(defect) }
    if header.kind == .unused { return .unused("SFMedIR does not use messages of \(header.name)") }
    do throws(HL7Error) {
      try chooseCharacterSet()
      try checkLimits()
      return header.kind == .result ? .results(try readResults()) : .changes(try readChanges())
    } catch {
      return .malformed(error)
    }
  }

  /// The people in PID and MRG. Bytes in a wrong character set spoil only the values they are in.
  var patients: [HL7Patient] {
    guard header.kind != .unused || header.defect != nil else { return [] }
    let named = segments.filter { ["PID", "MRG"].contains($0.name) }
    return named.prefix(Self.maximumGroups).map { segment in
      let fields = (try? decode(segment)) ?? HL7Fields(segment.bytes, line: segment.line, syntax)
      return segment.name == "PID" ? HL7Patient(fields) : HL7Patient(former: fields)
    }
  }

  /// The digest of the message. It is valid after ``read()``.
  var digest: [UInt8] {
    let fields = header.fields
    var hasher = SHA256Hasher()
    for field in [2, 9, 11, 18] + (usesSentAt ? [7] : []) {
      hasher.update(Array(fields[field]) + [13])
    }
    for segment in segments.dropFirst() {
      let last = segment.bytes.lastIndex { $0 > 0x20 && $0 != syntax.delimiters[0] }
      segment.bytes.prefix((last ?? -1) + 1).withUnsafeBytes { hasher.update($0) }
      hasher.update([13])
    }
    return hasher.finalize()
  }

  // MARK: Bytes

  private mutating func chooseCharacterSet() throws(HL7Error) {
    let fields = header.fields
    // Further repetitions name the sets to which escape sequences switch.
    let sets = fields.entries(18).map {
      HL7Syntax.characterSet(named: fields.value(in: $0, component: 0))
    }
    guard converted != nil || !sets.contains(nil) else {
      let rule = "the character set in MSH-18 is unknown; send UNICODE UTF-8, or one such as 8859/1"
      throw HL7Error(line: line, rule: rule, code: .dataType)
    }
    // In a converted file, only the bytes of escapes are still in this set.
    syntax.characterSet = sets.compactMap { $0 }.first { $0 != "UTF-8" } ?? converted ?? "UTF-8"
    guard converted == nil, syntax.isContradicted(by: segments.map(\.bytes)) else { return }
    let rule = "the text is UTF-8, but MSH-18 names another character set; send UNICODE UTF-8 there"
    throw HL7Error(line: line, rule: rule, code: .dataType)
  }

  private func checkLimits() throws(HL7Error) {
    let bytes = segments.reduce(0) { $0 + $1.bytes.count }
    guard bytes <= HL7Message.maximumBytes, segments.count <= Self.maximumSegments else {
      let rule = "\(HL7Message.maximumBytes) bytes and \(Self.maximumSegments) segments"
      throw HL7Error(line: line, rule: "a message may have \(rule)")
    }
    let names = segments.map(\.name)
    let people = names.count { $0 == "PID" || $0 == "MRG" }
    let orders = names.count { $0 == "OBR" }
    guard max(people, orders) <= Self.maximumGroups else {
      let rule = "a message may have \(Self.maximumGroups) orders, and as many PID and MRG"
      throw HL7Error(line: line, rule: rule)
    }
  }

  private func decode(_ segment: HL7Segment) throws(HL7Error) -> HL7Fields {
    if converted != nil { return HL7Fields(segment.bytes, line: segment.line, syntax) }
    let text = try syntax.decode(segment.bytes[...], line: segment.line)
    return HL7Fields(Array(text.utf8), line: segment.line, syntax)
  }

  /// Throws as soon as an order has far too much text, because decoding it would take long.
  private mutating func count(_ segment: HL7Segment) throws(HL7Error) {
    // A document has pictures and fonts besides its text.
    let start = HL7Fields(Array(segment.bytes.prefix(16)), line: segment.line, syntax)
    if segment.name == "OBX", start.value(2).uppercased() == "ED" { return }
    if ["PID", "OBR"].contains(segment.name) { textBytes = 0 }
    textBytes += segment.bytes.count
    guard textBytes > Self.maximumTextBytes else { return }
    throw HL7Error(
      line: segment.line, rule: "a report may have \(DicomObject.maximumReportBytes) bytes")
  }

  // MARK: Results

  private mutating func readResults() throws(HL7Error) -> [HL7Result] {
    var parts: [(name: String, fields: HL7Fields)] = []
    for segment in segments where Self.ofResults.contains(segment.name) {
      try count(segment)
      parts.append((segment.name, try decode(segment)))
    }
    let language = header.fields.value(19).lowercased().prefix { $0.isASCII && $0.isLetter }
    let context = HL7Order.Context(
      sentAt: header.sentAt, language: (2...3).contains(language.count) ? String(language) : "")
    let results: [HL7Result]
    if header.type == "MDM", let event = HL7Document.Event(header.trigger) {
      results = try HL7Document(event, parts, line: line).results(in: context)
    } else {
      results = try HL7Order.results(of: parts, in: context)
    }
    guard !results.isEmpty else {
      throw HL7Error(line: line, rule: "the message has no order (OBR)", code: .sequence)
    }
    usesSentAt = results.contains(where: \.hasTimeOfMessage)
    return results
  }

  // MARK: Changes of patients

  private mutating func readChanges() throws(HL7Error) -> [HL7PatientChange] {
    var times: [HL7Time] = []
    var groups: [(patient: HL7Fields, former: [HL7Fields])] = []
    for segment in segments where ["EVN", "PID", "MRG"].contains(segment.name) {
      let fields = try decode(segment)
      switch segment.name {
      case "EVN": times = [fields.time(6), fields.time(2)].compactMap { $0 }
      case "PID": groups.append((fields, []))
      case _ where groups.isEmpty:
        throw HL7Error(line: segment.line, rule: "MRG must follow its PID", code: .sequence)
      default: groups[groups.count - 1].former.append(fields)
      }
    }
    guard let kind = HL7PatientChange.Kind(header.trigger), !groups.isEmpty else {
      throw HL7Error(line: line, rule: "the message has no patient (PID)", code: .sequence)
    }
    // A day alone does not order the changes of that day.
    let stated = times.first(where: \.hasClock)
    let isSentThatDay = times.contains { header.sentAt?.text.hasPrefix($0.text) == true }
    let time = stated ?? (isSentThatDay || times.isEmpty ? header.sentAt : times.first)
    var changes: [HL7PatientChange] = []
    for group in groups {
      changes += try HL7PatientChange.all(kind, of: group.patient, former: group.former, at: time)
    }
    usesSentAt = stated == nil
    return changes
  }
}
