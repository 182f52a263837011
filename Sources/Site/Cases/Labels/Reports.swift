import Base
import Dicom
import Messages
import SiteMessages
import Words

/// The label `report` (docs/formats/labels.md#reports).
extension Label {
  /// The size limit of a report, and of all reports in one change, in bytes.
  public static let maximumReportBytes = DicomObject.maximumReportBytes
  /// The size limit of a text in a stored label. A longer one has rows of its own, because masters
  /// send a study's labels with the record of each of its objects.
  public static let inlineReportBytes = 8 << 10
  /// The size of the beginning that the label of a long report keeps.
  public static let reportHeadBytes = 1 << 10
  /// The size to which format 1 cuts the text of a file.
  public static let cutReportBytes = 8128
  /// What follows the beginning of a long report in its label.
  public static let reportHeadMark = " […]"

  public var isReport: Bool { key == Self.report }

  /// Whether the label has the text of its own file, a structured report or a PDF.
  // Swift 6.3.1's optimiser crashes if it inlines this into `isNamedReport`.
  @inline(never) public var isTextOfFile: Bool {
    edition?.isOfFile == true || edition?.status == .ofFile
  }

  /// Whether the label has a preliminary report.
  public var isDraft: Bool { edition?.status == .preliminary }

  /// Whether the label is a version of a report that its sender has identified, as in HL7.
  @inline(never) var isNamedReport: Bool { edition != nil && !isTextOfFile }

  /// Whether the label is a report from a table or from a person.
  var isUnnamedReport: Bool { isReport && edition == nil }

  /// Whether the label has only the beginning of its report, and names the rows with all of it.
  public var isLongReport: Bool { !textKey.isEmpty }

  /// Whether the report has the size to which format 1 has cut longer ones.
  public var mayBeCut: Bool {
    isUnnamedReport && (0...3).contains(Self.cutReportBytes - value.utf8.count)
  }

  /// Whether format 1 or 2 has read the text of a file, without its status and its structure.
  public var awaitsReading: Bool { edition?.status == .ofFile }

  /// An upper bound for the encoded size of a report's edition and key.
  public var detailBytes: Int {
    (edition.map { $0.encodedByteCount + 4 } ?? 0) + (isLongReport ? 48 : 0)
  }

  var hasValidEdition: Bool {
    guard let edition else { return true }
    return isReport && (edition.date.isEmpty || Self.isDate(edition.date))
      && edition.id.utf8.count <= Self.maximumValueBytes / 4
      && (isTextOfFile || edition.replaces.isEmpty) && edition.hasValidMarks
      && edition.sections.count <= ReportRecord.maximumSections && edition.language.utf8.count <= 3
      && edition.sender.utf8.count <= Self.maximumKeyBytes * 2
  }

  /// Whether this report has all the text of another one.
  fileprivate func includes(_ other: Label) -> Bool {
    if other.isLongReport { return textKey == other.textKey }
    let head = value.utf8.dropLast(Self.reportHeadMark.utf8.count)
    if isLongReport, other.mayBeCut { return other.value.utf8.starts(with: head) }
    return value.utf8.contains(other.value.utf8)
  }

  /// Returns a new version with what only the stored ones know: the report that it adds to, and the
  /// text of the draft that it declares final. Returns nil if that draft is not there.
  func completed(by stored: [Label]) -> Label? {
    guard isNamedReport, var own = edition else { return self }
    let versions = stored.filter { $0.isNamedReport && $0.edition?.ownID == own.ownID }
    if !own.isAddendum { own.id = versions.first?.edition?.id ?? own.id }
    var label = self
    if value.isEmpty, own.status == .final {
      guard let draft = versions.last(where: \.isDraft), let read = draft.edition,
        !own.precedes(read)
      else { return nil }
      label = draft
      own.sections = read.sections
      own.language = read.language
      own.isPartial = read.isPartial
    }
    label.edition = own
    return label
  }

  /// Whether this version of a report takes the place of another one.
  func supersedes(_ other: Label) -> Bool {
    guard isNamedReport, other.isNamedReport, let own = edition, let former = other.edition else {
      return false
    }
    if own.revokes(former) { return true }
    guard own.ownID == former.ownID else { return own.concludes(former) }
    if former.status == .preliminary {
      return [.final, .corrected].contains(own.status) || !own.precedes(former)
    }
    // Only a correction changes a final report, so a further final text is one more report.
    return own.status == .final && former.status == .final && !own.precedes(former)
      && includes(other)
  }
}

extension ReportEdition {
  private static let addendumMark = " +addendum"
  private static let orderMark = " +order "

