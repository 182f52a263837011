/// The type of a record in a DICOMDIR, and the attributes that it has (PS3.3 F.5).
struct DirectoryKeys: Sendable {
  private let type: String
  /// The keys that need a value. If a file has none, the record gets a placeholder.
  private var required: [DicomTag] = []
  /// The keys that must be present, and may be empty.
  private var present: [DicomTag] = []
  /// The keys that are copied if the file has them.
  private var copied: [DicomTag] = []

  static let patient = DirectoryKeys(
    type: "PATIENT", required: [.patientID], present: [.patientName], copied: [.birthDate, .sex])
  static let study = DirectoryKeys(
    type: "STUDY", required: [.studyDate, .studyTime, .studyUID, .studyID],
    present: [.studyDescription, .accession])
  static let series = DirectoryKeys(
    type: "SERIES", required: [.modality, .seriesUID, .seriesNumber],
    copied: [
      .seriesDescription, DicomTag(0x0008, 0x0080, .lo), DicomTag(0x0008, 0x0081, .st),
      DicomTag(0x0008, 0x1050, .pn),
    ])

  /// The longest value that is copied. Only a defective file has a longer one.
  private static let maximumValueBytes = 1024

  /// Returns the record for a file, without its offsets.
  ///
  /// - Parameter number: the place of the record among its siblings, counted from 1.
  func record(of set: DataSet, number: Int) -> DataSet {
    var record = DataSet([DicomTag(0x0004, 0x1430, .cs): type])
    for tag in [.characterSet] + required + present + copied {
      if tag.vr == .sq {
        let items = set.items(tag).map { $0.littleEndian() }
        if !items.isEmpty { record.set(tag, items: items) }
      } else if let bytes = set.littleEndianBytes(tag), bytes.count <= Self.maximumValueBytes,
        tag.vr.isText ? !bytes.unpadded.isEmpty : bytes.count == tag.vr.wordBytes
      {
        record.set(tag, bytes: Array(bytes))
      }
    }
    for tag in present where record[tag] == nil { record[tag] = .bytes([]) }
    for tag in required where record[tag] == nil { Self.supply(tag, in: &record, number: number) }
    if required.contains(.conceptName) { Self.addDocumentKeys(of: set, to: &record) }
    return record
  }

  /// Sets a placeholder, as the creator of a file-set must (PS3.11 D.3.3.1).
  private static func supply(_ tag: DicomTag, in record: inout DataSet, number: Int) {
    let texts: [DicomTag: String] = [
      .patientID: "NO-ID-\(number)", .modality: "OT", .completion: "PARTIAL",
      .verification: "UNVERIFIED", .mimeType: "application/octet-stream",
    ]
    switch tag.vr {
    case .da: record.set(tag, "19000101")
    case .tm: record.set(tag, "000000")
    case .is, .us, .ul: record.set(tag, tag == .numberOfFrames || tag.vr != .is ? 1 : number)
    case .sq:
      let title = DataSet([.codeValue: "0", .codingScheme: "99SFMEDIR", .codeMeaning: "Untitled"])
      record.set(tag, items: [title])
    default: record.set(tag, texts[tag] ?? (tag == .studyID ? "\(number)" : "UNKNOWN"))
    }
  }

  /// Adds what modifies the title of a structured document, and the time of its last verification
  /// (PS3.3 F.5.25).
  private static func addDocumentKeys(of set: DataSet, to record: inout DataSet) {
    let modifiers = set.items(.content).filter { $0.string(.relationship) == "HAS CONCEPT MOD" }
    if !modifiers.isEmpty { record.set(.content, items: modifiers.map { $0.littleEndian() }) }
    guard record.string(.verification) == "VERIFIED" else { return }
    let time = DicomTag(0x0040, 0xA030, .dt)
    let times = set.items(DicomTag(0x0040, 0xA073, .sq)).compactMap { $0.string(time) }
    record.set(time, times.max() ?? record.text(.contentDate))
  }
}

extension DirectoryKeys {
  /// The record of an image, with the further keys of PS3.11, tables D.3-2 and H.3-2.
  private static let image = DirectoryKeys(
    type: "IMAGE", required: [.instanceNumber],
    copied: [
      .imageType, .rows, .columns, .numberOfFrames, DicomTag(0x0008, 0x002A, .dt),
      DicomTag(0x0008, 0x1140, .sq), DicomTag(0x0018, 0x1800, .cs), DicomTag(0x0020, 0x0032, .ds),
      DicomTag(0x0020, 0x0037, .ds), DicomTag(0x0020, 0x0052, .ui), DicomTag(0x0020, 0x0200, .ui),
      DicomTag(0x0028, 0x0030, .ds), DicomTag(0x0028, 0x2112, .ds), DicomTag(0x0050, 0x0004, .cs),
    ])
  private static let dated: [DicomTag] = [
    .instanceNumber, .contentDate, .contentTime,
  ]
  private static let label = DicomTag(0x0070, 0x0080, .cs)
  private static let described = [DicomTag(0x0070, 0x0081, .lo), DicomTag(0x0070, 0x0084, .pn)]

