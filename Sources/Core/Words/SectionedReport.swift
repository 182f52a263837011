/// A report as the search reads it: its text, and what its record says about that text.
public struct SectionedReport: Hashable, Sendable {
  /// A part of the text, which ends where the next one begins.
  public struct Section: Hashable, Sendable {
    /// The role, or nil if only the headings in the text tell it.
    public let role: SectionRole?
    /// The offset of the section's first byte in the UTF-8 of the text.
    public let start: Int

    public init(role: SectionRole?, start: Int) {
      self.role = role
      self.start = start
    }
  }

  public let text: String
  /// The sections in their order. The text before the first one has no role.
  public let sections: [Section]
  /// The language that the record states, such as "de" or "en-US", or an empty string.
  public let language: String
  /// Whether a part of the report is missing, so that it proves no absence.
  public let isPartial: Bool

  public init(
    _ text: String, sections: [Section] = [], language: String = "", isPartial: Bool = false
  ) {
    self.text = text
    self.sections = sections.sorted { $0.start < $1.start }
    self.language = language
    self.isPartial = isPartial || text.hasSuffix(WordReader.cutMark)
  }
}

/// A report with its record, or a plain text.
public protocol ReadableReport: Sendable {
  var sectioned: SectionedReport { get }
}

extension SectionedReport: ReadableReport {
  public var sectioned: SectionedReport { self }
}

extension String: ReadableReport {
  public var sectioned: SectionedReport { SectionedReport(self) }
}
