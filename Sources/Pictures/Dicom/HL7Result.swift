/// The report and diagnosis in one order (OBR) of an HL7 v2 result message, or the reason why the
/// order or a whole message is skipped (docs/formats/labels.md).
public struct HL7Result: Sendable, Equatable {
  /// A coded diagnosis.
  public struct Code: Sendable, Equatable {
    /// The code, such as C71.1. It is one word.
    public var value: String
    /// The coding system, such as "ICD-10".
    public var system = ""
    /// The text that the result gives as the meaning of the code, or empty.
    public var meaning = ""
  }

  /// One version of a report, or of its addenda.
  public struct Report: Sendable, Equatable {
    public enum Status: Sendable { case preliminary, final, corrected, withdrawn }

    /// The text, which is empty only if the report is withdrawn. It ends with "[…]" if a part of
    /// it cannot be read.
    public var text: String
    public var status = Status.final
    public var isAddendum = false
  }

  /// The number, from 1, of the line in the HL7 file at which the result's order (its OBR segment)
  /// begins. If a whole message is skipped, it is the line of that message's header (MSH).
  public var line = 0
  public var accession = ""
  /// What all versions of the report have in common: the number of the order and its procedure.
  public var order = ""
  public var codes: [Code] = []
  public var isPathology = false
  /// The date of the result as YYYYMMDD, with hhmmss if the time is known, or empty.
  public var date = ""
  public var reports: [Report] = []
  public var patient = HL7Patient()
  /// Whether the result makes an earlier diagnosis void: its `codes`, or any if there are none.
  public var withdraws = false
  /// A sentence for each part of the result that cannot be read. They quote no text of the file.
  public var unread: [String] = []
  /// The reason why this HL7 result is skipped when results are imported as labels, or an empty
  /// text if it is imported.
  public var skipped = ""

  /// Whether a file begins like HL7 v2.
  public static func areIn(_ file: [UInt8]) -> Bool { HL7Reader.isHL7(file) }

  /// Parses all messages of an HL7 v2 file, and returns their results.
  ///
  /// - Parameter encoding: that of the file. It overrules MSH-18, as a byte order mark does.
  public static func read(_ file: [UInt8], encoding: String? = nil) throws(HL7Error) -> [HL7Result]
  {
    try HL7Reader.read(file, encoding: encoding)
  }
}

/// What an HL7 message says about its patient (PID). Unknown values are empty.
public struct HL7Patient: Sendable, Equatable {
  /// The patient's ids. If there are any, a result labels a stored study only if that study's
  /// patient has one of them.
  public var ids: [String] = []
  /// The name of the authority that has assigned each id.
  public var issuers: [String] = []
  /// The family name and the given name, with "^" between them. Further forms follow after "=".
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

extension String {
  /// Whether the text can be the code of a diagnosis, such as C71.1, or the name of a coding
  /// system: 1 to 32 ASCII letters, digits or characters of ".-_/:+*!".
  public var isCode: Bool {
    (1...32).contains(utf8.count)
      && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-_/:+*!".contains($0)) }
  }
}
