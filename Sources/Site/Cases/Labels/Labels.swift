import Dicom
import Messages
import RPC
import SiteMessages
import Tables

/// The label keys that have a meaning, and the limits of labels (docs/formats/labels.md).
extension Label {
  /// The key of the label with which a person states the patient of a file that lacks this DICOM
  /// attribute, such as a PNG.
  public static let patient = "patient"
  /// The key of the label with which a person states the study of a file that lacks this DICOM
  /// attribute, such as a PNG.
  public static let study = "study"
  public static let report = "report"
  /// The key of the rulers and boxes that readers keep. They are no findings, and give no classes.
  public static let measurement = "measurement"
  public static let diagnosis = "diagnosis"
  /// The key of the label that gives a coded diagnosis in words. Unlike the code, this label never
  /// leaves its site.
  public static let words = "diagnosis_text"
  /// The key of the label for the coding system of the diagnosis.
  public static let system = "diagnosis_system"
  /// The key of the label that says where a diagnosis comes from, such as "report", "follow-up" or
  /// "pathology".
  public static let source = "diagnosis_source"
  /// The key of the label for the date of the diagnosis.
  public static let date = "diagnosis_date"
  /// The key of the label that says that a diagnosis was taken back by its source, such as a
  /// pathology report. To withdraw a diagnosis, set this label together with a label `diagnosis`
  /// that names the diagnosis to withdraw.
  public static let withdrawn = "diagnosis_withdrawn"

  public static let maximumCount = 64
  public static let maximumKeyBytes = 64
  public static let maximumValueBytes = 1024
  /// The size limit of all labels of a subject. The masters accept 64 KiB for them after padding.
  public static let maximumTotalBytes = 52 << 10

  /// The keys of the labels that together state a diagnosis: the diagnosis itself and its details,
  /// such as its source and date. These labels change together.
  public static var statementKeys: [String] { Statement.keys }

  /// The label keys that cannot have several values.
  public static let singleValued = Set([patient, study, system, source, date, withdrawn])

  /// Whether the label marks a frame or a part of one.
  public var hasPlace: Bool { frameNumber > 0 || box != nil }

  /// Returns whether the label marks a finding by a box on a frame, and `file` has that frame.
  public func isBox(on file: FileMetadata) -> Bool {
    box != nil && key != Self.measurement && frameNumber <= max(1, file.frames)
  }

  /// Returns the index of the frame that the label marks, from 0. A box without a frame lies on the
  /// file's middle frame.
  public func frame(of file: FileMetadata) -> UInt32 {
    frameNumber > 0
      ? frameNumber - 1 : UInt32(file.frameGeometry?.middles.first ?? Int(file.frames / 2))
  }

  /// Returns a copy of the label with the given level.
  public func at(_ level: SubjectLevel) -> Label {
    var label = self
    label.level = level
    return label
  }

  /// Converts a text as people write it in a spreadsheet into a label key: lower case, with
  /// underscores for spaces.
  public static func key(from text: String) -> String { InputTable.title(text) }

  /// The label in each spelling that tables have for its value, such as "true" for "yes". A code
  /// has only one.
  public var spellings: [Label] {
    if Self.singleValued.contains(key) || Self.statementKeys.contains(key) { return [self] }
    return CellWords.spellings(of: value).map { Label(key: key, value: $0) }
  }

  /// Whether the text is a valid date of the form YYYYMMDD, with or without hhmmss.
  static func isDate(_ text: String) -> Bool {
    UInt64(text) != nil && [8, 14].contains(text.count) && CalendarDay(text) != nil
  }

  /// Creates a label from a key and a value as a person has written them. The key is normalized:
  /// lower case, with underscores for spaces. The value is normalized if it is the source or the
  /// date of a diagnosis.
  public init(writtenKey: String, value: String) {
    switch Self.key(from: writtenKey) {
    case Self.source:
      let letters = value.lowercased().filter(\.isLetter)
      let known = Statement.sources.first { $0.filter(\.isLetter) == letters }
      self.init(key: Self.source, value: known ?? value.lowercased())
    case Self.date where !Self.isDate(value):
      self.init(key: Self.date, value: (try? TimeRange.day(value, of: ""))?.text ?? value)
    case let key: self.init(key: key, value: value)
    }
  }
}

extension [Label] {
  /// The value of the first label with the given key, or nil if there is none.
  public subscript(key: String) -> String? { first { $0.key == key }?.value }

  /// Returns the distinct values of the labels with the given key, in their order.
  public func values(of key: String) -> [String] {
    var seen: Set<String> = []
    return filter { $0.key == key && seen.insert($0.value).inserted }.map(\.value)
  }

