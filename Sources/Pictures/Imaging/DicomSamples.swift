import CDicom
import CImage
import Dicom

/// Extracts the samples of DICOM frames, for any size, byte order and compression.
struct DicomSamples: Sendable {
  /// The samples of a frame in a form that does not depend on the transfer syntax: pixel by pixel,
  /// little endian, in whole bytes, without unused bits.
  struct Decoded {
    var bytes: [UInt8]
    var isYBR: Bool
  }

  private enum Source {
    /// Uncompressed samples.
    /// - Parameter swapsPairs: whether bytes were written as big endian words.
    case native(ArraySlice<UInt8>, isPlanar: Bool, swapsPairs: Bool)
    case compressed([[ArraySlice<UInt8>]], SfmedirDicomCodec)
  }

  /// The most compressed frames of a file. Each costs the start of a decoder, however small it is.
  private static let maximumCompressedFrames = 65_536

  let stored: StoredPixels
  let bitsStored: Int
  let isSigned: Bool
  /// The number of unused bits below the stored ones.
  private let shift: Int
  private let isBigEndian: Bool
  private let source: Source

  var format: SampleFormat {
    let integer = isSigned ? SFMEDIR_SAMPLE_SIGNED : SFMEDIR_SAMPLE_UNSIGNED
    return SampleFormat(
      kind: stored.isReal ? SFMEDIR_SAMPLE_REAL : integer, bytes: (stored.bitsAllocated + 7) / 8)
  }

  init(_ object: DicomObject, limits: ImageLimits) throws(ImageError) {
    let set = object.dataSet
    let codec = FrameCodec(object.transferSyntax)
    guard codec != nil || TransferSyntax.isNative(object.transferSyntax) else {
      guard DicomUID.isValid(object.transferSyntax) else {
        throw .corrupt("the transfer syntax is not a UID")
      }
      throw .unsupported("transfer syntax \(object.transferSyntax)")
    }
    guard StoredPixels.exist(in: set) else { throw .noPixels }
    guard let stored = StoredPixels(set) else {
      throw .corrupt("the size of the picture is missing or invalid")
    }
    let allocated = stored.bitsAllocated
    self.stored = stored
    isBigEndian = set.isBigEndian
    bitsStored = stored.isReal ? allocated : set.integer(.bitsStored) ?? allocated
    isSigned = set.integer(.pixelRepresentation) == 1
    // Other readers ignore the high bit, so impossible values occur.
    let highBit = set.integer(.highBit) ?? 0
    shift = highBit < allocated ? max(0, highBit + 1 - bitsStored) : 0
    try Self.checkKind(stored, bitsStored: bitsStored, isPlain: !isSigned && shift == 0)
    try limits.check(width: stored.columns, height: stored.rows, frames: stored.frames)
    source = try Self.source(stored, set, codec)
  }

  private static func checkKind(_ stored: StoredPixels, bitsStored: Int, isPlain: Bool)
    throws(ImageError)
  {
    let photometric = stored.photometric
    let allocated = stored.bitsAllocated
    guard StoredPixels.interpretations.contains(photometric) else {
      let name = Vocabulary.words(in: photometric).joined(separator: "_")
      throw .unsupported("photometric interpretation \"\(name)\"")
    }
    let isGray = photometric.hasPrefix("MONO")
    let isColor = !isGray && photometric != "PALETTE COLOR"
    guard stored.samplesPerPixel == (isColor ? 3 : 1) else {
      throw .corrupt("the attributes of the picture contradict each other")
    }
    let sizes = stored.isReal ? (isGray ? [32, 64] : []) : isColor ? [8, 16, 32] : [1, 8, 16, 32]
    guard sizes.contains(allocated) else {
      throw .unsupported("\(allocated) bits allocated per sample of this kind")
    }
    guard (1...allocated).contains(bitsStored) else {
      throw .corrupt("there are more bits stored than allocated")
    }
    if isColor, !isPlain { throw .unsupported("colour samples that are signed or shifted") }
  }

