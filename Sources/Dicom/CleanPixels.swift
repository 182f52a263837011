/// The pixel data of an object, without the bytes that do not affect the picture.
struct CleanPixels {
  let element: DataSet.Element
  /// The ranges of the original file that the element repeats, at the same distances.
  private(set) var unchanged: [Range<Int>] = []
  /// The offset in the original file that corresponds to the end of the encoded element.
  let end: Int

  init(_ object: DicomObject) throws(StaysAtSite) {
    let set = object.dataSet
    guard let found = set.elements.last(where: { $0.tag == .pixelData }),
      let rows = set.integer(.rows), let columns = set.integer(.columns),
      let bits = set.integer(.bitsAllocated), rows * columns * bits > 0
    else { throw .noPicture }
    switch found.value {
    case .bytes(let all) where !all.isEmpty:
      guard Self.nativeSyntaxes.contains(object.transferSyntax) else { throw .unknownEncoding }
      let isSubsampled = set.string(.photometricInterpretation) == "YBR_FULL_422"
      let samples = isSubsampled ? 2 : max(set.integer(.samplesPerPixel) ?? 1, 1)
      let planes = samples * max(set.integer(.numberOfFrames) ?? 1, 1)
      let words = (Int128(rows * columns * bits) * Int128(planes) + 15) / 16
      let bytes = all.prefix(Int(clamping: words * 2))
      let tag = DicomTag(number: found.tag.number, found.tag.vr == .ob ? .ob : .ow)
      element = DataSet.Element(tag: tag, value: .bytes(bytes))
      unchanged = [bytes.indices]
      end = bytes.endIndex + bytes.count % 2
    case .fragments(let all) where all.count > 1:
      let fragments = Array(all[1...])
      var scanner = CommentScanner(fragments)
      try scanner.scan(transferSyntax: object.transferSyntax)
      var clean = [Self.isOffsetTable(all[0], of: fragments) ? all[0] : []]
      var (comments, start) = (scanner.comments[...], fragments[0].startIndex)
      for fragment in fragments {
        var copy = fragment
        while let comment = comments.first, comment.lowerBound < fragment.endIndex {
          // Lengths stay the same, so all offsets in tables and headers stay valid.
          for index in comments.removeFirst() { copy[index] = 0 }
          unchanged.append(start..<comment.lowerBound)
          start = comment.upperBound
        }
        clean.append(copy)
      }
      let last = all[all.count - 1].endIndex
      unchanged.append(start..<last)
      element = DataSet.Element(tag: .pixelData, value: .fragments(clean))
      end = last + 8
    default: throw .noPicture
    }
  }

  private static let nativeSyntaxes = [
    TransferSyntax.implicitLittleEndian, TransferSyntax.explicitLittleEndian,
    TransferSyntax.explicitBigEndian, TransferSyntax.deflated,
  ]

  private static func isOffsetTable(_ table: ArraySlice<UInt8>, of fragments: [ArraySlice<UInt8>])
    -> Bool
  {
    let offsets = Set(fragments.map { $0.startIndex - fragments[0].startIndex })
    return table.count % 4 == 0
      && stride(from: table.startIndex, to: table.endIndex, by: 4).allSatisfy {
        offsets.contains(table[$0..<$0 + 4].unsigned(bigEndian: false))
      }
  }
}
