import Base
import Cases
import Dicom
import ImageCipher
import Keys
import Messages
import RPC
import SiteRules

/// The text of a report that is too long for a label (docs/formats/labels.md#long-reports).
///
/// The text has typed rows of its own, which come with no record. Only its label has the key that
/// names and opens them. Masters drop them with the last row that has such a label.
public struct LongReport: Sendable {
  /// The label that stands for the text.
  public let label: Label
  private let text: String

  /// The size of the text in one row. All rows of a report fit into one commit.
  private static let partBytes = 60 << 10

  /// Creates the stored form of a label. Returns nil if the label can hold its value itself.
  public init?(_ whole: Label, naming: SiteNaming) {
    guard whole.isReport, whole.value.utf8.count > Label.inlineReportBytes else { return nil }
    var label = whole
    label.value = whole.value.shortened(toBytes: Label.reportHeadBytes) + Label.reportHeadMark
    label.textKey = naming.key(ofReport: whole.value)
    label.textBytes = UInt32(clamping: whole.value.utf8.count)
    self.label = label
    text = whole.value
  }

  /// Returns the first versions of the rows with the text.
  public func rows() -> [PlainRow] {
    let bytes = Array(text.utf8)
    let key = SecretBytes(label.textKey)
    return Self.rowNames(of: label).enumerated().map { number, name in
      let part = Array(bytes.dropFirst(number * Self.partBytes).prefix(Self.partBytes))
      let sealed = SealedRecord.seal(
        part, key: key, authenticating: name.id, entropy: Runtime.entropy)
      var row = PlainRow(name)
      row.set(ReportPart(sealed: sealed), parent: nil, tokens: [label].references)
      return row
    }
  }

  /// Returns the names of the rows with the text of a label, in order.
  public static func rowNames(of label: Label) -> [RowName] {
    guard label.textKey.count == KeyRing.keyBytes, label.textBytes <= Label.maximumReportBytes
    else { return [] }
    return (0..<Int(label.textBytes).roundedUp(to: partBytes) / partBytes).map {
      ReportPart.rowType.name(for: label.textKey + [UInt8($0)])
    }
  }

  /// Returns the whole text of a label, or nil if one of its rows is missing or does not open.
  public static func text(of label: Label, in rows: [SealedRow], _ cipher: RowCipher) -> String? {
    var bytes: [UInt8] = []
    for name in rowNames(of: label) {
      guard let row = rows.first(where: { $0.name == name }),
        let sealed = (try? cipher.open(row))?.value(ReportPart.self)?.sealed,
        let part = SealedRecord.open(
          sealed, key: SecretBytes(label.textKey), authenticating: name.id)
      else { return nil }
      bytes += part
    }
    return bytes.isEmpty || bytes.count != label.textBytes
      ? nil : String(validating: bytes, as: UTF8.self)
  }

  /// Returns the labels of the long reports in records of the own site, each text once. It opens
  /// only the rows and summaries that are large enough for the beginning of such a report.
  public static func labels(in records: [ObjectRecord], at site: String, keys: KeyRing) -> [Label] {
    guard !keys.opensOnlyPseudonymised else { return [] }
    let cipher = RowCipher(site: site, keys: keys)
    var labels: [Label] = []
    var seen: Set<[UInt8]> = []
    for record in records where record.site == site {
      for row in record.rows
      where row.kind == .labels && row.sealed.count > Label.reportHeadBytes
        && seen.insert(row.sealed).inserted
      {
        labels += (try? cipher.open(row))?.content.labels.filter(\.isLongReport) ?? []
      }
      guard record.pictures.isEmpty, record.sealedSummary.count > Label.reportHeadBytes else {
        continue
      }
      let own = (try? CaseView(record, keys: keys))?.summary.common?.labels ?? []
      labels += own.filter(\.isLongReport)
    }
    return labels.filter { seen.insert($0.textKey).inserted }
  }

  /// The error for a report whose rows cannot be read.
  public static let unreadable = PipelineError.sealBroken("the text of a long report")
}

extension [Label] {
  /// The tokens of the rows of the long reports, for the facts of the row that has these labels.
  public var references: [[UInt8]] {
    Set(compactMap { LongReport.rowNames(of: $0).first?.id })
      .sorted { $0.lexicographicallyPrecedes($1) }
  }

  /// Returns the labels as they are stored, and the long reports whose rows must be stored first.
  public func storedForm(_ naming: SiteNaming) -> (labels: [Label], reports: [LongReport]) {
    let reports = map { LongReport($0, naming: naming) }
    return (zip(self, reports).map { $1?.label ?? $0 }, reports.compactMap { $0 })
  }

  /// Returns the labels for a row. Throws if they exceed its limits.
  public func fittingRow() throws(PipelineError) -> [Label] {
    try checkInPipeline()
    guard sizeBytes <= Label.maximumTotalBytes else {
      throw .unusableLabels(
        "labels and short reports have \(sizeBytes) bytes; the limit is \(Label.maximumTotalBytes)")
    }
    return self
  }
}

extension Label {
  /// Creates the label with the report in a structured report or a PDF, as far as the limit allows.
  public init(report: ReportRecord, of file: DicomObject) {
    var label = Label(report: report, id: file.summary.instanceUID.shortened(toBytes: 256))
    label.edition?.isOfFile = true
    label.edition?.replaces = file.predecessors
    self = label.cut(toBytes: Self.maximumReportBytes)
  }

  /// Ends a longer text with the mark by which a search knows that it has not read all.
  fileprivate func cut(toBytes limit: Int) -> Label {
    guard value.utf8.count > limit else { return self }
    var label = self
    label.value =
      value.shortened(toBytes: limit - Self.reportHeadMark.utf8.count) + Self.reportHeadMark
    label.edition?.isPartial = true
    return label
  }
}

extension SiteRows {
  /// Reads the rows with the text of a long report from the leader. Missing rows are left out.
  public func rows(ofReport label: Label, _ context: CallContext) async throws -> [SealedRow] {
    var rows: [SealedRow] = []
    for name in LongReport.rowNames(of: label) {
      let request = ReadRowsRequest(selection: .kind(.typed), id: name.id)
      rows += try await read(request, context).rows.filter { $0.name == name }.prefix(1)
    }
    return rows
  }
}
