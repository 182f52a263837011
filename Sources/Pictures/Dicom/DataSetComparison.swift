extension DataSet {
  /// Whether both have the same attributes with the same values.
  ///
  /// Ignores what an archive may change when it encodes a data set again: group lengths, the
  /// lengths of sequences, and padding.
  public func hasSameValues(as other: DataSet) -> Bool {
    isBigEndian == other.isBigEndian
      && content.elementsEqual(other.content) { left, right in
        guard left.tag == right.tag else { return false }
        switch (left.value, right.value) {
        case (.items(let one), .items(let two)):
          return one.elementsEqual(two) { $0.hasSameValues(as: $1) }
        case (.items(let items), .bytes(let bytes)), (.bytes(let bytes), .items(let items)):
          return items.isEmpty && bytes.isEmpty
        case (.bytes(let one), .bytes(let two)):
          return one == two || one.isPadding(two) || two.isPadding(one)
            || Self.texts.contains(left.tag.vr) && one.unpadded == two.unpadded
        default: return left.value == right.value
        }
      }
  }

  private static let texts: [ValueRepresentation] = [
    .ae, .as, .cs, .da, .ds, .dt, .is, .lo, .lt, .pn, .sh, .st, .tm, .uc, .ui, .ur, .ut,
  ]

  private var content: [Element] {
    elements.filter { $0.tag.number & 0xFFFF != 0 && $0.tag.number != 0xFFFC_FFFC }
  }
}

extension ArraySlice<UInt8> {
  fileprivate func isPadding(_ odd: Self) -> Bool {
    odd.count % 2 == 1 && (last == 0 || last == 0x20) && dropLast() == odd
  }
}
