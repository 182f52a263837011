import Dicom

extension InstanceContent {
  /// Whether the attributes prove that this version was made before `other`. The order of arrival
  /// proves nothing, because files wait in queues and on media.
  ///
  /// - Parameter isOtherDocument: whether both are objects without pixels, with another payload.
  func precedes(_ other: InstanceContent, isOtherDocument: Bool) -> Bool {
    let content = [set, other.set].map { $0.text(.contentDate) + $0.text(.contentTime) }
    let order =
      Self.order(set.lastModification, other.set.lastModification)
      ?? Self.order(set.text(.coercionTime), other.set.text(.coercionTime))
      ?? (isOtherDocument ? Self.order(content[0], content[1]) : nil)
    if let order { return order }
    let stages: [(DicomTag, early: String, late: String)] = [
      (DicomTag(0x0040, 0xA491, .cs), "PARTIAL", "COMPLETE"),
      (DicomTag(0x0040, 0xA493, .cs), "UNVERIFIED", "VERIFIED"),
      (DicomTag(0x0040, 0xA496, .cs), "PRELIMINARY", "FINAL"),
    ]
    return stages.contains { set.string($0.0) == $0.early && other.set.string($0.0) == $0.late }
      || set.items(.originalAttributes).isEmpty && other.recordsFormerValue(of: set)
  }

  /// Returns whether the first DICOM time is the earlier one. Returns nil if the times are equal,
  /// or if one is missing, less precise or of another zone.
  private static func order(_ first: String, _ second: String) -> Bool? {
    let digits = [first, second].map { $0.prefix { $0.isNumber } }
    let zones = [first, second].map { $0.drop { $0 != "+" && $0 != "-" } }
    guard digits[0].count >= 8, digits[0].count == digits[1].count, digits[0] != digits[1],
      zones[0] == zones[1]
    else { return nil }
    return digits[0] < digits[1]
  }

  /// Whether this version's Original Attributes Sequence says that a correction has replaced a
  /// value which `copy` still has.
  private func recordsFormerValue(of copy: DataSet) -> Bool {
    set.items(.originalAttributes).flatMap { $0.items(.modifiedAttributes) }.contains { former in
      former.elements.map(\.tag).contains { tag in
        guard tag.vr.isText, tag != .characterSet else { return false }
        let value = NormalValue.text(of: tag, in: former)
        return value == NormalValue.text(of: tag, in: copy)
          && value != NormalValue.text(of: tag, in: set)
      }
    }
  }
}

extension DataSet {
  fileprivate var lastModification: String {
    items(.originalAttributes).map { $0.text(DicomTag(0x0400, 0x0562, .dt)) }.max() ?? ""
  }
}

extension DicomTag {
  fileprivate static let coercionTime = DicomTag(0x0008, 0x0015, .dt)
  fileprivate static let contentDate = DicomTag(0x0008, 0x0023, .da)
  fileprivate static let contentTime = DicomTag(0x0008, 0x0033, .tm)
  fileprivate static let modifiedAttributes = DicomTag(0x0400, 0x0550, .sq)
  fileprivate static let originalAttributes = DicomTag(0x0400, 0x0561, .sq)
}
