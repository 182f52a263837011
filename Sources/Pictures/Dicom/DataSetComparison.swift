extension DataSet {
  /// The way in which a copy of a data set differs from its original. It names the attribute, but
  /// contains no values.
  public enum Difference: Equatable, Sendable, CustomStringConvertible {
    case missing(DicomTag)
    case changed(DicomTag)

    public var description: String {
      switch self {
      case .changed(.pixelData): "the pixels differ"
      case .changed(let tag): "the attribute \(tag) has another value"
      case .missing(let tag): "the attribute \(tag) is missing"
      }
    }
  }

  /// Returns the first attribute of this data set that `copy` has lost or changed, or nil if there
  /// is none. The pixel data are compared first.
  ///
  /// Changes that another archive may make to a copy do not count: added attributes, empty
  /// attributes that were filled, and another encoding of lengths, padding, text or byte order.
  public func difference(in copy: DataSet) -> Difference? {
    let content = elements.filter {
      $0.tag.number & 0xFFFF != 0 && $0.tag.number != 0xFFFC_FFFC && $0.tag != .characterSet
    }
    for element in content.filter(\.tag.isPixelData) + content.filter({ !$0.tag.isPixelData })
    where element.value != .bytes([]) && element.value != .items([]) {
      switch (element.value, copy[element.tag]) {
      case (_, nil): return .missing(element.tag)
      case (.items(let own), .items(let other)) where own.count == other.count:
        for (own, other) in zip(own, other) {
          if let difference = own.difference(in: other) { return difference }
        }
      case (.bytes, .bytes) where hasSameValue(element.tag, as: copy): continue
      // The first fragment is the table of offsets.
      case (.fragments(let own), .fragments(let other))
      where own.dropFirst().joined().elementsEqual(other.dropFirst().joined()): continue
      default: return .changed(element.tag)
      }
    }
    return nil
  }

  private func hasSameValue(_ tag: DicomTag, as copy: DataSet) -> Bool {
    let own = littleEndianBytes(tag) ?? []
    let other = copy.littleEndianBytes(tag) ?? []
    if own.hasBytes(of: other) || own.isPadding(other) || other.isPadding(own) { return true }
    let vr = [tag.vr, copy.type(of: tag) ?? .un].first { $0 != .un } ?? .un
    guard vr.isText || vr == .un && !tag.isPixelData else { return false }
    return characterSet.decode(own.unpadded, as: vr)
      == copy.characterSet.decode(other.unpadded, as: vr)
  }
}

extension ArraySlice<UInt8> {
  fileprivate func isPadding(_ odd: Self) -> Bool {
    odd.count % 2 == 1 && (last == 0 || last == 0x20) && dropLast().hasBytes(of: odd)
  }
}
