import Dicom

/// Turns the samples of DICOM frames into pictures, as the attributes say.
struct DicomRendering: Sendable {
  private let set: DataSet
  private let samples: DicomSamples
  private let exclusion: Exclusion?
  private let isCT: Bool
  /// Whether the SOP class is one of CT, which requires Hounsfield units unless the file names
  /// another unit.
  private let hasCTClass: Bool
  private var palette: [LookupTable] = []
  private var modalityTable: LookupTable?

  init(_ object: DicomObject, _ samples: DicomSamples, exclusion: Exclusion?) throws(ImageError) {
    set = object.dataSet
    self.samples = samples
    self.exclusion = exclusion
    let classUID = set.string(.classUID) ?? object.meta.string(.mediaClassUID) ?? ""
    hasCTClass = DicomUID.storageFamily(of: classUID) == 2
    // Pseudonymisation drops a modality that is not in capitals.
    let modality = set.string(.modality).flatMap {
      $0.utf8.allSatisfy { (65...90).contains($0) } ? $0 : nil
    }
    isCT = modality.map { $0 == "CT" } ?? hasCTClass
    if samples.stored.photometric == "PALETTE COLOR" {
      for color: UInt16 in 0..<3 {
        palette.append(try LookupTable(palette: color, in: set, isSigned: samples.isSigned))
      }
    } else if samples.stored.samplesPerPixel == 1, let item = set.items(.modalityTables).first {
      modalityTable = try LookupTable(item: item, isSigned: samples.isSigned)
    }
  }

  var places: [SlicePlace] { SlicePlace.all(in: set) }

  /// Spacing Between Slices, or else Slice Thickness.
  var frameSpacing: Double? {
    let attributes = DisplayAttributes(set, frame: 0)
    return [DicomTag(0x0018, 0x0088, .ds), DicomTag(0x0018, 0x0050, .ds)]
      .compactMap { attributes.numbers($0).first.map(abs) }.first { $0 > 0 }
  }

  func frame(_ index: Int, _ decoded: DicomSamples.Decoded) throws(ImageError) -> Frame {
    let attributes = DisplayAttributes(set, frame: index)
    var frame = try frame(decoded, attributes)
    frame.attributes = attributes
    frame.view = StandardView(set, frame: index)
    frame.mayBeNoise = ["MR", "PT"].contains(set.string(.modality) ?? "")
    return frame
  }

  private func frame(_ decoded: DicomSamples.Decoded, _ attributes: DisplayAttributes)
    throws(ImageError) -> Frame
  {
    let type = attributes.string(.frameType)
    let exclusion =
      exclusion ?? type.flatMap { Exclusion(imageType: $0, modality: set.string(.modality) ?? "") }
    let geometry = Geometry(pixelShape: attributes.pixelShape)
    guard samples.stored.photometric.hasPrefix("MONO") else {
      let pixels = colors(decoded)
      var frame = pixels.frame(geometry, exclusion: exclusion)
      frame.colors = { pixels.unstretchedColors(geometry) }
      return frame
    }
    var pixels = try grays(StoredValues(decoded.bytes, samples.format), attributes)
    // Not `exclusion`: it depends on descriptions, and pseudonymisation must not change a picture.
    if Exclusion(imageType: type ?? set.string(.imageType) ?? "", modality: "CT") != nil {
      pixels.isHounsfield = false
    }
    return pixels.frame(geometry, exclusion: exclusion, mayBePhotograph: true)
  }

  /// Converts the samples of a colour picture. Such pictures have neither rescale nor window.
  private func colors(_ decoded: DicomSamples.Decoded) -> RasterPixels {
    let width = samples.stored.columns
    let height = samples.stored.rows
    let values = StoredValues(decoded.bytes, samples.format)
    if !palette.isEmpty {
      // Some files store 8-bit colours in 16-bit entries.
      let bits = palette.allSatisfy { $0.white <= 255 } ? 8 : 16
      let planes = palette.map { table in
        GrayImage(
          width: width, height: height, bitsPerSample: bits, samples: values.map { table[$0] })
      }
      return RasterPixels(
        width: width, height: height, bits: bits, samples: ShownImage(planes: planes).samples)
    }
    let bits = samples.bitsStored <= 8 ? 8 : 16
    let white = bits == 8 ? 255 : 65_535
    let scale = Double(white) / Double(1 << samples.bitsStored - 1)
    var rgb = values.map { UInt16(min($0 * scale + 0.5, Double(white))) }
    if decoded.isYBR { Self.convertFromYBR(&rgb, white: white) }
    return RasterPixels(width: width, height: height, bits: bits, samples: rgb)
  }

