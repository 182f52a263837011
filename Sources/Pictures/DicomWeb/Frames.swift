import Dicom

/// The frames of a DICOM object, in the forms in which DICOMweb and other archives take them.
public struct Frames: Sendable {
  private let object: DicomObject
  private let stored: StoredPixels

  /// Prepares access to the single frames of a DICOM object. Returns nil if it has no valid pixel
  /// data, if they are too short for all its frames, or if SFMedIR cannot decode its transfer
  /// syntax.
  public init?(_ object: DicomObject) {
    guard let stored = StoredPixels(object.dataSet), stored.isComplete,
      TransferSyntax.isReadable(object.transferSyntax)
    else { return nil }
    self.object = object
    self.stored = stored
  }

  public var count: Int { stored.frames }
  public var isCompressed: Bool { stored.native == nil }

  /// The number of bytes of one frame's pixel values after decompression.
  public var sampleBytes: Int {
    stored.rows * stored.columns * stored.samplesPerPixel * ((stored.bitsAllocated + 7) / 8)
  }

  /// The transfer syntax of the frames that ``stored(_:)`` returns.
  public var transferSyntax: String {
    isCompressed ? object.transferSyntax : TransferSyntax.explicitLittleEndian
  }

  /// Returns the frame with this index, from 0: its compressed code stream, or its samples in
  /// little endian. Returns nil if the frame is missing.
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

  /// Returns the DICOM object as a file in Explicit VR Little Endian, in which `samples` replace
  /// the compressed pixel data.
  ///
  /// - Parameter samples: the decompressed samples of all frames, as the decoding process
  ///   `sfmedir-reader` returns them. Colour pixels have red, green and blue interleaved.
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
  /// Changes Planar Configuration, High Bit and Photometric Interpretation so that they describe
  /// the frames after decompression, if SFMedIR can decode the transfer syntax `syntax`. Frames
  /// that are stored uncompressed only get the true name of their colour model.
  ///
  /// The new values also hold if a client decodes the frames itself, because a compressed frame
  /// states its own subsampling and colour transform.
  public mutating func describeFrames(storedIn syntax: String) {
    if lacksStatedSubsampling() { set(.photometricInterpretation, "YBR_FULL") }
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