  /// The labels that other sites may get: the diagnoses that are codes (one word such as C71.1),
  /// with their coding system and source. The list is empty if no diagnosis is a code.
  public var codes: [Label] {
    let keys = [Label.diagnosis, Label.system, Label.source]
    let codes = filter { keys.contains($0.key) && $0.value.isCode }
    guard codes[Label.diagnosis] != nil else { return [] }
    return keys.sorted().flatMap { key in codes.values(of: key).map { Label(key: key, value: $0) } }
  }

  /// The labels as one line, such as "diagnosis=glioma grade=4". The patient, the report and the
  /// details of the diagnosis are left out, because they are shown elsewhere.
  public var text: String {
    let hidden = [Label.patient, Label.report] + Statement.keys.filter { $0 != Label.diagnosis }
    let shown = filter { $0.key == Label.diagnosis } + filter { $0.key != Label.diagnosis }
    return shown.filter { !hidden.contains($0.key) }.map { "\($0.key)=\($0.value)" }
      .joined(separator: " ")
  }

  /// All labels as one short line. A report has only its beginning, and a removal no value.
  public var preview: String {
    map { label in
      let mark = label.isDraft ? Label.draftMark : ""
      let value = (mark + label.value.prefix(60)).map { $0.isNewline ? " " : $0 }
      return "\(label.key)=\(value.isEmpty ? LabelColumns.removal : String(value))"
        + (label.value.dropFirst(60).isEmpty ? "" : "…")
    }.joined(separator: ", ")
  }

  /// Checks that the labels can be stored, and throws the reason if not.
  ///
  /// There may be 64 labels with 52 KiB in total. A key has 1 to 64 bytes, without capitals, spaces
  /// and "=". A value has at most 1 KiB. Reports may have 512 KiB together, and a long one counts
  /// only with its beginning. Boxes must not be empty, and the source and the date of a diagnosis
  /// must be valid.
  public func check() throws(UnusableLabels) {
    func require(_ holds: Bool, _ rule: @autoclosure () -> String) throws(UnusableLabels) {
      guard holds else { throw UnusableLabels(rule()) }
    }
    try require(
      count <= Label.maximumCount, "there are \(count) labels; the limit is \(Label.maximumCount)")
    var total = 0
    var reportBytes = 0
    var keys = Set<String>()
    for label in self {
      let key = label.key
      let size = label.value.utf8.count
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
      try require(label.hasValidEdition, "the edition of a report is invalid")
      if label.isReport { reportBytes += size }
      total += key.utf8.count + (label.isReport ? Swift.min(size, Label.reportHeadBytes) : size)
    }
    try require(
      reportBytes <= Label.maximumReportBytes,
      "the reports have \(reportBytes) bytes; the limit is \(Label.maximumReportBytes)")
    try require(
      total <= Label.maximumTotalBytes,
      "the labels have \(total) bytes; the limit is \(Label.maximumTotalBytes)")
  }

  /// Checks labels that a person or a program sends, and throws the reason if they cannot be stored
  /// or are ambiguous.
  public func checkAsChange() throws(UnusableLabels) {
    try check()
    guard !contains(where: { $0.isLongReport || $0.isTextOfFile }) else {
      throw UnusableLabels("a report must be sent with its whole text")
    }
    guard Statement.isYes(self[Label.withdrawn] ?? "") != nil else {
      throw UnusableLabels("\(Label.withdrawn) must be yes or no")
    }
  }

  /// The size of the keys and values, with the editions of reports, in bytes.
  public var sizeBytes: Int {
    reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count + $1.detailBytes }
  }
}

extension FileMetadata {
  /// Returns the file's labels that may appear in a summary of similar cases, which is filed with
  /// another patient's images: the known diagnoses, with their coding system and source,
  /// and the labels with the given keys. Labels whose value identifies the patient are left out.
  public func summaryLabels(adding keys: Set<String>) -> [Label] {
    let harmless = labels.filter { !namesPatient($0.value) }
    let known = harmless.filter {
      [Label.diagnosis, Label.system, Label.source].contains($0.key) && Diagnosis.isKnown($0.value)
    }
    return harmless.filter {
      keys.contains($0.key) || known[Label.diagnosis] != nil && known.contains($0)
    }
  }

  /// Whether the text contains the patient's name or id, the accession number, or the date of the
  /// birth or the study in any spelling.
  public func namesPatient(_ text: String) -> Bool {
    let dicom = dicom ?? DicomAttributes()
    if TrueDays([dicom.studyDate, dicom.birthDate]).occur(in: Phrase(text)) { return true }
    let names = dicom.patientName.split { !$0.isLetter }.map(String.init)
    let own = names + patientIDs + [dicom.accession, dicom.birthDate]
    let text = text.lowercased()
    let words = text.split { !$0.isLetter && !$0.isNumber }
    // Short values occur in codes by chance.
    return own.map { $0.lowercased() }.contains { value in
      let isTelling = value.count > (value.allSatisfy(\.isLetter) ? 1 : 2)
      return value == text || isTelling && words.contains(value[...])
        || value.count > 5 && text.contains(value)
    }
  }
}