  /// Chooses the record for the files of a SOP class. Unknown classes count as images.
  init(ofClass uid: String) {
    guard let family = DicomUID.storageFamily(of: uid) else {
      self = uid.hasPrefix("1.2.840.10008.5.1.4.34.") ? Self(type: "PLAN") : .image
      return
    }
    let parts = uid.dropFirst(DicomUID.storage.count).split(separator: ".").map { Int($0) ?? 0 }
    self = Self.keys(family: family, parts: parts)
  }

  private static func keys(family: Int, parts: [Int]) -> Self {
    func labelled(_ type: String) -> Self {
      Self(type: type, required: dated + [label], present: described)
    }
    switch (family, parts.dropFirst().first ?? 0) {
    case (4, 2):
      let points = [DicomTag(0x0028, 0x9001, .ul), DicomTag(0x0028, 0x9002, .ul)]
      return Self(
        type: "SPECTROSCOPY",
        required: dated + points + [.imageType, .numberOfFrames, .rows, .columns],
        copied: [DicomTag(0x0008, 0x9092, .sq)])
    case (11, _), (131, _), (9, 100):
      let created = [DicomTag(0x0070, 0x0082, .da), DicomTag(0x0070, 0x0083, .tm)]
      return Self(
        type: family == 9 ? "WF PRESENTATION" : "PRESENTATION",
        required: created + [.instanceNumber, label], present: described,
        copied: [.referencedSeries, DicomTag(0x0070, 0x0402, .sq)])
    case (9, _): return Self(type: "WAVEFORM", required: dated)
    case (66, 0): return Self(type: "RAW DATA", required: dated)
    case (66, 1), (66, 3): return labelled("REGISTRATION")
    case (66, 2): return labelled("FIDUCIAL")
    case (66, 5): return labelled("SURFACE")
    case (66, 6): return labelled("TRACT")
    case (67, _): return labelled("VALUE MAP")
    case (68, _): return Self(type: "SURFACE SCAN", required: dated)
    case (77, _) where parts == [77, 1, 5, 3]:
      return Self(type: "STEREOMETRIC", required: [.instanceNumber, label], present: described)
    case (88, 59): return Self(type: "KEY OBJECT DOC", required: dated + [.conceptName])
    case (88, _), (78, 6), (79, 1):
      return Self(
        type: "SR DOCUMENT", required: dated + [.conceptName, .completion, .verification])
    case (78, _), (80, 1): return labelled("MEASUREMENT")
    case (90, 1):
      return Self(
        type: "ASSESSMENT", required: [.instanceNumber, DicomTag(0x0008, 0x0012, .da)],
        present: [DicomTag(0x0008, 0x0013, .tm)])
    case (104, _):
      return Self(
        type: "ENCAP DOC", required: [.instanceNumber, .mimeType],
        present: dated.dropFirst() + [DicomTag(0x0042, 0x0010, .st), .conceptName],
        copied: [DicomTag(0x0040, 0xE001, .st)])
    case (481, let member): return radiotherapy(member)
    default: return image
    }
  }

  private static func radiotherapy(_ member: Int) -> Self {
    func keys(_ type: String, _ needed: DicomTag?, _ group: UInt16, date: UInt16, time: UInt16)
      -> Self
    {
      Self(
        type: type, required: [.instanceNumber, needed].compactMap { $0 },
        present: [DicomTag(group, date, .da), DicomTag(group, time, .tm)])
    }
    switch member {
    case 1, 23, 24: return image
    case 2:
      return Self(type: "RT DOSE", required: [.instanceNumber, DicomTag(0x3004, 0x000A, .cs)])
    case 3: return keys("RT STRUCTURE SET", DicomTag(0x3006, 2, .sh), 0x3006, date: 8, time: 9)
    case 5, 8: return keys("RT PLAN", DicomTag(0x300A, 2, .sh), 0x300A, date: 6, time: 7)
    case 4, 6, 7, 9: return keys("RT TREAT RECORD", nil, 0x3008, date: 0x0250, time: 0x0251)
    default:
      return Self(
        type: "RADIOTHERAPY", required: [.instanceNumber], present: described,
        copied: [DicomTag(0x3010, 0x0033, .sh), DicomTag(0x3010, 0x0034, .lo)])
    }
  }
}

extension DicomTag {
  fileprivate static let contentDate = DicomTag(0x0008, 0x0023, .da)
  fileprivate static let contentTime = DicomTag(0x0008, 0x0033, .tm)
  fileprivate static let mimeType = DicomTag(0x0042, 0x0012, .lo)
}
