import Base
import Dicom
import Messages
import SiteMessages
import Words

extension SeriesEntry {
  /// The most text in the entry of a series, which must fit into a message.
  private static let maximumReportBytes = 640 << 10

  /// Adds one label that joins the different reports. A line heads each draft, and one stands for
  /// each report that does not fit.
  package mutating func add(reports all: [Label]) {
    var text = ""
    var seen: Set<[String]> = []
    for label in all {
      let status = "\(label.edition?.status.rawValue ?? 0)"
      guard !label.value.isEmpty, seen.insert([status, label.value]).inserted else { continue }
      if !text.isEmpty { text += "\n\n" }
      if label.isDraft { text += Label.draftHeading }
      let size = label.value.utf8.count
      let fits = text.utf8.count + size <= Self.maximumReportBytes
      let shown = fits ? label.value : "[a further report of \(size) bytes is not shown]"
      reports.append(
        JoinedReport(
          edition: label.edition, start: UInt32(text.utf8.count), size: UInt32(shown.utf8.count)))
      text += shown
    }
    if !text.isEmpty { labels.append(Label(key: Label.report, value: text, level: .study)) }
  }

  /// A label for each of the joined reports.
  package var reportLabels: [Label] {
    guard !reports.isEmpty, let joined = labels.last(where: \.isReport) else { return [] }
    let bytes = Array(joined.value.utf8)
    return reports.map {
      let text = String(
        decoding: bytes.dropFirst(Int($0.start)).prefix(Int($0.size)), as: UTF8.self)
      return Label(key: Label.report, value: text, edition: $0.edition)
    }
  }

  /// Adds "reports" with their sections to a JSON object, if there are any.
  package func addReports(to object: inout JSONObject) {
    let records = reportLabels.map { ReportRecord(text: $0.value, edition: $0.edition) }
    if !records.isEmpty { object["reports"] = .array(records.map { .object($0.json) }) }
  }
}

extension Label {
  /// What stands before a quotation from a draft.
  package static let draftMark = "[draft] "
  fileprivate static let draftHeading = "Preliminary report (draft):\n"

  /// The label as it is shown without its edition.
  var withDraftHeading: Label {
    guard isDraft else { return self }
    var label = self
    label.value = Self.draftHeading + value
    return label
  }
}

extension [Label] {
  /// Returns a quotation from these reports, with a mark if a draft has it and no other report.
  package func marking(clause: String) -> String {
    guard !clause.isEmpty, contains(where: \.isDraft) else { return clause }
    let wanted: [UInt8] = clause.utf8.filter { $0 > 0x20 }
    // "No pneumothorax" in a final report does not confirm a draft's "pneumothorax".
    func lead(in label: Label) -> [UInt8]? {
      let text: [UInt8] = label.value.utf8.filter { $0 > 0x20 }
      guard let found = text.firstRange(of: wanted) else { return nil }
      let before: [UInt8] = text[..<found.lowerBound].suffix(12).reversed()
      return [UInt8](before.prefix { !".:".utf8.contains($0) })
    }
    let ofDrafts = Set(filter(\.isDraft).compactMap(lead))
    let isConfirmed = !ofDrafts.isDisjoint(with: filter { !$0.isDraft }.compactMap(lead))
    return ofDrafts.isEmpty || isConfirmed ? clause : Label.draftMark + clause
  }
}

extension ReportRecord {
  /// The sections, with those that a heading at the start of a line begins.
  var outline: [Section] {
    var outline: [Section] = []
    for section in sections {
      var open = section.role
      var unfinished: SectionRole?
      for line in section.text.split(separator: "\n", omittingEmptySubsequences: false) {
        let start = line.prefix(80).prefix { $0 != ":" }
        var role = open
        if section.role == nil || section.role == .findings,
          let found = SectionRole(heading: String(start))
        {
          role = found
          // Findings may follow "Comparison: none." without a heading.
          let endsInLine = !found.statesFindings && line.utf8.count > start.utf8.count + 1
          open = endsInLine ? section.role : found
        } else if line.first?.isLowercase == true {
          // The sender may have wrapped the sentence.
          role = unfinished ?? open
        }
        unfinished = line.last == "." ? nil : role
        if let last = outline.indices.last, outline[last].role == role || line.isEmpty {
          outline[last].text += "\n" + line
        } else {
          outline.append(Section(role, String(line)))
        }
      }
    }
    return outline
  }

  fileprivate var json: JSONObject {
    let day =
      time.isEmpty
      ? "" : "\(time.prefix(4))-\(time.dropFirst(4).prefix(2))-\(time.dropFirst(6).prefix(2))"
    let parts = outline.map { section -> JSONObject in
      ["role": .string(section.role?.rawValue ?? "other"), "text": .string(section.text)]
    }
    return [
      "status": .string(status?.rawValue ?? ""), "date": .string(day),
      "language": .string(language), "partial": .bool(isPartial),
      "sections": .array(parts.map { .object($0) }),
    ]
  }
}
