/// Looks ahead to find out how elements are encoded. Some converters do not update the transfer
/// syntax, so the content decides.
struct EncodingProbe {
  private let bytes: ArraySlice<UInt8>

  init(_ bytes: ArraySlice<UInt8>) { self.bytes = bytes }

  /// The syntax in which the elements can be read.
  func syntax(claimed: String) -> String {
    let isImplicit = claimed == TransferSyntax.implicitLittleEndian
    if let found = ((isImplicit ? [] : [claimed]) + TransferSyntax.plain).first(where: starts) {
      return found
    }
    guard isImplicit, ValueRepresentation(bytes.dropFirst(4)) != nil else { return claimed }
    return bytes.starts(with: [0, 8])
      ? TransferSyntax.explicitBigEndian : TransferSyntax.explicitLittleEndian
  }

  /// Whether the first three elements have ascending tags, known types and lengths that fit.
  func starts(in syntax: String) -> Bool {
    let encoding = Encoding(syntax)
    var rest = bytes
    var previous = -1
    for _ in 0..<3 where !rest.isEmpty {
      let tag = Self.tag(rest, encoding.isBigEndian)
      var header = 8
      var lengthBytes = 4
      if encoding.isExplicit {
        guard let vr = ValueRepresentation(rest.dropFirst(4)) else { return false }
        if vr.hasLongLength { header = 12 } else { lengthBytes = 2 }
      }
      guard rest.count >= header, tag > previous else { return false }
      let length = rest.prefix(header).suffix(lengthBytes).unsigned(bigEndian: encoding.isBigEndian)
      if length == Encoding.undefinedLength { return true }
      guard length <= rest.count - header else { return false }
      rest = rest.dropFirst(header + length)
      previous = tag
    }
    return previous >= 0
  }

  /// Whether the bytes end at the offset, or a delimiter or a later explicit element starts there.
  func continues(at offset: Int, after tag: DicomTag, bigEndian: Bool) -> Bool {
    let rest = bytes.dropFirst(offset)
    guard rest.count >= 8 else { return offset == bytes.count }
    let next = Self.tag(rest, bigEndian)
    if next >> 16 == DicomTag.item.group { return true }
    // Text would look like a group from 0x2020 on.
    let isNear = next >> 16 < Int(tag.group) + 0x1000 || next >> 16 == DicomTag.pixelData.group
    return next > tag.number && isNear && ValueRepresentation(rest.dropFirst(4)) != nil
  }

  private static func tag(_ header: ArraySlice<UInt8>, _ bigEndian: Bool) -> Int {
    header.prefix(2).unsigned(bigEndian: bigEndian) << 16
      | header.dropFirst(2).prefix(2).unsigned(bigEndian: bigEndian)
  }
}