  private static func source(_ stored: StoredPixels, _ set: DataSet, _ codec: FrameCodec?)
    throws(ImageError) -> Source
  {
    if let bytes = stored.native {
      let isPlanar = stored.samplesPerPixel == 3 && set.integer(.planarConfiguration) == 1
      if stored.photometric == "YBR_FULL_422", isPlanar || stored.columns % 2 == 1 {
        throw .corrupt("subsampled colour needs an even width and interleaved samples")
      }
      let swaps = set.isBigEndian && stored.bitsAllocated <= 8 && set.type(of: .pixelData) != .ob
      guard stored.isComplete, !swaps || bytes.count % 2 == 0 else { throw .truncated }
      return .native(bytes, isPlanar: isPlanar, swapsPairs: swaps)
    }
    guard let codec, !stored.isReal else {
      throw .corrupt("the pixels are encapsulated although the transfer syntax is uncompressed")
    }
    guard stored.frames <= maximumCompressedFrames else {
      throw .tooLarge(width: stored.columns, height: stored.rows, frames: stored.frames)
    }
    let frames = stored.fragments(codec)
    guard frames.count == stored.frames else { throw .truncated }
    switch codec {
    case .runLength: return .compressed(frames, SFMEDIR_DICOM_RLE)
    case .jpeg: return .compressed(frames, SFMEDIR_DICOM_JPEG)
    case .jpegLS: return .compressed(frames, SFMEDIR_DICOM_JPEG_LS)
    case .jpeg2000: return .compressed(frames, SFMEDIR_DICOM_JPEG_2000)
    }
  }

  func decode(_ index: Int) throws(ImageError) -> Decoded {
    var frame = try decodeAllBits(index)
    dropUnusedBits(of: &frame)
    return frame
  }

  /// Decodes a frame, but leaves the unused bits in its samples.
  func decodeAllBits(_ index: Int) throws(ImageError) -> Decoded {
    var frame = Decoded(bytes: [], isYBR: stored.photometric.hasPrefix("YBR_FULL"))
    switch source {
    case .native(let all, let isPlanar, let swapsPairs):
      frame.bytes = unpack(index, of: all, flip: swapsPairs ? 1 : 0)
      if isPlanar || stored.photometric == "YBR_FULL_422" {
        frame.bytes = interleave(frame.bytes, isPlanar: isPlanar)
      }
    case .compressed(let frames, let codec):
      try decompress(frames[index], codec, into: &frame)
    }
    return frame
  }

  /// Returns the unused bits of each sample, in which old devices store overlays, or nil if they
  /// are all zero or only extend the sign.
  func unusedBits(of frame: Decoded) -> [UInt16]? {
    guard bitsStored < stored.bitsAllocated else { return nil }
    func bits<Word: FixedWidthInteger & UnsignedInteger>(_: Word.Type) -> [UInt16] {
      let unused = ~((Word.max >> (Word.bitWidth - bitsStored)) << shift)
      let sign: Word = isSigned ? 1 << (shift + bitsStored - 1) : 0
      return frame.bytes.withUnsafeBytes { bytes in
        bytes.bindMemory(to: Word.self).map { word in
          let rest = word & sign != 0 && word & unused == unused ? 0 : word & unused
          return UInt16(truncatingIfNeeded: rest | rest >> 16)
        }
      }
    }
    let layer =
      switch format.bytes {
      case 1: bits(UInt8.self)
      case 2: bits(UInt16.self)
      default: bits(UInt32.self)
      }
    return layer.reduce(0, |) == 0 ? nil : layer
  }

  func dropUnusedBits(of frame: inout Decoded) {
    switch format.bytes {
    case _ where bitsStored == 8 * format.bytes: break
    case 1: dropUnusedBits(&frame.bytes, UInt8.self)
    case 2: dropUnusedBits(&frame.bytes, UInt16.self)
    default: dropUnusedBits(&frame.bytes, UInt32.self)
    }
  }

