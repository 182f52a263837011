/// What becomes of the single values that are not simply copied.
extension AllowList {
  /// Manufacturers, models, programs, sequences, kernels, filters, coils, units, private creators.
  private static let ofDevices: Set<UInt32> = [
    0x0008_0070, 0x0008_1090, 0x0018_0024, 0x0018_1020, 0x0018_1160, 0x0018_1210, 0x0018_1250,
    0x0018_1251, 0x0018_1401, 0x0018_9005, 0x0018_9041, 0x0018_9047, 0x0018_9050, 0x0018_9320,
    0x0018_9524, 0x0018_9525, 0x0018_9526, 0x0020_1040, 0x0020_9213, 0x0020_9238, 0x0028_1054,
    0x0028_3004, 0x0040_9210, 0x0054_1105,
  ]
  /// Stack ID and Optical Path Identifier, by which frames belong together.
  private static let identifiers: Set<UInt32> = [0x0020_9056, 0x0048_0106]
  /// Image Type, Frame Type and Scan Options, into which devices write what they like.
  private static let openCodes: Set<UInt32> = [0x0008_0008, 0x0008_9007, 0x0018_0022]
  /// The code strings that may be empty, or have empty places, unless the object is enhanced: Image
  /// Type, Scan Options, positions, orientation, laterality, and the flags for text and faces.
  private static let optionalCodes: Set<UInt32> = [
    0x0008_0008, 0x0018_0022, 0x0018_5100, 0x0018_5101, 0x0020_0020, 0x0020_0060, 0x0028_0301,
    0x0028_0302,
  ]
  private static let patientOrientation = DicomTag(0x0020, 0x0020, .cs)
  private static let acquisitionNumber = DicomTag(0x0020, 0x0012, .is)
  private static let protocolName = DicomTag(0x0018, 0x1030, .lo)
  private static let publicSchemes: Set = ["DCM", "SCT", "SRT", "SNM3", "99SDM", "UCUM", "LN"]
  private static let standardValues = Lexicon(
    [definedTerms, "MONOCHROME1 MONOCHROME2 YBR_FULL_422 00 01"]
      + ["ISO_10918_1 ISO_14495_1 ISO_15444_1 ISO_15444_15 ISO_18181_1"]
      // The terms of makers in the enhanced objects of MR.
      + ["ELLIPTICAL SMR_B1RMS SMR_BORELOCAL"]
  ).words

  func clean(_ text: String, _ tag: DicomTag, in set: DataSet) -> String {
    switch tag.vr {
    case .ui:
      return text.split(separator: "\\").prefix(8).map { keys.keyed(uid: String($0)) }
        .joined(separator: "\\")
    case .da: return shifted(date: text)
    case .dt:
      let date = shifted(date: text)
      return date.isEmpty ? "" : date + shifted(time: text.dropFirst(8), on: text)
    case .tm:
      // Series, acquisition and content have their dates 16 elements before their times.
      let date = tag.group == 8 ? set.string(DicomTag(number: tag.number - 0x10, .da)) : nil
      return shifted(time: text[...], on: date ?? original.studyDate)
    default: break
    }
    if tag == .codeValue || tag == .codingScheme { return clean(code: text, tag, in: set) }
    // These decide how a CT looks, so they stay even if the patient has such a name.
    if tag == .rescaleType, let unit = set.rescaleType, ["HU", "US"].contains(unit) { return unit }
    let isShort = text.utf8.count <= 256
    if Self.identifiers.contains(tag.number) {
      return isShort && check.admits(text, as: .device) ? text : keys.keyed(identifier: text)
    }
    if Self.ofDevices.contains(tag.number) {
      let parts = text.split(separator: "\\", omittingEmptySubsequences: false).map(String.init)
      guard isShort, !values.occur(inNumbersOf: Phrase(text)) else { return Self.removed }
      return parts.map { check.admits($0, as: .device) ? $0 : Self.removed }.joined(separator: "\\")
    }
    let isDescription = tag == .seriesDescription || tag == Self.protocolName
    if isShort, check.admits(text, as: isDescription ? .description : .code) { return text }
    return isDescription || tag == .bodyPart ? "" : Self.removed
  }

  /// Returns the values of a code string, each in its place. Returns nil if the bytes are no code
  /// string.
  ///
  /// An unknown value gets a placeholder, because many code strings must have a value.
  func clean(codes bytes: ArraySlice<UInt8>, _ tag: DicomTag, in set: DataSet) -> String? {
    let bytes = bytes.unpadded
    guard bytes.count <= 1024,
      bytes.allSatisfy({ $0.isCapital || $0.isDigit || " _-/\\".utf8.contains($0) })
    else { return nil }
    let isOpen = Self.openCodes.contains(tag.number)
    let mayBeEmpty = Self.optionalCodes.contains(tag.number) && !set.isEnhanced
    let unknown = mayBeEmpty ? "" : tag == .modality ? "OT" : Self.removed
    let parts = bytes.split(separator: 0x5C, omittingEmptySubsequences: false)
    let codes = parts.map { code -> String in
      let text = String(decoding: code.unpadded, as: UTF8.self)
      if Self.standardValues.contains(text) {
        return isOpen && values.isName(text) ? unknown : text
      }
      if tag == Self.patientOrientation, text.count <= 3, text.allSatisfy("APRLHF".contains) {
        return text
      }
      return text.isEmpty || check.admits(text, as: .code) ? text : unknown
    }
    let joined = codes.joined(separator: "\\")
    guard codes.count > 1, joined.utf8.contains(where: \.isDigit) else { return joined }
    // A date or an id may be spread over several values.
    let phrase = Phrase(codes.map { $0 == unknown ? "" : $0 }.joined(separator: "\\"))
    guard phrase.hasDate || values.occur(inNumbersOf: phrase) else { return joined }
    return codes.map { $0.utf8.contains(where: \.isDigit) ? unknown : $0 }.joined(separator: "\\")
  }

