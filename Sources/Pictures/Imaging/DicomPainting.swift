import CImage
import Dicom

/// Writes a copy of a DICOM file in which areas are filled with one colour. It calls no decoder, so
/// it can run in a process that has keys, and no confined reader chooses an attribute.
///
/// No byte of the copy may depend on a pixel in an area, or it would confirm a guess of the text.
/// The allow-list has removed icons, histograms and digests from a pseudonymised file.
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
        .map { $0.stored(width: stored.columns, height: stored.rows) }
      if own.isEmpty { continue }
      let start = frame * frameBytes
      let colour = black(in: pixels[start..<start + frameBytes], outside: own)
      for area in own {
        let row = Array(repeatElement(colour, count: Int(area.right - area.left)).joined())
        for y in area.top..<area.bottom {
          let first = start + (Int(y) * stored.columns + Int(area.left)) * pixelBytes
          pixels.replaceSubrange(first..<first + row.count, with: row)
        }
      }
    }
    var set = attributes
    restateExtremes(of: pixels, in: &set)
    set.set(
      DicomTag(number: DicomTag.pixelData.number, stored.bitsAllocated > 8 ? .ow : .ob),
      bytes: pixels)
    // A file in this syntax does not state the types that the other one needs.
    let isImplicit = object.transferSyntax == TransferSyntax.implicitLittleEndian
    return isImplicit ? set.file(transferSyntax: object.transferSyntax) : set.file()
  }

  /// Returns the bytes of a dark pixel. A grey frame gets the darkest value outside the areas, so
  /// that its range does not grow.
  private func black(in frame: ArraySlice<UInt8>, outside areas: [SfmedirImageArea]) -> [UInt8] {
    var pixel: [UInt8] = []
    let width = samples.format.bytes
    guard samples.stored.samplesPerPixel == 1 else {
      let chroma = photometric == "YBR_FULL" ? 1 << (samples.bitsStored - 1) : 0
      for value in [0, chroma, chroma] { pixel.append(value, width: width, bigEndian: false) }
      return pixel
    }
    let isInverted = photometric == "MONOCHROME1"
    let rest = bytes(of: frame, outside: areas)
    if rest.isEmpty {
      let bits = samples.isSigned ? samples.bitsStored - 1 : samples.bitsStored
      pixel.append(isInverted ? (1 << bits) - 1 : 0, width: width, bigEndian: false)
      return pixel
    }
    let values = StoredValues(rest, samples.format)
    let extremes = values.extremes
    let darkest = isInverted ? extremes.upperBound : extremes.lowerBound
    let at = (0..<values.count).first { values[$0] == darkest } ?? 0
    return Array(rest[at * width..<(at + 1) * width])
  }

  /// Returns the pixels of a frame that lie in no area.
  private func bytes(of frame: ArraySlice<UInt8>, outside areas: [SfmedirImageArea]) -> [UInt8] {
    let rowBytes = samples.stored.columns * pixelBytes
    let sorted = areas.sorted { $0.left < $1.left }
    var rest: [UInt8] = []
    rest.reserveCapacity(frame.count)
    for y in 0..<samples.stored.rows {
      let row = frame.startIndex + y * rowBytes
      var next = row
      for area in sorted where Int(area.top) <= y && y < Int(area.bottom) {
        let left = row + Int(area.left) * pixelBytes
        if next < left { rest += frame[next..<left] }
        next = max(next, row + Int(area.right) * pixelBytes)
      }
      rest += frame[next..<row + rowBytes]
    }
    return rest
  }

  /// Makes Smallest and Largest Image Pixel Value those of the painted pixels, if the file states
  /// them. Removes those of the series, which one file cannot give.
  private func restateExtremes(of pixels: [UInt8], in set: inout DataSet) {
    for element: UInt16 in [0x108, 0x109] { set[DicomTag(0x0028, element, .us)] = nil }
    let smallest = DicomTag(0x0028, 0x0106, .us)
    let largest = DicomTag(0x0028, 0x0107, .us)
    let stated = [smallest, largest].filter { set.bytes($0)?.isEmpty == false }
    if stated.isEmpty { return }
    // These attributes have 16 bits.
    guard samples.format.bytes <= 2 else {
      for tag in stated { set[tag] = nil }
      return
    }
    var least = Int.max
    var greatest = Int.min
    for start in stride(from: 0, to: pixels.count, by: frameBytes) {
      let range = StoredValues(Array(pixels[start..<start + frameBytes]), samples.format).extremes
      least = min(least, Int(range.lowerBound))
      greatest = max(greatest, Int(range.upperBound))
    }
    for tag in stated {
      var value: [UInt8] = []
      value.append(tag == smallest ? least : greatest, width: 2, bigEndian: false)
      let typed = DicomTag(number: tag.number, set.type(of: tag) ?? .us)
      set.set(typed, bytes: value)
    }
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
    // The ratio gives the compressed size, which depends on what is painted out. Some classes
    // require a value, so each step gets the ratio of the copy.
    let ratio = DicomTag(0x0028, 0x2112, .ds)
    if let steps = set.string(ratio)?.split(separator: "\\" as Character).count {
      set.set(ratio, [String](repeating: "1", count: steps).joined(separator: "\\"))
    }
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
