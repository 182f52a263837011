import Dicom

/// The attributes by which one frame is displayed. Enhanced files have them in functional groups
/// (PS3.3 C.7.6.16).
struct DisplayAttributes: Sendable {
  /// The macros that are searched: Pixel Value Transformation, Frame VOI LUT, Pixel Measures, Frame
  /// Pixel Data Properties, the frame types of MR, CT, X-ray 3D and PET, Plane Orientation, Patient
  /// Orientation in Frame, and Frame Display Shutter.
  private static let macros = [
    (0x0028, 0x9145), (0x0028, 0x9132), (0x0028, 0x9110), (0x0028, 0x9443), (0x0018, 0x9226),
    (0x0018, 0x9329), (0x0018, 0x9504), (0x0018, 0x9751), (0x0020, 0x9116), (0x0020, 0x9450),
    (0x0018, 0x9472),
  ].map { (group: UInt16, element: UInt16) in DicomTag(group, element, .sq) }

  /// Pixel Spacing, Imager Pixel Spacing, Nominal Scanned Pixel Spacing and Pixel Aspect Ratio.
  /// Each has the height of a pixel first.
  static let spacings = [
    (0x0028, 0x0030), (0x0018, 0x1164), (0x0018, 0x2010), (0x0028, 0x0034),
  ].map { (group: UInt16, element: UInt16) in DicomTag(group, element, .ds) }

  let object: DataSet
  /// The index of the frame, from 0.
  let frame: Int
  /// The items of the frame's functional groups, the most specific first.
  private let items: [DataSet]

  init(_ set: DataSet, frame: Int) {
    let groups = [set.items(.frameGroups).dropFirst(frame).first, set.items(.sharedGroups).first]
    object = set
    self.frame = frame
    items = groups.flatMap { group in Self.macros.compactMap { group?.items($0).first } }
  }

  /// The data set that has the attribute, or else the whole object.
  func holder(of tag: DicomTag) -> DataSet {
    items.first { $0.bytes(tag)?.isEmpty == false || !$0.items(tag).isEmpty } ?? object
  }

  func numbers(_ tag: DicomTag) -> [Double] { holder(of: tag).numbers(tag) }

  func string(_ tag: DicomTag) -> String? { holder(of: tag).string(tag) }

  /// Returns the first value of a rescale attribute, or nil if it is absent or empty.
  func number(_ tag: DicomTag) throws(ImageError) -> Double? {
    if let value = numbers(tag).first { return value }
    guard string(tag)?.hasPrefix("\\") ?? true else {
      throw .corrupt("the rescale of the picture is not a number")
    }
    return nil
  }

  /// The first window. One that cannot be read is ignored.
  var window: Window? {
    let set = holder(of: .windowCenter)
    guard let center = set.numbers(.windowCenter).first, let width = set.numbers(.windowWidth).first
    else { return nil }
    let function = set.string(DicomTag(0x0028, 0x1056, .cs)).flatMap(Window.Function.init)
    return Window(center: center, width: width, function: function ?? .linear)
  }

  var pixelShape: Double {
    let pairs = Self.spacings.lazy.map(numbers)
    return pairs.first { $0.count >= 2 && $0[0] > 0 && $0[1] > 0 }.map { $0[0] / $0[1] } ?? 1
  }

  var modality: String { object.string(.modality) ?? "" }

  /// The number by which related SOP classes begin, such as 7 for screen shots.
  var family: Int? { DicomUID.storageFamily(of: object.string(.classUID) ?? "") }

  /// Whether the frame is a section that was reconstructed from measurements.
  var isSlice: Bool {
    if modality == "CT" { return object.string(.imageType)?.contains("LOCALIZER") != true }
    // 3D angiography and tomosynthesis have slices, and the modality of their projections.
    let classUID = object.string(.classUID) ?? ""
    return ["MR", "PT"].contains(modality)
      || family == 13 && [".13.1.1", ".13.1.2", ".13.1.3"].contains(where: classUID.hasSuffix)
  }

  /// Whether the frame shows the shadow of the patient.
  var isProjection: Bool {
    !isSlice && ["CT", "CR", "DX", "MG", "XA", "RF", "IO", "PX", "RG"].contains(modality)
  }

  /// The Estimated Radiographic Magnification Factor, or nil unless it is a possible one above 1.
  var magnification: Double? {
    numbers(DicomTag(0x0018, 0x1114, .ds)).first.flatMap { $0 > 1 && $0 <= 10 ? $0 : nil }
  }
}
