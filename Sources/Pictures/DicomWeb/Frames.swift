import Dicom

/// The frames of an object, as DICOMweb and other archives take them.
public struct Frames: Sendable {
  private let object: DicomObject
  private let stored: StoredPixels

  /// Nil unless the object has all its frames, and they can be told apart.
  public init?(_ object: DicomObject) {
    guard let stored = StoredPixels(object.dataSet), stored.isComplete,
      TransferSyntax.isReadable(object.transferSyntax)
    else { return nil }
    (self.object, self.stored) = (object, stored)
  }

  public var count: Int { stored.frames }
  public var isCompressed: Bool { stored.native == nil }

  /// The size of a frame after its decompression.
  public var sampleBytes: Int {
    stored.rows * stored.columns * stored.samplesPerPixel * ((stored.bitsAllocated + 7) / 8)
  }

  /// The transfer syntax of ``stored(_:)``.
  public var transferSyntax: String {
    isCompressed ? object.transferSyntax : TransferSyntax.explicitLittleEndian
  }

  /// The code stream of a frame, or its samples in little endian. Nil if it is missing.
  public func stored(_ index: Int) -> [UInt8]? {
    guard (0..<count).contains(index) else { return nil }
    guard let all = object.dataSet.littleEndianBytes(stored.element.tag) else {
      let frames = FrameCodec(object.transferSyntax).map(stored.fragments) ?? []
      return index < frames.count ? frames[index].reduce(into: [], +=) : nil
    }
    let bits = stored.frameSamples * stored.bitsAllocated
    let (start, shift) = (index * bits).quotientAndRemainder(dividingBy: 8)
    let bytes = Array(all.dropFirst(start).prefix((shift + bits + 7) / 8))
    guard bits % 8 != 0 else { return bytes }
    // Frames with one bit for each pixel do not begin with a byte.
    var frame = (0..<(bits + 7) / 8).map { at in
      bytes[at] >> shift | (at + 1 < bytes.count ? bytes[at + 1] << (8 - shift) : 0)
    }
    frame[frame.count - 1] &= 1 << (bits % 8) - 1
    return frame
  }

  /// The object in Explicit VR Little Endian.
  ///
  /// - Parameter samples: those of all frames, as a reader returns them.
  public func file(withSamples samples: [UInt8]) -> [UInt8] {
    var set = object.dataSet.explicit
    // The tables of offsets.
    for element: UInt16 in [1, 2, 3] { set[DicomTag(0x7FE0, element, .un)] = nil }
    set.set(DicomTag(0x7FE0, 0x0010, stored.bitsAllocated > 8 ? .ow : .ob), bytes: samples)
    if let bits = set.integer(.bitsStored) { set.set(.highBit, bits - 1) }
    if stored.samplesPerPixel == 3 {
      set.set(.photometricInterpretation, "RGB")
      set.set(.planarConfiguration, 0)
    }
    // JPEG 2000 may have lost nothing, and its writer says so.
    if [50, 51, 81].contains(TransferSyntax.codec(of: object.transferSyntax)) {
      set.set(DicomTag(0x0028, 0x2110, .cs), "01")
    }
    return set.file()
  }
}

extension DataSet {
  /// Makes the attributes true for decompressed frames. They stay true for what a client's own
  /// decoder returns, because a code stream states its subsampling and its colour transform itself.
  public mutating func describeFrames(storedIn syntax: String) {
    guard FrameCodec(syntax) != nil else { return }
    if integer(.planarConfiguration) == 1 { set(.planarConfiguration, 0) }
    if let bits = integer(.bitsStored), bits > 0, integer(.highBit) != nil {
      set(.highBit, bits - 1)
    }
    if let colours = string(.photometricInterpretation)?.uppercased(), colours.hasPrefix("YBR") {
      set(.photometricInterpretation, colours.hasPrefix("YBR_FULL") ? "YBR_FULL" : "RGB")
    }
  }
}
