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

  /// The text of a structured report, or nil if the object is no report of findings. A text above
  /// ``maximumReportBytes`` is cut a few bytes after that limit.
  public var reportText: String? {
    let classUID = dataSet.string(.classUID) ?? ""
    // Detections by software, key images and records of doses are no findings.
    let others = [50, 59, 65, 67, 68, 69, 73, 74, 75, 76].map { "\(DicomUID.storage)88.\($0)" }
    guard DicomUID.storageFamily(of: classUID) == DicomUID.reportFamily, !others.contains(classUID),
      !dataSet.isAnnotations
    else { return nil }
    var text = ""
    dataSet.appendContent(to: &text)
    return Self.report(from: text)
  }

  /// The PDF file that the DICOM object encapsulates, or nil if it has none.
  package var pdf: ArraySlice<UInt8>? {
    dataSet.bytes(.document).flatMap { $0.prefix(1024).contains("%PDF-".utf8) ? $0 : nil }
  }

  /// Returns a report's text without control characters, or nil if nothing is left. The result
  /// exceeds ``maximumReportBytes`` by a few bytes if the text does.
  package static func report(from text: String) -> String? {
    let text = text.printable(limit: maximumReportBytes + 8)
    return text.isEmpty ? nil : text
  }
}

extension DicomTag {
  static let referencedSeries = DicomTag(0x0008, 0x1115, .sq)
  static let units = DicomTag(0x0040, 0x08EA, .sq)
  static let relationship = DicomTag(0x0040, 0xA010, .cs)
  static let valueType = DicomTag(0x0040, 0xA040, .cs)
  static let conceptName = DicomTag(0x0040, 0xA043, .sq)
  static let textValue = DicomTag(0x0040, 0xA160, .ut)
  static let conceptCode = DicomTag(0x0040, 0xA168, .sq)
  static let measuredValue = DicomTag(0x0040, 0xA300, .sq)
  static let numericValue = DicomTag(0x0040, 0xA30A, .ds)
  static let predecessors = DicomTag(0x0040, 0xA360, .sq)
  static let evidence = DicomTag(0x0040, 0xA375, .sq)
  static let content = DicomTag(0x0040, 0xA730, .sq)
  static let document = DicomTag(0x0042, 0x0011, .ob)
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
  private var prose: String? {
    let whole = text(.textValue).drop { $0 == " " }
    let isData =
      ["{}", "[]", "<>"].contains("\(whole.prefix(1))\(whole.suffix(1))") || whole.hasPrefix("{\"")
    return whole.isEmpty || isData ? nil : String(whole)
  }

  fileprivate func appendContent(to text: inout String) {
    for item in items(.content) where item.string(.relationship) != "HAS OBS CONTEXT" {
      let measured = item.items(.measuredValue).first.map {
        "\($0.string(.numericValue) ?? "") \($0.items(.units).first?.string(.codeValue) ?? "")"
      }
      let code = item.items(.conceptCode).first?.string(.codeMeaning)
      let value = item.prose ?? code ?? measured
      if value != nil || !item.items(.content).isEmpty {
        let name = item.items(.conceptName).first?.string(.codeMeaning)
        text += [name, value].compactMap { $0 }.joined(separator: ": ") + "\n"
      }
      item.appendContent(to: &text)
    }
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
