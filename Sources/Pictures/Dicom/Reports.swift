/// A PACS's notice that objects must no longer be used (IHE Imaging Object Change Management).
public struct RejectionNote: Sendable, Equatable {
  public enum Reason: String, Sendable {
    case quality, patientSafety, wrongWorklistEntry, retentionExpired
  }

  public let reason: Reason
  public let instanceUIDs: [String]
}

extension DicomObject {
  static let maximumTextBytes = 16 << 10
  private static let keyObjectSelection = DicomUID.storage + "88.59"

  /// Nil for all other objects, such as a selection of key images.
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
      .filter { DicomUID.isValid($0) && seen.insert($0).inserted }
    return RejectionNote(reason: reason, instanceUIDs: uids)
  }

  /// The first 16 KiB of the text of a structured report or an encapsulated PDF.
  public var reportText: String? {
    let classUID = dataSet.string(.classUID) ?? ""
    // Key images and records of the radiation dose contain no findings.
    let others = [59, 67, 68, 73, 76].map { "\(DicomUID.storage)88.\($0)" }
    var text = ""
    switch DicomUID.storageFamily(of: classUID) {
    case DicomUID.reportFamily where !others.contains(classUID): dataSet.appendContent(to: &text)
    case DicomUID.documentFamily: text = PDFText.read(dataSet.bytes(.document) ?? [])
    default: break
    }
    text = text.printable(limit: Self.maximumTextBytes)
    return text.isEmpty ? nil : text
  }
}

extension DicomTag {
  static let referencedSeries = DicomTag(0x0008, 0x1115, .sq)
  static let units = DicomTag(0x0040, 0x08EA, .sq)
  static let relationship = DicomTag(0x0040, 0xA010, .cs)
  static let conceptName = DicomTag(0x0040, 0xA043, .sq)
  static let textValue = DicomTag(0x0040, 0xA160, .ut)
  static let conceptCode = DicomTag(0x0040, 0xA168, .sq)
  static let measuredValue = DicomTag(0x0040, 0xA300, .sq)
  static let numericValue = DicomTag(0x0040, 0xA30A, .ds)
  static let evidence = DicomTag(0x0040, 0xA375, .sq)
  static let content = DicomTag(0x0040, 0xA730, .sq)
  static let document = DicomTag(0x0042, 0x0011, .ob)
}

extension DataSet {
  fileprivate func appendContent(to text: inout String) {
    for item in items(.content) where item.string(.relationship) != "HAS OBS CONTEXT" {
      guard text.utf8.count < DicomObject.maximumTextBytes else { return }
      let measured = item.items(.measuredValue).first.map {
        "\($0.string(.numericValue) ?? "") \($0.items(.units).first?.string(.codeValue) ?? "")"
      }
      let code = item.items(.conceptCode).first?.string(.codeMeaning)
      let value = item.string(.textValue) ?? code ?? measured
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
    var (result, gap) = ("", "")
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
