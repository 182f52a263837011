import Base

/// Reads the results in the messages of an HL7 v2 file.
struct HL7Reader {
  /// The encoding from which the whole file was converted to UTF-8, or nil if MSH-18 decides.
  private let converted: String?
  private var syntax = HL7Syntax()
  /// The message, as long as it has no order.
  private var emptyMessage: HL7Result?
  private var isResult = false
  private var sentAt = ""
  private var patient = HL7Patient()
  private var order: HL7Order?
  /// The parts before the next order that cannot be read.
  private var unread: [(problem: String, line: Int)] = []
  private var results: [HL7Result] = []
  /// The size of the segments with the present order's text.
  private var textBytes = 0
  private static let maximumResults = 1 << 20
  /// No report within its limit needs more, even with escapes and with a segment for each line.
  private static let maximumTextBytes = 16 * DicomObject.maximumReportBytes

  private init(converted: String?) { self.converted = converted }

  static func isHL7(_ file: [UInt8]) -> Bool {
    // Zero bytes are the other halves of UTF-16.
    let text = file.dropFirst(PlainText.byteOrderMark(of: file)?.count ?? 0)
    let start = text.drop { $0 <= 0x20 }.prefix(10).filter { $0 != 0 }
    return ["MSH", "FHS", "BHS"].contains { start.starts(with: $0.utf8) }
      && start.dropFirst(3).first.map { !$0.isCapital && !$0.isDigit && $0 != 0x20 } != false
  }

  static func read(_ bytes: [UInt8], encoding: String?) throws(HL7Error) -> [HL7Result] {
    var file = bytes[...]
    let isConverted = encoding != nil || PlainText.byteOrderMark(of: bytes) != nil
    do {
      if isConverted { file = ArraySlice(try PlainText.decode(bytes, as: encoding).utf8) }
    } catch {
      guard case .notIn(_, let line) = error else { throw HL7Error(line: 1, rule: "\(error)") }
      throw HL7Error(line: line, rule: "\(error)")
    }
    var reader = HL7Reader(converted: isConverted ? encoding ?? "UTF-8" : nil)
    try HL7Segment.forEach(in: file.drop { $0 <= 0x20 }) { (segment) throws(HL7Error) in
      try reader.read(segment)
    }
    try reader.finishMessage()
    return reader.results
  }

  private mutating func read(_ segment: HL7Segment) throws(HL7Error) {
    let name = segment.name
    if name == "MSH" { return try read(header: segment) }
    guard isResult, ["PID", "OBR", "OBX", "NTE", "DG1", "ADD", "DSC"].contains(name) else { return }
    if ["PID", "OBR"].contains(name) { try finishOrder() }
    let line = segment.line
    try count(segment)
    let text =
      converted == nil
      ? Array(try syntax.decode(segment.bytes[...], line: line).utf8) : segment.bytes
    let fields = HL7Fields(text, line: line, syntax)
    switch name {
    case "PID": try readPatient(fields)
    case "OBR":
      order = HL7Order(fields, patient: patient)
      for part in exchange(&unread, with: []) {
        order?.note(part.problem, line: part.line, isText: false)
      }
      emptyMessage = nil
    case _ where order == nil: unread.append(("\(name) belongs to no order (OBR)", line))
    case "OBX": try order?.read(observation: fields)
    case "NTE": try order?.read(note: fields)
    case "DG1": try order?.read(diagnosis: fields)
    default: order?.note("the result continues in another message (\(name))", line: line)
    }
  }

  /// Throws as soon as an order has far too much text, because decoding it would take long.
  private mutating func count(_ segment: HL7Segment) throws(HL7Error) {
    let start = HL7Fields(Array(segment.bytes.prefix(1024)), line: segment.line, syntax)
    let isEncapsulated = segment.name == "OBX" && start.value(2).uppercased() == "ED"
    // A document such as a PDF is left out, whatever its size is.
    if isEncapsulated {
      let kind = start.value(5, component: 1).uppercased()
      let form = start.value(5, component: 2).uppercased()
      if !kind.hasPrefix("TEXT") || form == "PDF" { return }
    }
    if ["PID", "OBR"].contains(segment.name) { textBytes = 0 }
    textBytes += segment.bytes.count
    guard textBytes > Self.maximumTextBytes else { return }
    throw HL7Error(
      line: segment.line, rule: "a report may have \(DicomObject.maximumReportBytes) bytes")
  }

