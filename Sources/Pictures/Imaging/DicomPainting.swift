import Dicom

/// Writes a copy of a DICOM file in which areas are filled with one colour. It calls no decoder, so
/// it can run in a process that has keys, and no confined reader chooses an attribute.
package struct DicomPainting: Sendable {
  private let object: DicomObject
  private let samples: DicomSamples

  private static let maximumBytes = 1 << 30

  package init(_ file: [UInt8]) throws(ImageError) {
    do { object = try DicomObject(file) } catch { throw .corrupt(error.description) }
    samples = try DicomSamples(object, limits: .default)
    let stored = samples.stored
    guard stored.bitsAllocated >= 8, !stored.isReal else {
      throw .unsupported("painting in single bits or real numbers")
    }
    guard sampleBytes <= Self.maximumBytes else {
      throw .tooLarge(width: stored.columns, height: stored.rows, frames: stored.frames)
    }
  }

  package var frameCount: Int { samples.stored.frames }
  /// The size of the decoded samples of all frames.
  package var sampleBytes: Int { frameCount * frameBytes }

  private var pixelBytes: Int { samples.stored.samplesPerPixel * samples.format.bytes }
  private var frameBytes: Int { samples.stored.rows * samples.stored.columns * pixelBytes }

  /// The colour space of decoded samples.
  private var photometric: String {
    let stated = samples.stored.photometric
    return stated.hasPrefix("YBR_FULL") ? "YBR_FULL" : stated.hasPrefix("YBR") ? "RGB" : stated
  }

  /// Returns the uncompressed file.
  ///
  /// - Parameter pixels: all frames, as ``PictureFile/samples(of:frames:keepsYBR:)`` returns them
  ///   if YBR is kept.
  package func file(with pixels: consuming [UInt8], filling areas: [PaintedArea]) -> [UInt8] {
    precondition(pixels.count == sampleBytes, "\(pixels.count) bytes for \(sampleBytes)")
    let stored = samples.stored
    for frame in 0..<frameCount {
      let own = areas.filter { $0.isIn(frame: frame) }
      if own.isEmpty { continue }
      let start = frame * frameBytes
      let colour = black(in: Array(pixels[start..<start + frameBytes]))
      for area in own.map({ $0.stored(width: stored.columns, height: stored.rows) }) {
        let row = Array(repeatElement(colour, count: Int(area.right - area.left)).joined())
        for y in area.top..<area.bottom {
          let first = start + (Int(y) * stored.columns + Int(area.left)) * pixelBytes
          pixels.replaceSubrange(first..<first + row.count, with: row)
        }
      }
    }
    var set = attributes
    set.set(
      DicomTag(number: DicomTag.pixelData.number, stored.bitsAllocated > 8 ? .ow : .ob),
      bytes: pixels)
    // A file in this syntax does not state the types that the other one needs.
    let isImplicit = object.transferSyntax == TransferSyntax.implicitLittleEndian
    return isImplicit ? set.file(transferSyntax: object.transferSyntax) : set.file()
  }

  /// Returns the bytes of a dark pixel. A grey frame gets one of its own values, so that its range
  /// does not grow.
  private func black(in frame: [UInt8]) -> [UInt8] {
    var pixel: [UInt8] = []
    let width = samples.format.bytes
    guard samples.stored.samplesPerPixel == 1 else {
      let chroma = photometric == "YBR_FULL" ? 1 << (samples.bitsStored - 1) : 0
      for value in [0, chroma, chroma] { pixel.append(value, width: width, bigEndian: false) }
      return pixel
    }
    let values = StoredValues(frame, samples.format)
    let extremes = values.extremes
    let darkest = photometric == "MONOCHROME1" ? extremes.upperBound : extremes.lowerBound
    let at = (0..<values.count).first { values[$0] == darkest } ?? 0
    return Array(frame[at * width..<(at + 1) * width])
  }

  /// The attributes that describe the decoded samples, and say that they are clean (PS3.15 E.3.1).
  private var attributes: DataSet {
    var set = object.dataSet
    // The extended offset table and the total length describe compressed frames.
    for element: UInt16 in [1, 2, 3, 0x10] { set[DicomTag(0x7FE0, element, .un)] = nil }
    set = set.littleEndian()
    set.set(.photometricInterpretation, photometric)
    set.set(.highBit, samples.bitsStored - 1)
    if samples.stored.samplesPerPixel > 1 { set.set(.planarConfiguration, 0) }
    // Without this, the copy would hide a loss that only the transfer syntax has stated.
    let lossy = DicomTag(0x0028, 0x2110, .cs)
    if TransferSyntax.mayBeLossy(object.transferSyntax), set.string(lossy) == nil {
      set.set(lossy, "01")
    }
    // The exact ratio gives the compressed size, which depends on what is painted out.
    let ratio = DicomTag(0x0028, 0x2112, .ds)
    let ratios: [Int] = set.numbers(ratio).map { Int(exactly: $0.rounded()) ?? 1 }
    if !ratios.isEmpty { set.set(ratio, ratios.map { "\($0)" }.joined(separator: "\\")) }
    set.set(.burnedInAnnotation, "NO")
    let methods = DicomTag(0x0012, 0x0064, .sq)
    let option = DataSet([
      .codeValue: "113101", .codingScheme: "DCM", .codeMeaning: "Clean Pixel Data Option",
    ])
    set.set(
      methods, items: set.items(methods).filter { $0.string(.codeValue) != "113101" } + [option])
    return set
  }
}
