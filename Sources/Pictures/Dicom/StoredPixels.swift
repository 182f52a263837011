/// The pixel data of a DICOM object and their shape (PS3.3 C.7.6.3), with defaults for attributes
/// that writers omit. The decoding of pictures and pseudonymisation both use this type, so they
/// agree on which bytes are the pixels.
package struct StoredPixels: Sendable {
  /// The values of the DICOM attribute Photometric Interpretation (the colour model) that SFMedIR
  /// can display.
  package static let interpretations = [
    "MONOCHROME1", "MONOCHROME2", "PALETTE COLOR", "RGB", "YBR_FULL", "YBR_FULL_422", "YBR_ICT",
    "YBR_RCT",
  ]

  /// The height of a frame in pixels. Invariant: it is in 0...65535, as are `columns`,
  /// `samplesPerPixel` and `bitsAllocated`.
  package let rows: Int
  package let columns: Int
  package let samplesPerPixel: Int
  package let bitsAllocated: Int
  /// The number of frames. Invariant: it is in 1..<2^32.
  package let frames: Int
  /// The photometric interpretation, in capitals and with at most 16 characters. It is YBR_FULL if
  /// the object says YBR_FULL_422 without being subsampled.
  package let photometric: String
  package let element: DataSet.Element

  /// Reads the pixel data of a data set and their shape. Returns nil if it has no pixel data, or if
  /// their size is missing or invalid.
  ///
  /// - Parameter statedBytes: the length that the file states for uncompressed pixel data, if `set`
  ///   does not have them all.
  package init?(_ set: DataSet, statedBytes: Int? = nil) {
    guard let element = set.elements.last(where: \.tag.isPixelData),
      let rows = set.integer(.rows), let columns = set.integer(.columns),
      let bits = set.integer(.bitsAllocated),
      let frames = set.integer(.numberOfFrames) ?? (set.string(.numberOfFrames) == nil ? 1 : nil)
    else { return nil }
    let stated = set.string(.photometricInterpretation).map { String($0.uppercased().prefix(16)) }
    let isColor = ["RGB", "YBR"].contains(stated?.prefix(3))
    let samples = set.integer(.samplesPerPixel) ?? (isColor ? 3 : 1)
    guard frames >= 0, [rows, columns, bits, samples].allSatisfy((0...65_535).contains)
    else { return nil }
    self.element = element
    self.rows = rows
    self.columns = columns
    bitsAllocated = bits
    // Some writers state 0 frames for a single picture.
    self.frames = max(frames, 1)
    samplesPerPixel = max(samples, 1)
    let named = stated ?? (samples == 3 ? "RGB" : "MONOCHROME2")
    photometric = set.lacksStatedSubsampling(pixelBytes: statedBytes) ? "YBR_FULL" : named
  }

  /// Whether the data set has pixel data, even if they cannot be used.
  package static func exist(in set: DataSet) -> Bool {
    set.elements.contains(where: \.tag.isPixelData)
  }

  /// Whether the samples are floats or doubles.
  package var isReal: Bool { element.tag != .pixelData }

  /// The uncompressed samples of all frames, or nil if the frames are compressed.
  package var native: ArraySlice<UInt8>? {
    if case .bytes(let bytes) = element.value { bytes } else { nil }
  }

  /// The number of samples in an uncompressed frame. With YBR_FULL_422, two pixels share four
  /// samples.
  package var frameSamples: Int {
    rows * columns * (photometric == "YBR_FULL_422" ? 2 : samplesPerPixel)
  }

  /// The size of all frames without compression. Frames with one bit for each pixel are packed
  /// without gaps.
  var nativeBytes: Int128 {
    (Int128(frameSamples) * Int128(bitsAllocated) * Int128(frames) + 7) / 8
  }

  /// Whether the DICOM pixel data are long enough for all declared frames. Uncompressed data need
  /// the bytes of all frames, and compressed data at least one fragment (item) for each frame.
  package var isComplete: Bool {
    if case .fragments(let all) = element.value { return all.count > frames }
    return Int128(native?.count ?? 0) >= nativeBytes
  }

  /// Groups the fragments, in which DICOM stores compressed pixel data (PS3.5 A.4), by frame.
  /// Returns fewer groups than frames if the last frames are missing, and none if the pixel data
  /// are not compressed.
  package func fragments(_ codec: FrameCodec) -> [[ArraySlice<UInt8>]] {
    guard case .fragments(let all) = element.value else { return [] }
    var found: [[ArraySlice<UInt8>]] = []
    // The table of offsets is often empty or wrong, and the signatures say the same. RLE has no
    // signature, but one fragment for each frame.
    for fragment in all.dropFirst() {
      if found.isEmpty || frames > 1 && (codec == .runLength || fragment.startsCodeStream) {
        if found.count == frames { break }
        found.append([])
      }
      found[found.count - 1].append(fragment)
    }
    return found
  }
}

extension DataSet {
  /// Whether the object says YBR_FULL_422, although its uncompressed pixel data are long enough for
  /// three samples in each pixel. Programs that decompress JPEG leave such files.
  ///
  /// - Parameter pixelBytes: the length of the pixel data, if the data set does not know it.
  package func lacksStatedSubsampling(pixelBytes: Int? = nil) -> Bool {
    guard string(.photometricInterpretation)?.uppercased() == "YBR_FULL_422",
      let length = pixelBytes ?? omittedPixelBytes ?? bytes(.pixelData)?.count,
      length != Encoding.undefinedLength,
      let rows = integer(.rows), let columns = integer(.columns), let bits = integer(.bitsAllocated)
    else { return false }
    let frames = max(1, integer(.numberOfFrames) ?? 1)
    let pixels = Double(rows) * Double(columns) * Double(frames)
    return Double(length) * 8 >= pixels * Double(3 * bits)
  }

  /// The DICOM attribute Rescale Type in capitals, or nil if it is absent. It names the unit of the
  /// pixel values after slope and intercept are applied. Each spelling of Hounsfield units becomes
  /// "HU".
  package var rescaleType: String? {
    string(.rescaleType).map { $0.uppercased() }.map { unit in
      unit.hasPrefix("HOUN") || Vocabulary.words(in: unit).contains("HU") ? "HU" : unit
    }
  }
}

/// A compression format of DICOM frames that SFMedIR can decode.
package enum FrameCodec: Sendable {
  case runLength
  case jpeg
  case jpegLS
  /// JPEG 2000, including HTJ2K.
  case jpeg2000

  package init?(_ transferSyntax: String) {
    switch TransferSyntax.codec(of: transferSyntax) {
    case 50, 51, 57, 70: self = .jpeg
    case 80, 81: self = .jpegLS
    case 90, 91, 201, 202, 203: self = .jpeg2000
    case nil where transferSyntax == TransferSyntax.runLength: self = .runLength
    default: return nil
    }
  }
}

extension ArraySlice<UInt8> {
  /// Whether the bytes start with the signature of JPEG, JPEG-LS, JPEG 2000 or a JP2 file.
  var startsCodeStream: Bool {
    starts(with: [0xFF, 0xD8, 0xFF]) || starts(with: [0xFF, 0x4F, 0xFF, 0x51])
      || starts(with: [0, 0, 0, 12, 0x6A, 0x50, 0x20, 0x20])
  }
}
