import Words

/// A report as a structured report, a PDF or an HL7 message gives it
/// (docs/formats/labels.md#reports).
public struct ReportRecord: Sendable, Equatable {
  public enum Status: String, Sendable, CaseIterable {
    case preliminary, final, corrected, withdrawn
  }

  public struct Section: Sendable, Equatable {
    /// The role that the source states. If it is nil, the headings in the text decide.
    public var role: SectionRole?
    /// The lines of the section, with its heading if it has one. Invariant: not empty.
    public var text: String

    public init(_ role: SectionRole?, _ text: String) {
      self.role = role
      self.text = text
    }
  }

  public private(set) var sections: [Section] = []
  /// The status, or nil if the source states none.
  public var status: Status?
  /// The time of this version as YYYYMMDD, with or without hhmmss, or empty.
  public var time = ""
  /// The language that the source states, as in ISO 639-1, or empty.
  public var language = ""
  /// Whether a part could not be read. Such a report proves no absence.
  public var isPartial = false
  /// The PDF files in a message, which only a confined reader may open. They are never stored.
  public var documents: [[UInt8]] = []

  /// The most sections of one report. Further text joins the last one, which then has no role.
  public static let maximumSections = 32
  /// The size limit of one of ``documents``, in bytes.
  public static let maximumDocumentBytes = 32 << 20

  public init(
    _ text: String = "", status: Status? = nil, time: String = "", language: String = "",
    isPartial: Bool = false
  ) {
    self.status = status
    self.time = time
    self.language = language
    self.isPartial = isPartial
    append(text)
  }

  /// The whole text. A line break divides the sections, and "[…]" ends a partial report.
  public var text: String {
    let whole = sections.map(\.text).joined(separator: "\n")
    guard isPartial, !whole.hasSuffix(WordReader.cutMark) else { return whole }
    return whole.isEmpty ? WordReader.cutMark : whole + " " + WordReader.cutMark
  }

  /// Adds lines to the last section if it has this role, and else begins a section.
  public mutating func append(_ lines: String, as role: SectionRole? = nil) {
    guard !lines.isEmpty else { return }
    let isFull = sections.count == Self.maximumSections
    guard let last = sections.indices.last, isFull || sections[last].role == role else {
      return sections.append(Section(role, lines))
    }
    if sections[last].role != role { sections[last].role = nil }
    sections[last].text += "\n" + lines
  }

  /// Adds what a confined reader has found in a PDF file, as far as the size limit allows.
  package mutating func add(document text: String, isPartial: Bool, isDraft: Bool) {
    let used = sections.reduce(0) { $0 + $1.text.utf8.count + 1 }
    let room = max(0, DicomObject.maximumReportBytes - used - 16)
    let whole = text.printable(limit: room + 8)
    append(whole.printable(limit: room))
    if isPartial || whole.isEmpty || whole.utf8.count > room { self.isPartial = true }
    if isDraft { status = .preliminary }
  }

  /// Returns the line of a question with its answer, or of a finding with its modifiers, such as
  /// "Pneumothorax: absent". Empty parts are left out.
  public static func line(_ name: String, _ answers: [String]) -> String {
    let name = name.last == ":" ? String(name.dropLast()) : name
    let answer = answers.filter { !$0.isEmpty }.joined(separator: ", ")
    return [name, answer].filter { !$0.isEmpty }.joined(separator: ": ")
  }

  /// Returns the line of a table's row: two cells are a question and its answer.
  public static func line(cells: [String]) -> String {
    let filled = cells.filter { !$0.isEmpty }
    return filled.count == 2 ? line(filled[0], [filled[1]]) : filled.joined(separator: " | ")
  }

  /// Returns a line for each column of a table that has its findings in one row, and their answers
  /// in the next. Returns nil for other rows.
  static func lines(names: [String], above answers: [String]) -> String? {
    guard names.count == answers.count, let first = answers.first, HL7Answer(first) != nil,
      answers.dropFirst().contains(where: { HL7Answer($0) != nil }),
      names.allSatisfy({ (1...80).contains($0.utf8.count) && HL7Answer($0) == nil })
    else { return nil }
    return zip(names, answers).map { line($0, [$1.isEmpty ? "n/a" : $1]) }.joined(separator: "\n")
  }
}

extension SectionRole {
  /// The headings of LOINC and of DICOM (PS3.16, CID 7001), and the suffixes of HL7's OBX-3.
  private static let codes: [(role: SectionRole, codes: Set<String>)] = [
    (
      .history,
      [
        "11329-0", "55752-0", "18785-6", "55115-0", "10164-2", "22636-5", "121060",
        "121062", "121109", "55114-3", "121066", "55108-5", "121110",
      ]
    ),
    (
      .technique,
      [
        "55111-9", "18783-1", "18834-2", "73568-8", "121058", "121064", "121065", "121068",
        "121074",
      ]
    ),
    (.findings, ["59776-5", "18782-3", "22634-0", "22635-7", "121070", "GDT", "MDT"]),
    (
      .impression,
      [
        "19005-8", "55110-1", "55112-7", "22637-3", "121072", "121073", "121076", "121077",
        "121111", "IMP",
      ]
    ),
  ]

  /// Creates the role of a coded heading. Returns nil for any other code.
  public init?(code: String) {
    guard let found = Self.codes.first(where: { $0.codes.contains(code) }) else { return nil }
    self = found.role
  }
}
