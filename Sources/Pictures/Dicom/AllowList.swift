/// Builds a data set from the attributes that may leave the site. All others are left out.
struct AllowList {
  private enum Treatment: Substring {
    /// Copy the value if it is well-formed. A code string keeps its known values.
    case keep
    /// Filter a sequence, check a text, shift a date or a time, or replace a UID.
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

  static let removed = "REMOVED"

  let original: DicomSummary
  let values: PatientValues
  let keys: Pseudonymiser
  let check: TextCheck
  /// The start of the study in seconds after midnight.
  let studySeconds: Int?
  /// Whether the result has a private attribute.
  private(set) var hasPrivate = false
  /// Whether the result has a text that is not ASCII.
  private(set) var needsUnicode = false

  init(for original: DicomSummary, _ values: PatientValues, _ keys: Pseudonymiser) {
    self.original = original
    self.values = values
    self.keys = keys
    check = TextCheck(values: values)
    studySeconds = Self.time(in: original.studyTime[...])?.seconds
  }

  /// Whether the object is a segmentation, a parametric map or an object of radiotherapy. The
  /// table does not have the attributes that give their pixels a meaning.
  static func dropsDefinition(of summary: DicomSummary) -> Bool {
    [30, 66, 481].contains(DicomUID.storageFamily(of: summary.classUID))
      || ["SEG", "RTDOSE"].contains(summary.modality)
  }

  mutating func apply(to set: DataSet) throws(StaysAtSite) -> DataSet {
    var result = DataSet()
    result.isBigEndian = set.isBigEndian
    var blocks: [UInt32: [UInt32: SafePrivate.Entry]] = [:]
    for element in set.elements {
      let number = element.tag.number
      if element.tag.group % 2 == 0 {
        try add(element, of: set, to: &result)
      } else if number & 0xFF00 == 0 {
        blocks[number] = SafePrivate.block(of: DicomTag(number: number, .lo), in: set)
      } else if case let creator = number & 0xFFFF_0000 | number >> 8 & 0xFF,
        let entry = blocks[creator]?[number & 0xFF]
      {
        let tag = DicomTag(number: number, entry.vr)
        try add(private: tag, entry, of: set, to: &result)
        guard result[tag] != nil else { continue }
        let name = DicomTag(number: creator, .lo)
        result.set(name, set.string(name) ?? "")
        hasPrivate = true
      }
    }
    return result
  }

  private mutating func add(_ element: DataSet.Element, of set: DataSet, to result: inout DataSet)
    throws(StaysAtSite)
  {
    if element.tag == .imageComments, let text = set.string(.imageComments),
      SafePrivate.isDiffusionComment(text)
    {
      return result.set(.imageComments, text)
    }
    guard let (treatment, vr) = Self.rules[element.tag.number] else { return }
    let tag = DicomTag(number: element.tag.number, vr)
    switch (treatment, element.value) {
    case (.empty, _): result.set(tag, "")
    case (.dummy, _) where set.string(tag) == nil: result.set(tag, "")
    case (.dummy, _): result.set(tag, vr == .tm ? "000000" : Self.removed)
    case (.clean, _) where vr == .sq: result.set(tag, items: try items(tag, of: set))
    case (.clean, .bytes(let bytes)) where vr == .ob:
      guard let profile = ColourProfile.cleaned(bytes) else { return }
      if values.occur(in: profile[...]) { throw .namesPatient(attribute: tag) }
      result.set(tag, bytes: profile)
    case (.clean, .bytes):
      let text = set.string(tag).map { clean($0, tag, in: set) } ?? ""
      if text.utf8.contains(where: { $0 >= 0x80 }) { needsUnicode = true }
      result.set(tag, text)
    case (.keep, .bytes(let bytes)) where vr == .cs:
      if let codes = clean(codes: bytes, tag, in: set) { result.set(tag, codes) }
    case (.keep, .bytes(let bytes)):
      if let number = renumbered(tag, in: set) { return result.set(tag, number) }
      copy(bytes, tag, of: set, to: &result)
      try requireHarmless(tag, in: result)
    default: return
    }
  }

