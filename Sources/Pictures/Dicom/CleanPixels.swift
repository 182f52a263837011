/// The pixel data of an object, without the bytes that do not affect the picture.
struct CleanPixels {
  let element: DataSet.Element
  /// The ranges of the original file that the element repeats, at the same distances.
  private(set) var unchanged: [Range<Int>] = []
  /// The offset in the original file that corresponds to the end of the encoded element.
  let end: Int
  private let stored: StoredPixels

  init(_ object: DicomObject) throws(StaysAtSite) {
    guard let stored = StoredPixels(object.dataSet), !stored.isReal, stored.nativeBytes > 0
    else { throw .noPicture }
    self.stored = stored
    switch stored.element.value {
    case .bytes(let all) where !all.isEmpty:
      // Some converters decompress the pixels and do not update the transfer syntax.
      let isDecompressed = FrameCodec(object.transferSyntax) != nil && stored.isComplete
      guard
        TransferSyntax.isNative(object.transferSyntax) || isDecompressed && !all.startsCodeStream
      else { throw .unknownEncoding }
      let bytes = all.prefix(Int(clamping: (stored.nativeBytes + 1) / 2 * 2))
      let tag = DicomTag(
        number: DicomTag.pixelData.number, stored.element.tag.vr == .ob ? .ob : .ow)
      element = DataSet.Element(tag: tag, value: .bytes(bytes))
      unchanged = [bytes.indices]
      end = bytes.endIndex + bytes.count % 2
    case .fragments(let all) where all.count > 1:
      let fragments = Array(all[1...])
      var scanner = CommentScanner(fragments)
      try scanner.scan(transferSyntax: object.transferSyntax)
      // The check of pixels sees only the stated frames, but other programs show all.
      guard scanner.frameCount <= stored.frames else { throw .unstatedFrames }
      var clean = [Self.isOffsetTable(all[0], of: fragments) ? all[0] : []]
      var comments = scanner.comments[...]
      var start = fragments[0].startIndex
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

  func contain(_ values: PatientValues) -> Bool {
    switch element.value {
    case .bytes(let bytes): values.occur(in: bytes)
    case .fragments(let fragments): fragments.contains { values.occur(in: $0) }
    case .items: false
    }
  }

  /// Adds the pixels, and those of their attributes that the allow-list has dropped because they
  /// have the wrong type or case. The colour model gets its true name.
  func add(to clean: inout DataSet, from original: DataSet) {
    clean[element.tag] = element.value
    let numbers: [DicomTag] = [
      .samplesPerPixel, .planarConfiguration, .numberOfFrames, .rows, .columns, .bitsAllocated,
      .bitsStored, .highBit, .pixelRepresentation,
    ]
    for tag in numbers {
      if let value = original.integer(tag), clean.integer(tag) != value { clean.set(tag, value) }
    }
    if original[.photometricInterpretation] != nil,
      clean.string(.photometricInterpretation) != stored.photometric,
      StoredPixels.interpretations.contains(stored.photometric)
    {
      clean.set(.photometricInterpretation, stored.photometric)
    }
  }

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
