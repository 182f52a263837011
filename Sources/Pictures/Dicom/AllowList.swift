/// Builds a data set from the attributes that may leave the site. All others are left out.
struct AllowList {
  private enum Treatment: Substring {
    /// Copy the value if it is well-formed.
    case keep
    /// Filter a sequence or a text, shift a date, or replace a UID.
    case clean
    case empty
    case dummy
  }

  private static let rules: [UInt32: (Treatment, ValueRepresentation)] = {
    var rules: [UInt32: (Treatment, ValueRepresentation)] = [:]
    for line in table.split(separator: "\n") {
      let words = line.split(separator: " ")
      guard let treatment = Treatment(rawValue: words[0]),
        let vr = ValueRepresentation(ArraySlice(words[1].utf8))
      else { preconditionFailure("the allow-list has a wrong line: \(line)") }
      for tag in words[2...].compactMap({ UInt32($0, radix: 16) }) { rules[tag] = (treatment, vr) }
    }
    return rules
  }()

  private static let removed = "REMOVED"
  private static let publicSchemes: Set = ["DCM", "SCT", "SRT", "SNM3", "UCUM", "LN"]

  private let original: DicomSummary
  private let values: PatientValues
  private let keys: Pseudonymiser
  /// The words of the patient's name and id. They are removed even if the vocabulary allows them,
  /// because a patient can be called Hand or Post.
  private let nameWords: Set<String>

  init(for original: DicomSummary, _ values: PatientValues, _ keys: Pseudonymiser) {
    self.original = original
    self.values = values
    self.keys = keys
    nameWords = Set(
      Vocabulary.words(in: "\(original.patientName) \(Patient.id(from: original.patientID))"))
  }

  /// Whether the object is a segmentation, a parametric map or an object of radiotherapy. The
  /// table does not have the attributes that give their pixels a meaning.
  static func dropsDefinition(of summary: DicomSummary) -> Bool {
    [30, 66, 481].contains(DicomUID.storageFamily(of: summary.classUID))
      || ["SEG", "RTDOSE"].contains(summary.modality)
  }

  func apply(to set: DataSet) throws(StaysAtSite) -> DataSet {
    var result = DataSet()
    result.isBigEndian = set.isBigEndian
    for element in set.elements {
      guard let (treatment, vr) = Self.rules[element.tag.number] else { continue }
      let tag = DicomTag(number: element.tag.number, vr)
      switch (treatment, element.value) {
      case (.empty, _): result.set(tag, "")
      case (.dummy, _) where set.string(tag) == nil: result.set(tag, "")
      case (.dummy, _): result.set(tag, vr == .tm ? "000000" : Self.removed)
      case (.clean, _) where vr == .sq:
        let items = set.items(tag).filter { $0.isBigEndian == set.isBigEndian }
        result.set(tag, items: try items.map { item throws(StaysAtSite) in try apply(to: item) })
      case (.clean, .bytes): result.set(tag, set.string(tag).map { clean($0, tag, in: set) } ?? "")
      case (.keep, .bytes(let bytes)):
        if let type = Self.type(of: bytes, found: element.tag.vr, expected: vr) {
          result[DicomTag(number: tag.number, type)] = element.value
        } else if case let numbers = set.numbers(tag).compactMap({ Int(exactly: $0) }),
          !numbers.isEmpty
        {
          // Pictures are made from numbers of the wrong type too, and must not change.
          if vr == .ds || vr == .is {
            result.set(tag, numbers.map(String.init).joined(separator: "\\"))
          }
          if vr == .us { result.set(tag, numbers[0]) }
        }
      default: continue
      }
      // The form of these values is right, but their content is the sender's.
      if treatment == .keep || tag == .codeValue, let bytes = result.bytes(tag),
        values.occur(in: bytes, as: vr)
      {
        throw .namesPatient(attribute: tag)
      }
    }
    return result
  }

  /// The type to write, or nil if the value is not what its tag promises.
  private static func type(
    of bytes: ArraySlice<UInt8>, found: ValueRepresentation, expected: ValueRepresentation
  ) -> ValueRepresentation? {
    let isValid: Bool
    switch expected {
    case .ds, .is: isValid = bytes.isNumericText
    case .cs:
      isValid = bytes.unpadded.allSatisfy {
        $0.isCapital || $0.isDigit || " _-/\\".utf8.contains($0)
      }
    case .ui: isValid = DicomUID.isValid(String(decoding: bytes.unpadded.prefix(65), as: UTF8.self))
    case .us, .ss, .ow:
      // The standard lets several attributes have any of these types.
      guard bytes.count % 2 == 0, [.us, .ss, .ow, .un].contains(found) else { return nil }
      return found
    default: isValid = (found == expected || found == .un) && bytes.count % 4 == 0
    }
    return isValid ? expected : nil
  }

  private func clean(_ text: String, _ tag: DicomTag, in set: DataSet) -> String {
    switch tag.vr {
    case .ui:
      return text.split(separator: "\\").prefix(8).map { keys.keyed(uid: String($0)) }
        .joined(separator: "\\")
    case .da, .dt:
      // A date far from the study may be publicly known, and would then reveal the shift.
      guard let study = CalendarDay(original.studyDate) else { return "" }
      let isNear = CalendarDay(text).map { abs($0.number - study.number) <= 30 } ?? false
      return keys.shifted(date: isNear ? text : original.studyDate, of: original)
    default: break
    }
    if tag == .codeValue || tag == .codingScheme {
      let isPublic = Self.publicSchemes.contains(set.string(.codingScheme) ?? "")
      return isPublic && text.utf8.count <= 16 ? text : Self.removed
    }
    // These decide how a CT looks, so they stay even if the patient has such a name.
    if tag == .rescaleType, let unit = set.rescaleType, ["HU", "US"].contains(unit) { return unit }
    let stackID = DicomTag(0x0020, 0x9056, .sh)
    if tag == stackID, let number = UInt8(text) { return String(number) }
    var words = Vocabulary.words(in: text).filter {
      Vocabulary.allowed.contains($0) && !nameWords.contains($0)
    }
    let limit = tag.vr == .sh || tag.vr == .cs ? 16 : 64
    words = Array(words.prefix(16))
    while words.reduce(-1, { $0 + 1 + $1.utf8.count }) > limit { words.removeLast() }
    let mayBeEmpty = tag == .seriesDescription || tag == .bodyPart
    return words.isEmpty && !mayBeEmpty ? Self.removed : words.joined(separator: " ")
  }
}
