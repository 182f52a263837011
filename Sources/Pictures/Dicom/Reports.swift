/// A PACS's notice that objects must no longer be used (IHE Imaging Object Change Management).
public struct RejectionNote: Sendable, Equatable {
  public enum Reason: String, Sendable {
    case quality, patientSafety, wrongWorklistEntry, retentionExpired
  }

  public let reason: Reason
  public let instanceUIDs: [String]
}

extension DicomObject {
  /// The size limit of the text of a report, in bytes.
  public static let maximumReportBytes = 512 << 10
  private static let maximumPredecessors = 64
  private static let keyObjectSelection = DicomUID.storage + "88.59"

  /// The content of this DICOM object if it is a rejection note, with which a PACS declares that
  /// other objects must no longer be used. It is nil for all other objects, such as a selection of
  /// key images.
  public var rejectionNote: RejectionNote? {
    let reasons: [String: RejectionNote.Reason] = [
      "113001": .quality, "113037": .patientSafety, "113038": .wrongWorklistEntry,
      "113039": .retentionExpired,
    ]
    guard dataSet.string(.classUID) == Self.keyObjectSelection,
      let title = dataSet.items(.conceptName).first, title.string(.codingScheme) == "DCM",
      let reason = reasons[title.string(.codeValue) ?? ""]
    else { return nil }
    let series = dataSet.items(.evidence).flatMap { $0.items(.referencedSeries) }
    var seen: Set<String> = []
    let uids = (series + dataSet.items(.content)).flatMap { $0.items(.referencedInstances) }
      .compactMap { $0.string(.referencedInstanceUID) }
      .filter { DicomUID.isUsable($0) && seen.insert($0).inserted }
    return RejectionNote(reason: reason, instanceUIDs: uids)
  }

  /// The SOP Instance UIDs of the documents that this one replaces.
  public var predecessors: [String] {
    let uids = dataSet.items(.predecessors).flatMap { $0.items(.referencedSeries) }
      .flatMap { $0.items(.referencedInstances) }.compactMap { $0.string(.referencedInstanceUID) }
    return Array(uids.filter { (1...128).contains($0.utf8.count) }.suffix(Self.maximumPredecessors))
  }

  /// Returns the report in a structured report or an encapsulated PDF, or nil if the object has no
  /// text about findings and is no draft. A text above ``maximumReportBytes`` is cut a few bytes
  /// after that limit.
  ///
  /// - Parameter document: what a confined reader has found in the object's PDF file.
  public func report(document: PDFText? = nil) -> ReportRecord? {
    let classUID = dataSet.string(.classUID) ?? ""
    var record = ReportRecord(document?.text ?? "", isPartial: document?.isPartial == true)
    if DicomUID.isFindingsReport(classUID), !dataSet.isAnnotations {
      record = ContentTree(dataSet).record
    } else if pdf == nil {
      return nil
    }
    record.status = document?.isDraft == true ? .preliminary : reportStatus
    record.time = reportTime
    guard record.sections.isEmpty else { return record }
    // Handovers must know that the file is a draft.
    record.isPartial = true
    return record.status == .preliminary && pdf != nil ? record : nil
  }

  /// The status that the flags of a document state. Any flag that denies it keeps the document from
  /// being final.
  public var reportStatus: ReportRecord.Status? {
    let flags = [DicomTag.completion, .verification, .preliminary].compactMap {
      dataSet.string($0)
    }
    if flags.contains(where: ["PARTIAL", "UNVERIFIED", "PRELIMINARY"].contains) {
      return .preliminary
    }
    return flags.contains("VERIFIED") || flags.contains("FINAL") ? .final : nil
  }

  /// The time of the last verification, or else that of the content.
  private var reportTime: String {
    let verified = dataSet.items(.verifyingObservers).compactMap { $0.string(.verifiedAt) }.max()
    let made = dataSet.string(.documentDate).map { $0 + (dataSet.string(.documentTime) ?? "") }
    let digits = String((verified ?? made ?? "").prefix { $0.isASCII && $0.isNumber })
    if digits.count <= 8 { return digits.count == 8 ? digits : "" }
    return String((digits + "000000").prefix(14))
  }

  /// The PDF file that the DICOM object encapsulates, or nil if it has none.
  package var pdf: ArraySlice<UInt8>? {
    dataSet.bytes(.document).flatMap { $0.prefix(1024).contains("%PDF-".utf8) ? $0 : nil }
  }
}

