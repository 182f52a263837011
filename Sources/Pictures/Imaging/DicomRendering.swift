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
    let attributes = FrameAttributes(set, frame: 0)
    return [DicomTag(0x0018, 0x0088, .ds), DicomTag(0x0018, 0x0050, .ds)]
      .compactMap { attributes.holder(of: $0).numbers($0).first.map(abs) }.first { $0 > 0 }
  }

  func frame(_ index: Int, _ decoded: DicomSamples.Decoded) throws(ImageError) -> Frame {
    let attributes = FrameAttributes(set, frame: index)
    var frame = try frame(decoded, attributes)
    frame.notes = attributes.notes
    frame.view = StandardView(set, frame: index)
    frame.mayBeNoise = ["MR", "PT"].contains(set.string(.modality) ?? "")
    return frame
  }

  private func frame(_ decoded: DicomSamples.Decoded, _ attributes: FrameAttributes)
    throws(ImageError) -> Frame
  {
    let type = attributes.holder(of: .frameType).string(.frameType)
    let exclusion =
      exclusion ?? type.flatMap { Exclusion(imageType: $0, modality: set.string(.modality) ?? "") }
    let geometry = Geometry(pixelShape: attributes.pixelShape)
    guard samples.stored.photometric.hasPrefix("MONO") else {
      return colors(decoded).frame(geometry, exclusion: exclusion)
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

  private func grays(_ values: StoredValues, _ attributes: FrameAttributes) throws(ImageError)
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
    pixels.window = attributes.window
    if let display = pixels.window?.display { pixels.displays = [display] }
    // A table that cannot be read is ignored.
    let mayBeNegative = samples.isSigned || intercept < 0
    if let item = attributes.holder(of: .voiTables).items(.voiTables).first,
      let table = try? LookupTable(item: item, isSigned: mayBeNegative && modalityTable == nil)
    {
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

/// The attributes of one frame. Enhanced files have them in functional groups (PS3.3 C.7.6.16).
private struct FrameAttributes {
  /// The macros that are searched: Pixel Value Transformation, Frame VOI LUT, Pixel Measures, Frame
  /// Pixel Data Properties, the frame types of MR, CT, X-ray 3D and PET, and Plane Orientation.
  private static let macros = [
    (0x0028, 0x9145), (0x0028, 0x9132), (0x0028, 0x9110), (0x0028, 0x9443), (0x0018, 0x9226),
    (0x0018, 0x9329), (0x0018, 0x9504), (0x0018, 0x9751), (0x0020, 0x9116),
  ].map { (group: UInt16, element: UInt16) in DicomTag(group, element, .sq) }

  /// Pixel Spacing, Imager Pixel Spacing, Nominal Scanned Pixel Spacing and Pixel Aspect Ratio.
  /// Each has the height of a pixel first.
  private static let spacings = [
    (0x0028, 0x0030), (0x0018, 0x1164), (0x0018, 0x2010), (0x0028, 0x0034),
  ].map { (group: UInt16, element: UInt16) in DicomTag(group, element, .ds) }

  /// The data sets that may have an attribute, the most specific first.
  private let sets: [DataSet]

  init(_ set: DataSet, frame: Int) {
    let groups = [set.items(.frameGroups).dropFirst(frame).first, set.items(.sharedGroups).first]
    sets = groups.flatMap { group in Self.macros.compactMap { group?.items($0).first } } + [set]
  }

  /// The data set that has the attribute, or else the whole object.
  func holder(of tag: DicomTag) -> DataSet {
    sets.first { $0.bytes(tag)?.isEmpty == false || !$0.items(tag).isEmpty } ?? sets[sets.count - 1]
  }

  /// Returns the first value of a rescale attribute, or nil if it is absent or empty.
  func number(_ tag: DicomTag) throws(ImageError) -> Double? {
    let set = holder(of: tag)
    if let value = set.numbers(tag).first { return value }
    guard set.string(tag)?.hasPrefix("\\") ?? true else {
      throw .corrupt("the rescale of the picture is not a number")
    }
    return nil
  }

  /// The first window. One that cannot be read is ignored.
  var window: Window? {
    let set = holder(of: .windowCenter)
    guard let center = set.numbers(.windowCenter).first, let width = set.numbers(.windowWidth).first
    else { return nil }
    return Window(center: center, width: width, function: set.string(.windowFunction) ?? "LINEAR")
  }

  var notes: FrameNotes {
    let image = DicomTag(0x0020, 0x0037, .ds)
    let patient = DicomTag(0x0020, 0x0020, .cs)
    let cosines = holder(of: image).numbers(image)
    let time = DicomTag(0x0018, 0x1063, .ds)
    let stated = (holder(of: patient).string(patient) ?? "").split { $0 == "\\" || $0 == " " }
    var notes = FrameNotes(frameMilliseconds: holder(of: time).numbers(time).first ?? 0)
    // The cosines of a radiograph may describe its detector, so its letters have priority.
    if stated.count == 2 {
      notes.right = String(stated[0].prefix(3))
      notes.down = String(stated[1].prefix(3))
    } else if cosines.count == 6 {
      notes.right = FrameNotes.letters(cosines[..<3])
      notes.down = FrameNotes.letters(cosines[3...])
    }
    addPixelSize(to: &notes)
    return notes
  }

  private func addPixelSize(to notes: inout FrameNotes) {
    let sizes = Self.spacings.prefix(3).map { holder(of: $0).numbers($0) }
    guard let stated = sizes.firstIndex(where: { $0.count == 2 && $0[0] > 0 && $0[1] > 0 }) else {
      return
    }
    let object = sets[sets.count - 1]
    // A screen shot may keep the spacing of the picture that it shows at another scale.
    if stated == 0, DicomUID.storageFamily(of: object.string(.classUID) ?? "") == 7 { return }
    notes.pixelHeightMillimetres = sizes[stated][0]
    notes.pixelWidthMillimetres = sizes[stated][1]
    let isProjection = ["CR", "DX", "MG", "XA", "RF", "IO", "PX", "RG"].contains(
      object.string(.modality) ?? "")
    let calibration = DicomTag(0x0028, 0x0A02, .cs)
    notes.isMagnified =
      stated > 0 || isProjection && holder(of: calibration).string(calibration) == nil
  }

  var pixelShape: Double {
    let pairs = Self.spacings.lazy.map { holder(of: $0).numbers($0) }
    return pairs.first { $0.count >= 2 && $0[0] > 0 && $0[1] > 0 }.map { $0[0] / $0[1] } ?? 1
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
  fileprivate static let windowFunction = DicomTag(0x0028, 0x1056, .cs)
  fileprivate static let modalityTables = DicomTag(0x0028, 0x3000, .sq)
  fileprivate static let voiTables = DicomTag(0x0028, 0x3010, .sq)
  fileprivate static let presentationShape = DicomTag(0x2050, 0x0020, .cs)
}
