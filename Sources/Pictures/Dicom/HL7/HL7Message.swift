import Base

/// One HL7 v2 message, as all doors read it (docs/reference/hl7.md).
public struct HL7Message: Sendable, Equatable {
  public enum Content: Sendable, Equatable {
    case results([HL7Result])
    case changes([HL7PatientChange])
    /// A type that changes nothing, with a sentence that says so.
    case unused(String)
    case malformed(HL7Error)
  }

  public let header: HL7Header
  /// The number of the header's line in its file, from 1.
  public let line: Int
  public let content: Content
  /// A SHA-256 that stays the same if the message is sent again. It covers MSH-7 only if the event
  /// has no other time: a change back to former values is then no repetition.
  public let digest: [UInt8]
  /// The people in PID and MRG, also of a malformed message. Empty for an unused type.
  public let patients: [HL7Patient]

  /// The size limit of one message.
  public static let maximumBytes = 32 << 20
  private static let maximumMessages = 1 << 20

  /// The Patient IDs and the studies of the message. Messages that share one must stay in order.
  public var orderingKeys: Set<String> {
    var keys = patients.flatMap(\.ids)
    if case .results(let results) = content {
      let studies = results.flatMap { [$0.accession, $0.studyUID] }
      // No Patient ID has a control character.
      keys += studies.filter { !$0.isEmpty }.map { "\u{1}\($0)" }
    }
    return Set(keys)
  }

  /// Reads the message in a frame of MLLP.
  ///
  /// - Parameter encoding: the sender's usual one, named as in MSH-18 or for iconv. It overrules
  ///   MSH-18, unless the text is evidently UTF-8.
  public init(_ frame: [UInt8], encoding: String? = nil) {
    let header = HL7Header(frame)
    var error = header.defect
    var messages: [HL7Message] = []
    if error == nil {
      do throws(HL7Error) {
        let usual = HL7Syntax(characterSet: encoding.flatMap(HL7Syntax.characterSet(named:)) ?? "")
        let isIgnored = header.kind == .unused || usual.isContradicted(by: [frame])
        messages = try Self.all(in: frame, encoding: isIgnored ? nil : encoding)
      } catch let failure {
        error = failure
      }
    }
    if messages.count == 1 {
      self = messages[0]
      return
    }
    let several = HL7Error(line: 1, rule: "a frame must have exactly one message", code: .sequence)
    if messages.isEmpty { messages = (try? Self.all(in: frame)) ?? [] }
    self.init(
      header: header, line: 1, content: .malformed(error ?? several), digest: sha256(frame),
      patients: messages.flatMap(\.patients))
  }

  private init(
    header: HL7Header, line: Int, content: Content, digest: [UInt8], patients: [HL7Patient]
  ) {
    self.header = header
    self.line = line
    self.content = content
    self.digest = digest
    self.patients = patients
  }

  /// Reads the segments of one message, of which there is at least one.
  private init(_ segments: [HL7Segment], converted: String?) {
    let header = HL7Header(segments[0].bytes[...], line: segments[0].line)
    var reader = HL7Reader(header, segments, converted: converted)
    let content = reader.read()
    self.init(
      header: header, line: segments[0].line, content: content, digest: reader.digest,
      patients: reader.patients)
  }

  /// Whether a file begins like HL7 v2, or does so below a title.
  public static func areIn(_ file: [UInt8]) -> Bool {
    // After a quotation mark, the message may be in a cell of a table.
    let lines = file.prefix(1024).prefix { $0 != 0x22 }.split { [0x0A, 0x0B, 0x0D].contains($0) }
    if lines.contains(where: { $0.starts(with: "MSH|^~\\&".utf8) }) { return true }
    // Zero bytes are the other halves of UTF-16.
    let text = file.dropFirst(PlainText.byteOrderMark(of: file)?.count ?? 0)
    let start = text.drop { $0 <= 0x20 }.prefix(10).filter { $0 != 0 }
    return ["MSH", "FHS", "BHS"].contains { start.starts(with: $0.utf8) }
      && start.dropFirst(3).first.map { !$0.isCapital && !$0.isDigit && $0 != 0x20 } != false
  }

  /// Reads all messages of a file. A malformed one does not affect the others.
  ///
  /// - Parameter encoding: that of the file. It overrules MSH-18, as a byte order mark does.
  /// - Throws: if the file is not in that encoding, or has too many messages.
  public static func all(in file: [UInt8], encoding: String? = nil) throws(HL7Error) -> [HL7Message]
  {
    let named = encoding.map { HL7Syntax.characterSet(named: $0) ?? $0 }
    let converted = PlainText.byteOrderMark(of: file)?.encoding ?? named
    let text = try converted == nil ? file : decode(file, as: named)
    // In a converted file, only the bytes of escapes are still in the former encoding.
    let escapes = converted == nil ? nil : named ?? "UTF-8"
    var messages: [HL7Message] = []
    var open: [HL7Segment] = []
    try HL7Segment.forEach(in: text.drop { $0 <= 0x20 }) { (segment) throws(HL7Error) in
      let name = segment.name
      if ["FHS", "BHS", "BTS", "FTS"].contains(name) { return }
      if name == "MSH", !open.isEmpty {
        messages.append(HL7Message(exchange(&open, with: []), converted: escapes))
      }
      guard messages.count < maximumMessages else {
        throw HL7Error(line: segment.line, rule: "a file may have \(maximumMessages) messages")
      }
      open.append(segment)
    }
    if !open.isEmpty { messages.append(HL7Message(open, converted: escapes)) }
    return messages
  }

  private static func decode(_ file: [UInt8], as encoding: String?) throws(HL7Error) -> [UInt8] {
    do {
      return Array(try PlainText.decode(file, as: encoding).utf8)
    } catch {
      guard case .notIn(_, let line) = error else { throw HL7Error(line: 1, rule: "\(error)") }
      throw HL7Error(line: line, rule: "\(error)")
    }
  }
}

/// A defect of an HL7 message. It contains no values of the message.
public struct HL7Error: Error, Equatable, Sendable {
  /// The conditions of HL7's table 0357 that acknowledgements name.
  enum Code: Int {
    case sequence = 100
    case missingField = 101
    case dataType = 102
    case processingID = 202
    case other = 207

    var meaning: String {
      switch self {
      case .sequence: "Segment sequence error"
      case .missingField: "Required field missing"
      case .dataType: "Data type error"
      case .processingID: "Unsupported processing id"
      case .other: "Application internal error"
      }
    }
  }

  public let line: Int
  public let rule: String
  let code: Code

  public init(line: Int, rule: String) { self.init(line: line, rule: rule, code: .other) }

  init(line: Int, rule: String, code: Code) {
    self.line = line
    self.rule = rule
    self.code = code
  }
}