  private mutating func add(
    private tag: DicomTag, _ entry: SafePrivate.Entry, of set: DataSet, to result: inout DataSet
  ) throws(StaysAtSite) {
    if entry.vr == .sq { return result.set(tag, items: try items(tag, of: set)) }
    guard let bytes = set.bytes(tag), let found = set.type(of: tag) else { return }
    switch entry.vr {
    case .ob:
      if let header = SiemensHeader.cleaned(bytes, check) { result.set(tag, bytes: header) }
    case .cs, .lo:
      guard let text = set.string(tag), text.utf8.count <= 64, text.allSatisfy(\.isASCII),
        check.admits(text, as: .device)
      else { return }
      result.set(tag, text)
    default:
      // A value without a type is little endian in any file.
      let isTyped = found != .un && found != .ob
      let stated = DicomTag(number: tag.number, isTyped ? found : entry.vr)
      let expected = SafePrivate.Entry(vr: stated.vr, count: entry.count)
      let bytes = SafePrivate.withoutFlags(bytes, expected)
      guard isTyped || !set.isBigEndian || entry.vr.isText,
        SafePrivate.fits(bytes, expected, isBigEndian: set.isBigEndian)
      else { return }
      result[stated] = .bytes(bytes)
      try requireHarmless(stated, in: result)
    }
  }

  private mutating func items(_ tag: DicomTag, of set: DataSet) throws(StaysAtSite) -> [DataSet] {
    var items: [DataSet] = []
    for item in set.items(tag) where item.isBigEndian == set.isBigEndian {
      items.append(try apply(to: item))
    }
    return items
  }

  private func copy(
    _ bytes: ArraySlice<UInt8>, _ tag: DicomTag, of set: DataSet, to result: inout DataSet
  ) {
    if let type = Self.type(of: bytes, found: set.type(of: tag) ?? .un, expected: tag.vr) {
      result[DicomTag(number: tag.number, type)] = .bytes(bytes)
    } else if case let numbers = set.numbers(tag).compactMap({ Int(exactly: $0) }), !numbers.isEmpty
    {
      // Pictures are made from numbers of the wrong type too, and must not change.
      if tag.vr == .ds || tag.vr == .is {
        result.set(tag, numbers.map(String.init).joined(separator: "\\"))
      }
      if tag.vr == .us { result.set(tag, numbers[0]) }
    }
  }

  /// The form of a copied value is right, but its content is the sender's. Without the value the
  /// picture could mean something else, so the whole object stays.
  private func requireHarmless(_ tag: DicomTag, in result: DataSet) throws(StaysAtSite) {
    guard let bytes = result.bytes(tag),
      values.occur(in: bytes, as: tag.vr, isBigEndian: result.isBigEndian)
    else { return }
    throw .namesPatient(attribute: tag)
  }

  /// The type to write, or nil if the value is not what its tag promises.
  private static func type(
    of bytes: ArraySlice<UInt8>, found: ValueRepresentation, expected: ValueRepresentation
  ) -> ValueRepresentation? {
    let isValid: Bool
    switch expected {
    // A date such as 2026-03-17 has only the characters of numbers.
    case .ds, .is: isValid = bytes.numbers(as: expected, isBigEndian: false) != nil
    case .ui: isValid = DicomUID.isValid(String(decoding: bytes.unpadded.prefix(65), as: UTF8.self))
    case .us, .ss, .ow:
      // The standard lets several attributes have any of these types.
      guard bytes.count % 2 == 0, [.us, .ss, .ow, .un].contains(found) else { return nil }
      return found
    default: isValid = (found == expected || found == .un) && bytes.count % 4 == 0
    }
    return isValid ? expected : nil
  }
}

extension DicomTag {
  fileprivate static let imageComments = DicomTag(0x0020, 0x4000, .lt)
}