extension DicomUID {
  /// Whether objects of a SOP class may have a report: structured reports and PDF files.
  public static func mayHaveReport(_ classUID: String) -> Bool {
    isFindingsReport(classUID) || isPDF(classUID)
  }

  public static func isPDF(_ classUID: String) -> Bool { classUID == storage + "104.1" }

  fileprivate static func isFindingsReport(_ classUID: String) -> Bool {
    // Detections by software, key images and records of doses are no findings.
    let others = [50, 59, 65, 67, 68, 69, 73, 74, 75, 76].map { "\(storage)88.\($0)" }
    return storageFamily(of: classUID) == reportFamily && !others.contains(classUID)
  }
}

extension DicomTag {
  static let referencedSeries = DicomTag(0x0008, 0x1115, .sq)
  static let units = DicomTag(0x0040, 0x08EA, .sq)
  static let relationship = DicomTag(0x0040, 0xA010, .cs)
  static let valueType = DicomTag(0x0040, 0xA040, .cs)
  static let conceptName = DicomTag(0x0040, 0xA043, .sq)
  static let continuity = DicomTag(0x0040, 0xA050, .cs)
  static let textValue = DicomTag(0x0040, 0xA160, .ut)
  static let conceptCode = DicomTag(0x0040, 0xA168, .sq)
  static let measuredValue = DicomTag(0x0040, 0xA300, .sq)
  static let numericValue = DicomTag(0x0040, 0xA30A, .ds)
  static let predecessors = DicomTag(0x0040, 0xA360, .sq)
  static let evidence = DicomTag(0x0040, 0xA375, .sq)
  static let content = DicomTag(0x0040, 0xA730, .sq)
  static let document = DicomTag(0x0042, 0x0011, .ob)
  fileprivate static let documentDate = DicomTag(0x0008, 0x0023, .da)
  fileprivate static let documentTime = DicomTag(0x0008, 0x0033, .tm)
  fileprivate static let verifiedAt = DicomTag(0x0040, 0xA030, .dt)
  fileprivate static let verifyingObservers = DicomTag(0x0040, 0xA073, .sq)
  static let completion = DicomTag(0x0040, 0xA491, .cs)
  static let verification = DicomTag(0x0040, 0xA493, .cs)
  fileprivate static let preliminary = DicomTag(0x0040, 0xA496, .cs)
}

extension DataSet {
  /// Whether a viewer has saved its drawings or its state as a structured report.
  fileprivate var isAnnotations: Bool {
    // The titles of a measurement report (PS3.16, CID 7021), and of a record of doses.
    let titles = ["126000", "126001", "126002", "126003", "125007", "113701"]
    let title = items(.conceptName).first
    if titles.contains(title?.string(.codeValue) ?? "") { return true }
    let names = "\(title?.string(.codeMeaning) ?? "") \(string(.seriesDescription) ?? "")"
    if Vocabulary.words(in: names).contains(where: { $0.hasPrefix("ANNOTATION") }) { return true }
    let all = contentItems
    let isDrawn = all.contains { $0.string(.valueType)?.hasPrefix("SCOORD") == true }
    let hasSentence = all.contains { $0.prose?.split(separator: " ").count ?? 0 > 2 }
    return !hasSentence && (isDrawn || all.contains { $0[.textValue] != nil && $0.prose == nil })
  }

  private var contentItems: [DataSet] { items(.content).flatMap { [$0] + $0.contentItems } }

  /// The text of an item, unless it is JSON or XML.
  var prose: String? {
    let whole = text(.textValue).drop { $0 == " " }
    let isData =
      ["{}", "[]", "<>"].contains("\(whole.prefix(1))\(whole.suffix(1))") || whole.hasPrefix("{\"")
    return whole.isEmpty || isData ? nil : String(whole)
  }
}

extension String {
  /// At most `limit` bytes, without control characters, empty lines and repeated spaces.
  func printable(limit: Int) -> String {
    var result = ""
    var gap = ""
    for scalar in unicodeScalars {
      if scalar == "\n" || scalar == "\r" {
        gap = "\n"
      } else if scalar.value <= 0x20 || (0x7F...0xA0).contains(scalar.value) {
        if gap.isEmpty { gap = " " }
      } else {
        let next = (result.isEmpty ? "" : gap) + String(scalar)
        if result.utf8.count + next.utf8.count > limit { break }
        result += next
        gap = ""
      }
    }
    return result
  }
}