  /// Interprets a 16-bit attribute, such as the padding value, like a sample.
  func value(ofAttribute raw: Int) -> Int {
    let bits = min(bitsStored, 16)
    let value = raw >> (bitsStored > 16 ? 0 : shift) & (1 << bits - 1)
    let sign = isSigned ? 1 << (bits - 1) : 0
    return (value ^ sign) - sign
  }

  private func unpack(_ index: Int, of all: ArraySlice<UInt8>, flip: Int) -> [UInt8] {
    let size = stored.frameSamples * format.bytes
    let range = index * size..<(index + 1) * size
    let start = all.startIndex
    if stored.bitsAllocated == 1 { return range.map { all[start + ($0 / 8 ^ flip)] >> ($0 % 8) } }
    if flip == 1 { return range.map { all[start + ($0 ^ 1)] } }
    var bytes = Array(all[start + range.lowerBound..<start + range.upperBound])
    if isBigEndian { format.swap(&bytes) }
    return bytes
  }

  /// Reorders three planes, or pairs of pixels with the samples Y1, Y2, Cb and Cr.
  private func interleave(_ bytes: [UInt8], isPlanar: Bool) -> [UInt8] {
    let pixels = stored.rows * stored.columns
    let size = format.bytes
    var result = [UInt8](repeating: 0, count: 3 * pixels * size)
    for channel in 0..<3 {
      for pixel in 0..<pixels {
        let subsampled = pixel / 2 * 4 + (channel == 0 ? pixel % 2 : 1 + channel)
        let from = (isPlanar ? channel * pixels + pixel : subsampled) * size
        for byte in 0..<size { result[(3 * pixel + channel) * size + byte] = bytes[from + byte] }
      }
    }
    return result
  }

  private func dropUnusedBits<Word: FixedWidthInteger & UnsignedInteger>(
    _ bytes: inout [UInt8], _: Word.Type
  ) {
    let mask = Word.max >> (Word.bitWidth - bitsStored)
    let shift = Word(shift)
    let sign: Word = isSigned ? 1 << (bitsStored - 1) : 0
    bytes.withUnsafeMutableBytes { bytes in
      bytes.withMemoryRebound(to: Word.self) { words in
        for at in words.indices { words[at] = (words[at] &>> shift & mask ^ sign) &- sign }
      }
    }
  }

  private func decompress(
    _ fragments: [ArraySlice<UInt8>], _ codec: SfmedirDicomCodec, into frame: inout Decoded
  ) throws(ImageError) {
    let stream = fragments.count == 1 ? fragments[0] : fragments.reduce(into: [], +=)
    var information = SfmedirDicomInformation(
      rows: UInt32(stored.rows), columns: UInt32(stored.columns),
      samples_per_pixel: UInt32(stored.samplesPerPixel), sample_bytes: UInt32(format.bytes),
      bits_stored: UInt32(bitsStored), high_bit: UInt32(shift + bitsStored - 1),
      is_signed: isSigned, is_ybr: frame.isYBR)
    var status = SFMEDIR_DICOM_OK
    var message = SfmedirDicomMessage()
    let size = stored.rows * stored.columns * stored.samplesPerPixel * format.bytes
    frame.bytes = [UInt8](unsafeUninitializedCapacity: size) { out, count in
      status = stream.withUnsafeBufferPointer {
        sfmedir_dicom_decode(
          codec, $0.baseAddress, $0.count, &information, out.baseAddress, &message)
      }
      count = status == SFMEDIR_DICOM_OK ? size : 0
    }
    switch status {
    case SFMEDIR_DICOM_OK: frame.isYBR = information.is_ybr
    case SFMEDIR_DICOM_TRUNCATED: throw .truncated
    case SFMEDIR_DICOM_UNSUPPORTED: throw .unsupported(string(fromCharacters: message.text))
    case SFMEDIR_DICOM_OUT_OF_MEMORY: throw .outOfMemory
    default: throw .corrupt(string(fromCharacters: message.text))
    }
  }
}