  /// Returns the id of a document that names the number of its order.
  static func documentID(_ id: String, answering order: String) -> String { id + orderMark + order }

  /// Returns the id that the addenda of a report have.
  ///
  /// - Parameter ownID: the id by which later messages name one addendum, if it has one.
  static func addendumID(of report: String, ownID: String = "") -> String {
    report + addendumMark + ownID
  }

  var isAddendum: Bool { id.contains(Self.addendumMark) }

  /// The id of the report itself, also for an addendum.
  var reportID: String {
    let mark = id.firstRange(of: Self.addendumMark) ?? id.firstRange(of: Self.orderMark)
    return mark.map { String(id[..<$0.lowerBound]) } ?? id
  }

  /// What all versions have in common, even if some do not name the report that they add to.
  var ownID: String {
    guard let mark = id.firstRange(of: Self.addendumMark) else { return reportID }
    return mark.upperBound < id.endIndex ? String(id[mark.upperBound...]) : id
  }

  /// Whether this is a document (MDM) for the order of a result (ORU) from the same source.
  private func answersOrder(of result: ReportEdition) -> Bool {
    guard let mark = id.firstRange(of: Self.orderMark) else { return false }
    return (result.id + " ").hasPrefix("\(id.prefix { $0 != " " }) \(id[mark.upperBound...]) ")
  }

  /// Whether this is the signed document for a draft that came as a result, or the reverse.
  fileprivate func concludes(_ draft: ReportEdition) -> Bool {
    [.final, .corrected].contains(status) && draft.status == .preliminary && !precedes(draft)
      && !isAddendum && !draft.isAddendum
      && (answersOrder(of: draft) || draft.answersOrder(of: self))
  }

  func adds(to report: ReportEdition) -> Bool {
    isAddendum && !report.isAddendum && reportID == report.reportID
  }

  /// Whether this version corrects or withdraws another one. A withdrawal takes the addenda too.
  func revokes(_ other: ReportEdition) -> Bool {
    [.corrected, .withdrawn].contains(status) && !precedes(other)
      && (ownID == other.ownID || status == .withdrawn && other.adds(to: self))
  }

  /// Orders versions by their dates, then by their status, then by the times of their messages.
  func precedes(_ other: ReportEdition) -> Bool {
    let count = min(date.count, other.date.count)
    if hasZone, other.hasZone {
      if timeSeconds != other.timeSeconds { return timeSeconds < other.timeSeconds }
    } else if date.prefix(count) != other.date.prefix(count) {
      return date.prefix(count) < other.date.prefix(count)
    }
    if status != other.status { return status.rawValue < other.status.rawValue }
    return sentAtMilliseconds > 0 && sentAtMilliseconds < other.sentAtMilliseconds
  }

  /// The key of the row of labels.csv that describes the report in the next row. No label has it.
  package static let exportKey = "report edition"

  /// The edition as a JSON object, for an export.
  package var text: String {
    var object: JSONObject = [
      "id": .string(id), "date": .string(date), "status": .string(status.stated?.rawValue ?? ""),
    ]
    if isPartial { object["partial"] = true }
    if !language.isEmpty { object["language"] = .string(language) }
    if !sender.isEmpty { object["sender"] = .string(sender) }
    if !sections.isEmpty {
      let places = sections.map { "\($0.role.stated?.rawValue ?? "other"):\($0.start)" }
      object["sections"] = .string(places.joined(separator: " "))
    }
    if hasZone { object["time"] = .string("\(timeSeconds)") }
    if sentAtMilliseconds > 0 { object["sent"] = .string("\(sentAtMilliseconds)") }
    if !mark.isEmpty {
      object["marks"] = .string((earlierMarks + [mark]).map(\.hex).joined(separator: " "))
    }
    return object.line
  }

  /// Parses the ``text`` of an edition.
  package init?(text: String) {
    guard let object = JSONObject(parsing: Array(text.utf8)), let id = object.string("id"),
      let date = object.string("date"), let name = object.string("status")
    else { return nil }
    let status = ReportRecord.Status(rawValue: name).map { ReportStatus($0) }
    guard status != nil || name.isEmpty else { return nil }
    self.init(id: id, date: date, status: status ?? .unspecified)
    if case .bool(true)? = object["partial"] { isPartial = true }
    language = object.string("language") ?? ""
    sender = object.string("sender") ?? ""
    timeSeconds = UInt64(object.string("time") ?? "") ?? 0
    sentAtMilliseconds = UInt64(object.string("sent") ?? "") ?? 0
    let marks = (object.string("marks") ?? "").split(separator: " ")
    earlierMarks = marks.compactMap { [UInt8](hex: String($0)) }
    mark = earlierMarks.popLast() ?? []
    for place in (object.string("sections") ?? "").split(separator: " ") {
      let parts = place.split(separator: ":")
      guard parts.count == 2, let start = UInt32(parts[1]) else { return nil }
      let role = ReportRole(SectionRole(rawValue: String(parts[0])))
      sections.append(ReportSection(role: role, start: start))
    }
  }
}