  private mutating func read(header: HL7Segment) throws(HL7Error) {
    try finishMessage()
    syntax = HL7Syntax(delimiters: Array(header.bytes.dropFirst(3).prefix(5)))
    guard Set(syntax.delimiters).count == 5 else {
      throw HL7Error(line: header.line, rule: "MSH needs 5 delimiters")
    }
    // The first delimiter counts as MSH-1, so these are MSH-7, MSH-9 and MSH-18.
    let fields = HL7Fields(header.bytes, line: header.line, syntax)
    sentAt = fields.time(6)
    isResult = fields.value(8) == "ORU"
    patient = HL7Patient()
    emptyMessage = HL7Result(
      line: header.line, skipped: isResult ? "the message has no order" : "the message is no result"
    )
    guard isResult else { return }
    // Further repetitions name the sets to which escape sequences switch.
    let sets = try fields.repetitions(17, components: 1).map {
      HL7Syntax.characterSet(named: $0[0])
    }
    guard converted != nil || !sets.contains(nil) else {
      throw HL7Error(
        line: header.line,
        rule: "the character set in MSH-18 is unknown; send UNICODE UTF-8, or one such as 8859/1")
    }
    // In a converted file, only the bytes of escapes are still in this set.
    syntax.characterSet = sets.compactMap { $0 }.first { $0 != "UTF-8" } ?? converted ?? "UTF-8"
  }

  private mutating func readPatient(_ fields: HL7Fields) throws(HL7Error) {
    patient = HL7Patient()
    for entry in syntax.parts(of: fields[3], by: 2).prefix(16) {
      let parts = syntax.parts(of: entry, by: 1)
      let id = try syntax.unescaped(parts[0], line: fields.line).printable(limit: 256)
      if id.isEmpty { continue }
      let authority = parts.count > 3 ? syntax.parts(of: parts[3], by: 4)[0] : []
      patient.ids.append(id)
      patient.issuers.append(
        try syntax.unescaped(authority, line: fields.line).printable(limit: 256))
    }
    patient.name = Self.name(in: fields)
    patient.birthDate = CalendarDay(fields.value(7))?.text ?? ""
    patient.sex = fields.value(8).printable(limit: 16)
  }

  /// Returns the repetitions of PID-5 as the scripts of a name in DICOM, where letters come first.
  private static func name(in fields: HL7Fields) -> String {
    var forms: [String] = []
    for entry in fields.syntax.parts(of: fields[5].prefix(4096), by: 2).prefix(8) {
      var words: [String] = []
      for part in fields.syntax.parts(of: entry, by: 1).prefix(2) {
        let text = try? fields.syntax.unescaped(part, line: fields.line)
        words.append((text ?? String(decoding: part, as: UTF8.self)).printable(limit: 128))
      }
      let form = words.filter { !$0.isEmpty }.joined(separator: "^")
      if !form.isEmpty, !forms.contains(form) { forms.append(form) }
    }
    let alphabetic = forms.filter { $0.contains(where: \.isCased) }
    return (alphabetic + forms.filter { !alphabetic.contains($0) }).joined(separator: "=")
  }

  private mutating func finishOrder() throws(HL7Error) {
    if var order = order.take() { try add(order.finish(sentAt: sentAt)) }
  }

  private mutating func finishMessage() throws(HL7Error) {
    try finishOrder()
    if let message = emptyMessage.take() { try add(message) }
    unread = []
  }

  private mutating func add(_ result: HL7Result) throws(HL7Error) {
    guard results.count < Self.maximumResults else {
      throw HL7Error(line: result.line, rule: "a file may have \(Self.maximumResults) results")
    }
    results.append(result)
  }
}
