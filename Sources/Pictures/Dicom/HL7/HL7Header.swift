/// The first segment (MSH) of an HL7 v2 message. It can be read whatever the rest is like.
public struct HL7Header: Sendable, Equatable {
  /// What SFMedIR does with a type of message.
  public enum Kind: Sendable { case result, patientChange, unused }

  /// The type in MSH-9, such as "ADT". It is empty unless it has three letters or digits.
  public let type: String
  /// The trigger event in MSH-9, such as "A40", in the same form.
  public let trigger: String
  /// The sender's number of the message (MSH-10), in at most 199 characters of ASCII.
  public let controlID: String
  public let version: String
  public let sentAt: HL7Time?
  /// The reason why the message is rejected without a look at its other segments.
  public let defect: HL7Error?
  /// The syntax without the character set, which an option can overrule.
  let syntax: HL7Syntax
  /// The segment, or nothing if it cannot be divided into fields.
  private let bytes: [UInt8]

  private static let maximumBytes = 8192

  /// Reads the header at the start of any bytes.
  public init(_ frame: [UInt8]) { self.init(frame[...], line: 1) }

  init(_ frame: ArraySlice<UInt8>, line: Int) {
    let first = HL7Segment.withoutFraming(frame.prefix(Self.maximumBytes))
      .prefix { ![10, 13, 0x1C].contains($0) }
    let isHeader = first.starts(with: "MSH".utf8) && first.dropFirst(3).first?.isPunctuation == true
    let delimiters = isHeader ? Self.delimiters(in: first.dropFirst(3)) : nil
    var syntax = HL7Syntax(delimiters: delimiters ?? HL7Syntax().delimiters)
    // With the usual separator of fields, the sender of broken delimiters still gets its MSH-10.
    let isDivided = isHeader && first.dropFirst(3).first == syntax.delimiters[0]
    let bytes = isDivided ? Array(first) : []
    let fields = Self.fields(of: bytes, syntax)
    let type = Self.word(fields.value(9))
    let trigger = Self.word(fields.value(9, component: 1))
    let sentAt = fields.time(7)
    syntax.zone = sentAt?.zone
    let isUsed = Self.kind(type, trigger) != .unused
    if !isHeader {
      defect = HL7Error(line: line, rule: "the message does not begin with MSH", code: .sequence)
    } else if delimiters == nil {
      defect = HL7Error(line: line, rule: "MSH needs 5 different delimiters", code: .dataType)
    } else if type.isEmpty || trigger.isEmpty && ["ADT", "MDM"].contains(type) {
      defect = HL7Error(line: line, rule: "MSH-9 lacks the type or the event", code: .missingField)
    } else if isUsed, ["T", "D"].contains(fields.value(11).uppercased()) {
      let rule = "the message is for training or debugging; only P in MSH-11 changes the archive"
      defect = HL7Error(line: line, rule: rule, code: .processingID)
    } else {
      defect = nil
    }
    self.type = type
    self.trigger = trigger
    self.sentAt = sentAt
    self.syntax = syntax
    self.bytes = bytes
    controlID = String(
      decoding: fields.value(10).utf8.filter(Self.isShown).prefix(199), as: UTF8.self)
    version = String(fields.value(12).prefix(8).prefix { $0.isASCII && ($0.isNumber || $0 == ".") })
  }

  public var kind: Kind { Self.kind(type, trigger) }

  /// The type and the event, such as "ADT^A40". It is safe for logs and counters.
  public var name: String {
    type.isEmpty ? "unknown" : trigger.isEmpty ? type : "\(type)^\(trigger)"
  }

  /// The fields under their numbers in the standard.
  var fields: HL7Fields { Self.fields(of: bytes, syntax) }

  private static func fields(of bytes: [UInt8], _ syntax: HL7Syntax) -> HL7Fields {
    // The first delimiter counts as MSH-1.
    HL7Fields([syntax.delimiters[0]] + bytes, line: 1, syntax)
  }

  private static func kind(_ type: String, _ trigger: String) -> Kind {
    if type == "ORU" || type == "MDM" && HL7Document.Event(trigger) != nil { return .result }
    return type == "ADT" && HL7PatientChange.Kind(trigger) != nil ? .patientChange : .unused
  }

  /// Reads MSH-1 and MSH-2. Old senders omit the last delimiter, and new ones add a sixth.
  private static func delimiters(in bytes: ArraySlice<UInt8>) -> [UInt8]? {
    let stated = Array(bytes.prefix(1) + bytes.dropFirst().prefix { $0 != bytes.first })
    let all = Array((stated + [UInt8(ascii: "&")]).prefix(5))
    return stated.count <= 6 && Set(all).count == 5 && all.allSatisfy(\.isPunctuation) ? all : nil
  }

  private static func word(_ text: String) -> String {
    let isWord = text.utf8.count == 3 && text.utf8.allSatisfy { $0.isLetter || $0.isDigit }
    return isWord ? text.uppercased() : ""
  }

  private static func isShown(_ byte: UInt8) -> Bool { (0x20..<0x7F).contains(byte) }
}
