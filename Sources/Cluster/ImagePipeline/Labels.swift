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

  public static let maximumCount = 64
  public static let maximumKeyBytes = 64
  public static let maximumValueBytes = 1024
  /// Longer reports are cut, because each file of a study may carry a copy.
  public static let maximumReportBytes = 8 << 10
  /// The masters accept 64 KiB for all that describes a file.
  static let maximumTotalBytes = 52 << 10

  /// The key in lower case, with underscores for spaces, as people write it in a spreadsheet.
  public static func key(from text: String) -> String {
    text.lowercased().split(whereSeparator: \.isWhitespace).joined(separator: "_")
  }

  /// A label as a person has written it.
  public init(writtenKey: String, value: String) {
    switch Self.key(from: writtenKey) {
    case Self.report: self.init(report: value)
    case Self.source: self.init(key: Self.source, value: value.lowercased())
    case Self.date: self.init(key: Self.date, value: CalendarDay(value)?.text ?? value)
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
  public subscript(key: String) -> String? { first { $0.key == key }?.value }

  /// "diagnosis=glioma grade=4", without the labels that have places of their own.
  public var text: String {
    let hidden = [Label.patient, Label.report, Label.words, Label.system, Label.source, Label.date]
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
      try require(keys.insert(key).inserted, "the key \(key) occurs twice")
      try require(!label.value.utf8.contains(0), "the value of \(key) contains a zero byte")
      let limit = key == Label.report ? Label.maximumReportBytes : Label.maximumValueBytes
      try require(size <= limit, "the value of \(key) has \(size) bytes; the limit is \(limit)")
      try require(
        key != Label.source || (Self.sources + [Self.correction, ""]).contains(label.value),
        "\(key) must be pathology, follow-up or report")
      try require(
        key != Label.date || label.value == CalendarDay(label.value)?.text ?? "",
        "\(key) must be a date like 2026-03-01")
      total += key.utf8.count + size
    }
    try require(
      total <= Label.maximumTotalBytes,
      "the labels have \(total) bytes; the limit is \(Label.maximumTotalBytes)")
  }

  /// The labels after a change, sorted by key. A label without a value removes its key.
  ///
  /// A new diagnosis replaces system, source and date of the old one. If it is weaker, only labels
  /// that do not belong to it are changed.
  public func changed(by changes: [Label]) -> [Label] {
    let ofDiagnosis = [Label.diagnosis, Label.words, Label.system, Label.source, Label.date]
    var labels = [String: Label](map { ($0.key, $0) }) { $1 }
    var changes = changes
    if changes.isWeaker(than: self) {
      changes.removeAll {
        ofDiagnosis.contains($0.key) || $0.key == Label.report && labels[$0.key] != nil
      }
    } else if let new = changes.first(where: { $0.key == Label.diagnosis }),
      new.value != self[Label.diagnosis]
    {
      for key in ofDiagnosis { labels[key] = nil }
      // Otherwise a repeated import would undo a person's correction.
      if self[Label.source] != nil, changes[Label.source] == nil, !new.value.isEmpty {
        labels[Label.source] = Label(
          key: Label.source, value: Self.correction, ofStudy: new.ofStudy)
        labels[Label.date] = first { $0.key == Label.date }
      }
    } else if changes[Label.diagnosis] == nil, changes[Label.report] != nil,
      self[Label.diagnosis] != nil
    {
      // The source of a mere text is not that of the diagnosis.
      changes.removeAll { ofDiagnosis.contains($0.key) }
    }
    for change in changes { labels[change.key] = change.value.isEmpty ? nil : change }
    return labels.values.sorted { $0.key < $1.key }
  }

  /// From the least to the most reliable.
  private static let sources = ["report", "follow-up", "pathology"]
  /// The source of a diagnosis by which a person has replaced one with a source.
  private static let correction = "correction"

  private func isWeaker(than present: [Label]) -> Bool {
    guard let new = evidence else { return false }
    guard present[Label.source] == Self.correction else {
      return present.evidence.map { new < $0 } ?? false
    }
    // Only a later result of pathology beats a correction.
    return new <= (Self.sources.count - 1, 1, present[Label.date] ?? "")
  }

  private var evidence: (source: Int, hasDiagnosis: Int, date: String)? {
    self[Label.source].flatMap(Self.sources.firstIndex).map {
      ($0, self[Label.diagnosis] == nil ? 0 : 1, self[Label.date] ?? "")
    }
  }
}

extension ImageTags {
  /// The DICOM patient id, or else the label `patient`. Empty if the patient is unknown.
  public var patient: String {
    [dicom?.patientID, labels[Label.patient]].compactMap { $0 }.first { !$0.isEmpty } ?? ""
  }

  /// The only labels that other sites get: a diagnosis of one word, with its system and source.
  var sharedLabels: [Label] {
    let codes = labels.filter { $0.value.isCode && !namesPatient($0.value) }
    guard codes[Label.diagnosis] != nil else { return [] }
    return codes.filter { [Label.diagnosis, Label.system, Label.source].contains($0.key) }
  }

  /// The labels that may enter the record of another patient: the shared ones, and those with
  /// these keys.
  public func summaryLabels(adding keys: Set<String>) -> [Label] {
    let shared = sharedLabels
    return labels.filter { shared.contains($0) || keys.contains($0.key) && !namesPatient($0.value) }
  }

  /// Whether the label `report` is the text of the file itself.
  public var isDocument: Bool {
    dicom != nil && width == 0 && labels.contains { $0.key == Label.report && !$0.ofStudy }
  }

  /// Whether the text contains the patient's name, id or accession number.
  public func namesPatient(_ text: String) -> Bool {
    let dicom = dicom ?? DicomTags()
    let names = dicom.patientName.split { !$0.isLetter }.map(String.init)
    let own = names + [dicom.patientID, dicom.accession, labels[Label.patient] ?? ""]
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