extension [Label] {
  /// Returns the reports of these stored labels after a change, in the order of their dates.
  func reports(after changes: [Label]) -> [Label] {
    var reports = filter(\.isReport)
    let unnamed = changes.filter(\.isUnnamedReport)
    if !unnamed.isEmpty, acceptsUnnamedReports(in: changes) {
      // A statement replaces only its own kind of report, and a person replaces all.
      let isStated = Statement(changes).rank != nil
      reports.removeAll { $0.edition == nil || !isStated && $0.isNamedReport && !$0.value.isEmpty }
      reports += [Label]().replacingValues(by: unnamed)
    }
    for sent in changes where sent.isNamedReport {
      guard let new = sent.completed(by: reports) else { continue }
      if reports.contains(where: { $0.isSameVersion(as: new) || $0.hasSeen(new) }) { continue }
      let reread = reports.formerReading(of: new)
      let isOlder = reports.contains { $0 != reread && $0.isLater(than: new) }
      if isOlder || hasUnnamedSuccessor(of: new, in: changes) { continue }
      let replaced = reports.filter {
        $0 == reread || new.supersedes($0) || isUnnamedVersion($0, of: new, in: changes)
      }
      reports.removeAll(where: replaced.contains)
      reports.append(new.succeeding(replaced))
    }
    return reports.sorted { $0.edition?.date ?? "" < $1.edition?.date ?? "" }
  }

  private func acceptsUnnamedReports(in changes: [Label]) -> Bool {
    let new = Statement(changes)
    let present = Statement(self)
    if new.isOutdated(by: present) { return !contains(where: \.isReport) && !present.isWithdrawal }
    // The present report belongs to another diagnosis than the withdrawn one.
    let missesDiagnosis =
      new.isWithdrawal && present.isDiagnosis && new.withdrawnCodes(of: present).isEmpty
    return !missesDiagnosis || new.source != present.source || changes[Label.report] != ""
  }

  /// Whether a stored report without an id counts as an earlier version of a new one.
  private func isUnnamedVersion(_ stored: Label, of new: Label, in changes: [Label]) -> Bool {
    guard stored.isUnnamedReport, let edition = new.edition else { return false }
    if new.includes(stored) { return true }
    let stated = Statement(changes)
    let present = Statement(self)
    return [.corrected, .withdrawn].contains(edition.status) && !edition.isAddendum
      && (present.rank == nil || present.source == stated.source && !stated.isOutdated(by: present))
  }

  /// Whether a later result of the same source was stored without an id, as format 1 has done. A
  /// repeated import must not bring back what that result has corrected.
  private func hasUnnamedSuccessor(of new: Label, in changes: [Label]) -> Bool {
    let stated = Statement(changes)
    let present = Statement(self)
    return !contains(where: \.isNamedReport) && present.source == stated.source
      && (contains(where: \.isUnnamedReport) || present.isWithdrawal)
      && new.edition?.isAddendum == false && stated.isOutdated(by: present)
  }

  /// Returns the reports that apply below a narrower level, those of that level first. Its reports
  /// without an id hide those of these labels, unless only these have a source.
  func reports(joinedWith narrower: [Label]) -> [Label] {
    let own = narrower.filter(\.isReport)
    let hides =
      own.contains { !$0.isNamedReport }
      && (Statement(self).rank == nil || Statement(narrower).rank != nil
        || contains(where: \.isTextOfFile))
    let wider = filter { label in
      label.isReport && (label.isNamedReport || !hides) && !own.contains { $0.supersedes(label) }
    }
    return (own + wider).filter { !$0.value.isEmpty }
  }
}

extension [FileEntry] {
  /// Gives each long report in the files' labels its whole text, which `read` gets once for each.
  package mutating func completeReports(reading read: (Label) async throws -> String) async rethrows
  {
    var texts: [[UInt8]: String] = [:]
    for file in indices {
      for (at, label) in (self[file].metadata?.labels ?? []).enumerated() where label.isLongReport {
        if texts[label.textKey] == nil { texts[label.textKey] = try await read(label) }
        self[file].metadata?.labels[at] = Label(
          key: label.key, value: texts[label.textKey] ?? "", level: label.level,
          edition: label.edition)
      }
    }
  }
}