  /// The inverse of ``convertFromYBR(_:white:)``.
  static func convertToYBR(_ samples: inout [UInt16], white: Int) {
    func level(_ value: Double) -> UInt16 { UInt16(min(max(value + 0.5, 0), Double(white))) }
    let middle = Double((white + 1) / 2)
    for at in stride(from: 0, to: samples.count - 2, by: 3) {
      let red = Double(samples[at])
      let blue = Double(samples[at + 2])
      let luma = 0.299 * red + 0.587 * Double(samples[at + 1]) + 0.114 * blue
      samples[at] = level(luma)
      samples[at + 1] = level(middle + (blue - luma) / 1.772)
      samples[at + 2] = level(middle + (red - luma) / 1.402)
    }
  }

  /// Converts YBR to RGB in place (PS3.3 C.7.6.3.1.2). The factors are in units of 1/65536.
  static func convertFromYBR(_ samples: inout [UInt16], white: Int) {
    func level(_ sum: Int) -> UInt16 { UInt16(truncatingIfNeeded: min(max(sum >> 16, 0), white)) }
    let middle = (white + 1) / 2
    samples.withUnsafeMutableBufferPointer { samples in
      for at in stride(from: 0, to: samples.count, by: 3) {
        let luma = Int(samples[at]) << 16 + 32_768
        let blue = Int(samples[at + 1]) - middle
        let red = Int(samples[at + 2]) - middle
        samples[at] = level(luma + 91_881 * red)
        samples[at + 1] = level(luma - 22_554 * blue - 46_802 * red)
        samples[at + 2] = level(luma + 116_130 * blue)
      }
    }
  }

  private func grays(_ values: StoredValues, _ attributes: DisplayAttributes) throws(ImageError)
    -> GrayPixels
  {
    var pixels = GrayPixels(
      width: samples.stored.columns, height: samples.stored.rows, values: values,
      isNarrow: samples.bitsStored <= 8 && samples.format.bytes <= 2)
    // Both attributes describe the same inversion.
    pixels.isInverted =
      samples.stored.photometric == "MONOCHROME1" || set.string(.presentationShape) == "INVERSE"
    // Writers use a slope of 0 for "no rescale".
    let slope = try attributes.number(.slope).flatMap { $0 == 0 ? nil : $0 } ?? 1
    let stated = try attributes.number(.intercept)
    let intercept = stated ?? 0
    if let modalityTable {
      pixels.rescale = { Double(modalityTable[$0]) }
      pixels.hasModalityTable = true
    } else {
      pixels.rescale = { $0 * slope + intercept }
      let unit = attributes.holder(of: .intercept).rescaleType
      pixels.isHounsfield = stated != nil && isHounsfield(unit, slope: slope, intercept: intercept)
    }
    pixels.isActivity = set.string(.modality) == "PT"
    if pixels.isNarrow, !samples.isSigned, modalityTable == nil, !pixels.isActivity {
      pixels.fullScale = Double(1 << samples.bitsStored - 1)
    }
    pixels.window = attributes.window
    if let display = pixels.window?.display { pixels.displays = [display] }
    // A table that cannot be read is ignored.
    let mayBeNegative = samples.isSigned || intercept < 0
    if let item = attributes.holder(of: .voiTables).items(.voiTables).first,
      let table = try? LookupTable(item: item, isSigned: mayBeNegative && modalityTable == nil)
    {
      pixels.table = table
      pixels.displays.append { Double(table[$0]) / Double(max(1, table.white)) }
    }
    if !samples.stored.isReal, let value = set.integer(.padding) {
      let ends = [value, set.integer(.paddingLimit) ?? value].map(samples.value(ofAttribute:))
      pixels.padding = Double(min(ends[0], ends[1]))...Double(max(ends[0], ends[1]))
    }
    return pixels
  }

  private func isHounsfield(_ unit: String?, slope: Double, intercept: Double) -> Bool {
    // Screen shots with 8 bits may keep the rescale of their source.
    guard isCT, Double(1 << min(samples.bitsStored, 32)) * abs(slope) >= 2000 else { return false }
    switch unit {
    case nil: return hasCTClass || intercept <= -1000
    // Some scanners call the unit unspecified. Their intercept still places air.
    case "US": return intercept <= -1000
    default: return unit == "HU"
    }
  }
}

extension DicomTag {
  static let windowCenter = DicomTag(0x0028, 0x1050, .ds)
  static let windowWidth = DicomTag(0x0028, 0x1051, .ds)
  fileprivate static let frameType = DicomTag(0x0008, 0x9007, .cs)
  fileprivate static let padding = DicomTag(0x0028, 0x0120, .us)
  fileprivate static let paddingLimit = DicomTag(0x0028, 0x0121, .us)
  fileprivate static let intercept = DicomTag(0x0028, 0x1052, .ds)
  fileprivate static let slope = DicomTag(0x0028, 0x1053, .ds)
  fileprivate static let modalityTables = DicomTag(0x0028, 0x3000, .sq)
  fileprivate static let voiTables = DicomTag(0x0028, 0x3010, .sq)
  fileprivate static let presentationShape = DicomTag(0x2050, 0x0020, .cs)
}