  private func clean(code text: String, _ tag: DicomTag, in set: DataSet) -> String {
    let scheme = set.string(.codingScheme) ?? ""
    guard Self.publicSchemes.contains(scheme) else { return Self.removed }
    if tag == .codingScheme { return text }
    let isCode =
      PublicCode.fits(text, scheme: scheme)
      ? !values.occur(in: ArraySlice(text.utf8), as: .sh)
      : text.utf8.count <= 16 && text.allSatisfy(\.isASCII) && check.admits(text, as: .device)
    return isCode ? text : Self.removed
  }

  /// Returns what replaces the number of a series, an acquisition or an instance that may be a
  /// date or an id, or nil if the value can be copied. A counter beside a true date stays.
  func renumbered(_ tag: DicomTag, in set: DataSet) -> String? {
    guard tag == .seriesNumber || tag == Self.acquisitionNumber || tag == .instanceNumber,
      let number = set.numbers(tag).first.map(abs), number >= 10_000
    else { return nil }
    guard let whole = Int(exactly: number) else { return "" }
    let digits = String(whole)
    if values.occur(in: ArraySlice(digits.utf8), as: .is), values.days.cut(from: digits[...]) == nil
    {
      return ""
    }
    if let rest = values.days.cut(from: digits[...]) {
      return rest.count <= 4 ? Int(rest).map(String.init) ?? "" : ""
    }
    // A long series counts its instances that far.
    let isCounter = tag == .instanceNumber && whole < 1_000_000
    return !isCounter && TrueDays.mayBeDate(whole) ? "" : nil
  }

  /// Fills the emptied attributes that are optional in other objects, but required in enhanced
  /// ones.
  static func fillRequired(in clean: inout DataSet) {
    guard clean.isEnhanced else { return }
    for (tag, dummy) in [(DicomTag(0x0008, 0x0033, .tm), "000000"), (DicomTag.instanceNumber, "0")]
    where clean[tag] != nil && clean.string(tag) == nil {
      clean.set(tag, dummy)
    }
  }

  // MARK: Dates and times

  private func shifted(date text: String) -> String {
    // A date far from the study may be publicly known, and would then reveal the shift.
    guard let study = CalendarDay(original.studyDate) else { return "" }
    let isNear = CalendarDay(text).map { abs($0.number - study.number) <= 30 } ?? false
    return keys.shifted(date: isNear ? text : original.studyDate, of: original)
  }

  /// Returns a time as if the study had begun at noon, so that intervals stay. It is empty if the
  /// time is not on the day of the study, or is more than twelve hours from its start.
  private func shifted(time text: Substring, on date: String) -> String {
    guard let studySeconds, let time = Self.time(in: text),
      date.hasPrefix(original.studyDate) || CalendarDay(date)?.text == original.studyDate,
      case let seconds = time.seconds - studySeconds + 12 * 3600, (0..<86400).contains(seconds)
    else { return "" }
    let digits = 1_000_000 + seconds / 3600 * 10000 + seconds / 60 % 60 * 100 + seconds % 60
    let isDate = values.days.occur(inNumber: ArraySlice(time.fraction.utf8.dropFirst()))
    return String(digits).dropFirst() + (isDate ? "" : time.fraction)
  }

  /// Parses a time of the form HHMM, HHMMSS or HHMMSS.FFFFFF. The fraction has its point.
  static func time(in text: Substring) -> (seconds: Int, fraction: String)? {
    let digits = text.utf8.prefix(while: \.isDigit).map { Int($0) - 0x30 }
    guard digits.count == 4 || digits.count == 6 else { return nil }
    let parts = stride(from: 0, to: 6, by: 2).map {
      $0 < digits.count ? 10 * digits[$0] + digits[$0 + 1] : 0
    }
    guard parts[0] < 24, parts[1] < 60, parts[2] <= 60 else { return nil }
    let rest = text.utf8.dropFirst(digits.count)
    let fraction = rest.first == 0x2E ? rest.dropFirst().prefix(while: \.isDigit).prefix(6) : nil
    let shown = fraction.map { String(decoding: $0, as: UTF8.self) } ?? ""
    return (3600 * parts[0] + 60 * parts[1] + parts[2], shown.isEmpty ? "" : "." + shown)
  }
}

extension DataSet {
  /// Whether the object describes its frames in functional groups.
  fileprivate var isEnhanced: Bool { self[.sharedGroups] != nil || self[.frameGroups] != nil }
}
