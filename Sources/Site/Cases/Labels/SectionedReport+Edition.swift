import Messages
import Words

extension SectionedReport {
  /// Creates a stored report as the search reads it.
  ///
  /// - Parameter text: the whole text, or its beginning with the mark of a cut.
  public init(text: String, edition: ReportEdition?) {
    self.init(
      text,
      sections: edition?.sections.map { .init(role: $0.role.stated, start: Int($0.start)) } ?? [],
      language: edition?.language ?? "", isPartial: edition?.isPartial ?? false)
  }
}
