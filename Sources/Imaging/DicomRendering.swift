import CDicom
import Glibc

/// A DICOM lookup table. Values outside its range map to the first or last entry.
struct LookupTable: Sendable, Equatable {
  let first: Int
  /// At least one.
  let entries: [UInt16]
  /// The largest entry. Some descriptors specify more bits than the entries use.
  let white: UInt16

  init(first: Int, entries: [UInt16]) {
    self.first = first
    self.entries = entries
    white = entries.max() ?? 0
  }

  subscript(value: Double) -> UInt16 {
    let at = value - Double(first)
    // Also catches NaN.
    guard at > 0 else { return entries[0] }
    return entries[Int(min(at, Double(entries.count - 1)))]
  }

  /// The entry as grey: 0 is black and 1 is white.
  func fraction(_ value: Double) -> Double { Double(self[value]) / Double(max(1, white)) }
}

extension DicomFile.Window {
  /// The output of the window: 0 is black and 1 is white (PS3.3 C.11.2.1).
  func fraction(_ value: Double) -> Double {
    switch function {
    case .sigmoid: return 1 / (1 + exp(-4 * (value - center) / width))
    case .linearExact: return (value - center) / width + 0.5
    case .linear:
      if width == 1 { return value <= center - 0.5 ? 0 : 1 }
      return (value - (center - 0.5)) / (width - 1) + 0.5
    }
  }
}

extension DicomFile {
  /// The frame as a 16-bit picture; see ``ImageDecoder/decode(_:frame:limits:)``.
  public func grayImage(frame: Int) throws(ImageError) -> GrayImage {
    let stored = try storedValues(frame: frame)
    let samples: [UInt16]
    if metadata.samplesPerPixel == 3 {
      let white = Double(1 << metadata.bitsStored - 1)
      samples = Self.colors(stored.map { Double($0) }, white: white)
    } else if let palette = try palette() {
      samples = Self.colors(stored.map { palette[Double($0)] }, white: palette.white)
    } else {
      samples = try grays(stored, frame: frame)
    }
    return GrayImage(
      width: metadata.columns, height: metadata.rows, bitsPerSample: 16, samples: samples)
  }

  /// Colour pictures have neither rescale nor window. Their full range is displayed.
  private static func colors(_ luma: [Double], white: Double) -> [UInt16] {
    let range =
      white <= 255
      ? GrayRange(black: 0, white: white)
      : GrayRange.scale(to: white, ValueCounts(pixels: luma.count) { luma[$0] })
    return luma.map { range.level($0) }
  }

  private func grays(_ stored: [Float], frame: Int) throws(ImageError) -> [UInt16] {
    let rescale = try rescale(frame: frame)
    let range = range(of: stored, rescale)
    let fraction = try display(frame: frame, range: range)
    let padding = metadata.bitsStored > 8 ? padding : nil
    let isInverted = metadata.photometricInterpretation == "MONOCHROME1"
    return Self.map(stored) { pixel in
      let value = rescale(pixel)
      // Some files declare a padding value that also occurs in tissue. Keep these pixels.
      if let padding, padding.contains(pixel), value < range.black || value > range.white {
        return 0
      }
      guard let fraction = fraction(value) else { return 0 }
      let level = GrayRange.level(fraction: fraction)
      return isInverted ? 65_535 - level : level
    }
  }

  /// Computes the grey of each distinct value once, if the values are integers from a small range,
  /// as in most files.
  private static func map(_ stored: [Float], _ level: (Float) -> UInt16) -> [UInt16] {
    var (least, greatest) = (Float.infinity, -Float.infinity)
    var areIntegers = true
    for pixel in stored {
      least = min(least, pixel)
      greatest = max(greatest, pixel)
      areIntegers = areIntegers && pixel == pixel.rounded(.down)
    }
    guard areIntegers, least <= greatest, greatest - least < Float(min(stored.count, 1 << 16))
    else { return stored.map(level) }
    let levels = (0...Int(greatest - least)).map { level(least + Float($0)) }
    return stored.map { levels[Int($0 - least)] }
  }

  /// 8-bit pictures are scaled from their minimum to their maximum, as in the training pictures of
  /// the first models. Pictures with more bits may have padding and outliers.
  private func range(of stored: [Float], _ rescale: (Float) -> Double) -> GrayRange {
    guard metadata.bitsStored > 8 else {
      var (least, greatest) = (Double.infinity, -Double.infinity)
      for pixel in stored {
        least = min(least, rescale(pixel))
        greatest = max(greatest, rescale(pixel))
      }
      return GrayRange(black: least, white: greatest)
    }
    func robust(_ counts: ValueCounts) -> GrayRange? {
      GrayRange.robust(counts.mapped { rescale(Float($0)) })
    }
    let withoutPadding = ValueCounts(pixels: stored.count) { at in
      padding?.contains(stored[at]) == true ? nil : Double(stored[at])
    }
    return robust(withoutPadding)
      ?? robust(ValueCounts(pixels: stored.count) { Double(stored[$0]) })
      ?? GrayRange(black: 0, white: 0)
  }

  /// Maps values of the modality to grey from 0 (black) to 1 (white), or to nil if they do not
  /// belong to the picture. Uses the file's window, or else its lookup table, or else the range of
  /// the picture.
  private func display(
    frame: Int, range: GrayRange
  ) throws(ImageError) -> (Double) -> Double? {
    // A window for other values gives a uniform square.
    func showsPicture(_ fraction: (Double) -> Double) -> Bool {
      func level(_ value: Double) -> Double { min(max(fraction(value), 0), 1) }
      return range.black == range.white || abs(level(range.white) - level(range.black)) >= 1 / 16
    }
    if let window = try valueMapping(frame: frame).window, showsPicture(window.fraction) {
      return window.fraction
    }
    // Ignore a table that cannot be read.
    if metadata.bitsStored > 8, let table = try? lookupTable(SFMEDIR_DICOM_VOI),
      showsPicture(table.fraction)
    {
      return table.fraction
    }
    return { value in range.fill?.contains(value) == true ? nil : range.fraction(value) }
  }
}

/// Converts the colours of a palette to grey.
private struct Palette {
  var red: LookupTable
  var green: LookupTable
  var blue: LookupTable
  /// Some files store 8-bit colours in 16-bit entries.
  var white: Double

  subscript(index: Double) -> Double {
    let weighted = 19_595 * Int(red[index]) + 38_470 * Int(green[index]) + 7_471 * Int(blue[index])
    return Double((weighted + 32_768) >> 16)
  }
}

extension DicomFile {
  private func palette() throws(ImageError) -> Palette? {
    guard let red = try lookupTable(SFMEDIR_DICOM_RED),
      let green = try lookupTable(SFMEDIR_DICOM_GREEN),
      let blue = try lookupTable(SFMEDIR_DICOM_BLUE)
    else { return nil }
    let isNarrow = max(red.white, green.white, blue.white) <= 255
    return Palette(red: red, green: green, blue: blue, white: isNarrow ? 255 : 65_535)
  }
}
