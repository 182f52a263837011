/// The report and diagnosis in one order (OBR) or document (TXA) of an HL7 v2 message, or the
/// reason why it is skipped (docs/reference/hl7.md#results).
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
    /// The report. It has a status. It lacks both text and documents only if it is withdrawn, or if
    /// it declares the stored draft final.
    public var record: ReportRecord
    public var isAddendum = false
  }

  /// The number, from 1, of the line at which the result's order or document begins.
  public var line = 0
  /// The accession number. It is empty only if there is a ``studyUID``, or the result is skipped.
  public var accession = ""
  /// The Study Instance UID, or empty.
  public var studyUID = ""
  /// What all versions of the report have in common: the number of the order and its procedure, or
  /// the number of the document.
  public var order = ""
  /// The number of the order, which a document and a result about that order have in common.
  public var orderNumber = ""
  /// The ``order`` of the document to which this one is an addendum, or empty.
  public var parent = ""
  public var codes: [Code] = []
  public var isPathology = false
  /// The time of this version.
  public var time: HL7Time?
  public var reports: [Report] = []
  public var patient = HL7Patient()
  /// Whether the result makes an earlier diagnosis void: its `codes`, or any if there are none.
  public var withdraws = false
  /// A sentence for each part of the result that cannot be read. They quote no text of the file.
  public var unread: [String] = []
  /// The reason why this HL7 result is skipped when results are imported as labels, or an empty
  /// text if it is imported.
  public var skipped = ""
  /// Whether MSH-7 counts for ``time``, because the version states none.
  var hasTimeOfMessage = false

  /// What begins the ``order`` of a document.
  public static let documentPrefix = "document "

  /// The date of the result as YYYYMMDD, with hhmmss if the time is known, or empty.
  public var date: String { time?.text ?? "" }
}

extension String {
  /// Whether the text can be the code of a diagnosis, such as C71.1, or the name of a coding
  /// system: 1 to 32 ASCII letters, digits or characters of ".-_/:+*!".
  public var isCode: Bool {
    (1...32).contains(utf8.count)
      && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".-_/:+*!".contains($0)) }
  }
}
