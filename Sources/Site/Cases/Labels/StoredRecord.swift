import Dicom
import Messages
import Words

extension Label {
  /// Creates the label that stores a report.
  ///
  /// - Parameter id: what all versions of the report have in common.
  public init(report: ReportRecord, id: String, sender: String = "") {
    var edition = ReportEdition(
      id: id, date: Self.isDate(report.time) ? report.time : "",
      status: report.status.map { ReportStatus($0) } ?? .unspecified,
      isPartial: report.isPartial, sender: sender)
    edition.language = report.language.utf8.count <= 3 ? report.language : ""
    if report.sections.contains(where: { $0.role != nil }) {
      edition.sections = report.sections.places
    }
    self.init(key: Self.report, value: report.text, edition: edition)
  }
}

extension ReportRecord {
  /// Creates the record that a label stores.
  ///
  /// - Parameter text: the whole text, of which the label of a long report has only the beginning.
  public init(text: String, edition: ReportEdition?) {
    self.init(
      status: edition?.status.stated, time: edition?.date ?? "", language: edition?.language ?? "",
      isPartial: edition?.isPartial == true || text.hasSuffix(WordReader.cutMark))
    for section in [Section](text: text, places: edition?.sections ?? []) {
      append(section.text, as: section.role)
    }
  }
}

extension [ReportRecord.Section] {
  /// Divides a text at the starts of its sections. A start that follows no line break is ignored.
  init(text: String, places: [ReportSection]) {
    let bytes = [UInt8](text.utf8)
    self = []
    var start = 0
    var role: SectionRole?
    for place in places {
      let next = Int(place.start)
      guard next == 0 || next > start && next < bytes.count && bytes[next - 1] == 10 else {
        continue
      }
      if next > start {
        append(Element(role, String(decoding: bytes[start..<next - 1], as: UTF8.self)))
      }
      start = Swift.max(start, next)
      role = place.role.stated
    }
    if start < bytes.count {
      append(Element(role, String(decoding: bytes[start...], as: UTF8.self)))
    }
  }

  /// The starts of the sections in the text that joins them by line breaks.
  package var places: [ReportSection] {
    var start = 0
    return map { section in
      defer { start += section.text.utf8.count + 1 }
      return ReportSection(role: ReportRole(section.role), start: UInt32(clamping: start))
    }
  }
}

extension ReportStatus {
  init(_ status: ReportRecord.Status) {
    self =
      switch status {
      case .preliminary: .preliminary
      case .final: .final
      case .corrected: .corrected
      case .withdrawn: .withdrawn
      }
  }

  /// The status that the source has stated, or nil if none is known.
  public var stated: ReportRecord.Status? {
    ReportRecord.Status.allCases.first { ReportStatus($0) == self }
  }
}

extension ReportRole {
  public init(_ role: SectionRole?) {
    self =
      switch role {
      case .history: .history
      case .technique: .technique
      case .findings: .findings
      case .impression: .impression
      case nil: .unspecified
      }
  }

  /// The role that the source has stated, or nil if the headings in the text decide.
  public var stated: SectionRole? { SectionRole.allCases.first { ReportRole($0) == self } }
}
