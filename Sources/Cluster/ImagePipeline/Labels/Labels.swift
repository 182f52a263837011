import Dicom
import Messages
import RPC

/// Keys with a meaning, and the limits of labels (docs/formats/labels.md).
extension Label {
  /// Name the patient and the study of a file that does not.
  public static let (patient, study) = ("patient", "study")
  public static let report = "report"
  public static let diagnosis = "diagnosis"
  /// A coded diagnosis in words. Unlike the code, it never leaves its site.
  public static let words = "diagnosis_text"
  /// The coding system, the evidence and the date of the diagnosis.
  public static let (system, source, date) = (
    "diagnosis_system", "diagnosis_source", "diagnosis_date"
  )
  /// Its source has taken the diagnosis back. In a change, `diagnosis` says which one.
  public static let withdrawn = "diagnosis_withdrawn"

  public static let maximumCount = 64
  public static let maximumKeyBytes = 64
  public static let maximumValueBytes = 1024
  /// Longer reports are cut, because each record of a study comes with its labels.
  public static let maximumReportBytes = 8 << 10
  /// The masters accept 64 KiB for the padded labels of a subject.
  static let maximumTotalBytes = 52 << 10

  /// The keys of a diagnosis with its evidence, which change together.
  public static var statementKeys: [String] { Statement.keys }

  /// The keys that cannot have several values.
  public static let singleValued = Set([patient, study, report, system, source, date, withdrawn])

  /// Whether the label marks a frame or a part of one.
  public var hasPlace: Bool { frameNumber > 0 || box != nil }

  /// Whether it has a box on a frame that the file has.
  public func isBox(on file: FileMetadata) -> Bool {
    box != nil && frameNumber <= max(1, file.frames)
  }

  /// The marked frame, from 0. A box without a frame lies on the middle one.
  public func frame(of file: FileMetadata) -> UInt32 {
    frameNumber > 0
      ? frameNumber - 1 : UInt32(file.frameGeometry?.middles.first ?? Int(file.frames / 2))
  }

  /// The same label, as one of a level.
  public func at(_ level: SubjectLevel) -> Label {
    var label = self
    label.level = level
    return label
  }

  /// The key in lower case, with underscores for spaces, as people write it in a spreadsheet.
  public static func key(from text: String) -> String {
    text.lowercased().split(whereSeparator: \.isWhitespace).joined(separator: "_")
  }

  /// YYYYMMDD, with or without hhmmss.
  static func isDate(_ text: String) -> Bool {
    UInt64(text) != nil && [8, 14].contains(text.count) && CalendarDay(text) != nil
  }

  /// A label as a person has written it.
  public init(writtenKey: String, value: String) {
    switch Self.key(from: writtenKey) {
    case Self.report: self.init(report: value)
    case Self.source: self.init(key: Self.source, value: value.lowercased())
    case Self.date where !Self.isDate(value):
      self.init(key: Self.date, value: CalendarDay(value)?.text ?? value)
    case let key: self.init(key: key, value: value)
    }
  }

  /// A report, cut to the limit.
  public init(report text: String) {
    // Leave room for the mark of the cut, so that the text is cut only once.
    let fits = text.utf8.count <= Self.maximumReportBytes
    self.init(
      key: Self.report, value: fits ? text : text.shortened(toBytes: Self.maximumReportBytes - 64))
  }
}

extension [Label] {
  /// The first value of a key.
  public subscript(key: String) -> String? { first { $0.key == key }?.value }

  /// The different values of a key, in their order.
  public func values(of key: String) -> [String] {
    var seen: Set<String> = []
    return filter { $0.key == key && seen.insert($0.value).inserted }.map(\.value)
  }

  /// Joins the labels of a narrower level, sorted by key. Its diagnosis hides the system, source
  /// and date of another one. A label without a value only hides.
  public func overridden(by narrower: [Label]) -> [Label] {
    if narrower.isEmpty { return self }
    var keys = Set(narrower.map(\.key))
    if keys.contains(Label.diagnosis) { keys.formUnion(Statement.keys) }
    let joined = filter { !keys.contains($0.key) } + narrower.filter { !$0.value.isEmpty }
    return joined.sorted { $0.key < $1.key }
  }

  /// The only labels that other sites may get: diagnoses of one word, with system and source.
  public var codes: [Label] {
    let keys = [Label.diagnosis, Label.system, Label.source]
    let codes = filter { keys.contains($0.key) && $0.value.isCode }
    guard codes[Label.diagnosis] != nil else { return [] }
    return keys.sorted().flatMap { key in codes.values(of: key).map { Label(key: key, value: $0) } }
  }

  /// "diagnosis=glioma grade=4", without the labels that have places of their own.
  public var text: String {
    let hidden = [Label.patient, Label.report] + Statement.keys.filter { $0 != Label.diagnosis }
    let shown = filter { $0.key == Label.diagnosis } + filter { $0.key != Label.diagnosis }
    return shown.filter { !hidden.contains($0.key) }.map { "\($0.key)=\($0.value)" }
      .joined(separator: " ")
  }

  /// Throws ``PipelineError/unusableLabels(_:)``.
  public func check() throws(PipelineError) {
    func require(_ holds: Bool, _ rule: @autoclosure () -> String) throws(PipelineError) {
      guard holds else { throw .unusableLabels(rule()) }
    }
    try require(
      count <= Label.maximumCount, "there are \(count) labels; the limit is \(Label.maximumCount)")
    var (total, keys) = (0, Set<String>())
    for label in self {
      let (key, size) = (label.key, label.value.utf8.count)
      try require(
        (1...Label.maximumKeyBytes).contains(key.utf8.count)
          && !key.utf8.contains { $0 <= 0x20 || $0 == 0x3D || (0x41...0x5A).contains($0) },
        "a key has 1 to \(Label.maximumKeyBytes) bytes, without capitals, spaces and '='")
      try require(
        keys.insert(key).inserted || !Label.singleValued.contains(key),
        "the key \(key) can have only one value")
      try require(label.box.map { $0.width > 0 && $0.height > 0 } ?? true, "a box is empty")
      try require(!label.value.utf8.contains(0), "the value of \(key) contains a zero byte")
      let limit = key == Label.report ? Label.maximumReportBytes : Label.maximumValueBytes
      try require(size <= limit, "the value of \(key) has \(size) bytes; the limit is \(limit)")
      try require(
        key != Label.source
          || (Statement.sources + [Statement.correction, ""]).contains(label.value),
        "\(key) must be pathology, follow-up or report")
      try require(
        key != Label.date || label.value.isEmpty || Label.isDate(label.value),
        "\(key) must be a date like 2026-03-01")
      total += key.utf8.count + size
    }
    try require(
      total <= Label.maximumTotalBytes,
      "the labels have \(total) bytes; the limit is \(Label.maximumTotalBytes)")
  }
}

extension FileMetadata {
  /// The labels that may enter the record of another patient: the shared ones, and those with
  /// these keys.
  public func summaryLabels(adding keys: Set<String>) -> [Label] {
    let harmless = labels.filter { !namesPatient($0.value) }
    let codes = harmless.codes
    return harmless.filter {
      keys.contains($0.key) || codes.contains(Label(key: $0.key, value: $0.value))
    }
  }

  /// Whether the text contains the patient's name, id or accession number.
  public func namesPatient(_ text: String) -> Bool {
    let dicom = dicom ?? DicomAttributes()
    let names = dicom.patientName.split { !$0.isLetter }.map(String.init)
    let own = names + patientIDs + [dicom.accession, dicom.birthDate]
    let (text, words) = (
      text.lowercased(), text.lowercased().split { !$0.isLetter && !$0.isNumber }
    )
    // Short values occur in codes by chance.
    return own.map { $0.lowercased() }.contains { value in
      let isTelling = value.count > (value.allSatisfy(\.isLetter) ? 1 : 2)
      return value == text || isTelling && words.contains(value[...])
        || value.count > 5 && text.contains(value)
    }
  }
}
