/// The number (group and element) of a DICOM attribute, with its value representation, which is its
/// data type. Comparisons of tags ignore the value representation.
///
/// To add a constant for a further tag, declare it in an extension in the module that uses it.
public struct DicomTag: Hashable, Comparable, Sendable, CustomStringConvertible {
  public let number: UInt32
  public let vr: ValueRepresentation

  public init(_ group: UInt16, _ element: UInt16, _ vr: ValueRepresentation) {
    self.init(number: UInt32(group) << 16 | UInt32(element), vr)
  }

  package init(number: UInt32, _ vr: ValueRepresentation) {
    self.number = number
    self.vr = vr
  }

  /// The tag's number as eight hexadecimal digits, in capitals.
  package var hex: String {
    String(unsafeUninitializedCapacity: 8) { digits in
      for at in 0..<8 {
        let digit = UInt8(number >> (28 - 4 * at) & 15)
        digits[at] = digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "A") - 10)
      }
      return 8
    }
  }
  public var description: String { "(\(hex.prefix(4)),\(hex.suffix(4)))" }

  package var group: UInt16 { UInt16(number >> 16) }
  /// Whether the tag is that of pixel data, as floats, doubles or integers.
  package var isPixelData: Bool {
    number == 0x7FE0_0008 || number == 0x7FE0_0009 || self == .pixelData
  }

  public static func == (left: Self, right: Self) -> Bool { left.number == right.number }
  public static func < (left: Self, right: Self) -> Bool { left.number < right.number }
  public func hash(into hasher: inout Hasher) { hasher.combine(number) }

  public static let mediaClassUID = DicomTag(0x0002, 0x0002, .ui)
  public static let mediaInstanceUID = DicomTag(0x0002, 0x0003, .ui)
  public static let transferSyntaxUID = DicomTag(0x0002, 0x0010, .ui)
  public static let implementationUID = DicomTag(0x0002, 0x0012, .ui)
  public static let characterSet = DicomTag(0x0008, 0x0005, .cs)
  public static let imageType = DicomTag(0x0008, 0x0008, .cs)
  public static let creatorUID = DicomTag(0x0008, 0x0014, .ui)
  public static let classUID = DicomTag(0x0008, 0x0016, .ui)
  public static let instanceUID = DicomTag(0x0008, 0x0018, .ui)
  public static let studyDate = DicomTag(0x0008, 0x0020, .da)
  public static let studyTime = DicomTag(0x0008, 0x0030, .tm)
  public static let accession = DicomTag(0x0008, 0x0050, .sh)
  public static let modality = DicomTag(0x0008, 0x0060, .cs)
  public static let manufacturer = DicomTag(0x0008, 0x0070, .lo)
  public static let referringPhysician = DicomTag(0x0008, 0x0090, .pn)
  public static let codeValue = DicomTag(0x0008, 0x0100, .sh)
  public static let codingScheme = DicomTag(0x0008, 0x0102, .sh)
  public static let codeMeaning = DicomTag(0x0008, 0x0104, .lo)
  public static let studyDescription = DicomTag(0x0008, 0x1030, .lo)
  public static let seriesDescription = DicomTag(0x0008, 0x103E, .lo)
  public static let referencedClassUID = DicomTag(0x0008, 0x1150, .ui)
  public static let referencedInstanceUID = DicomTag(0x0008, 0x1155, .ui)
  public static let referencedInstances = DicomTag(0x0008, 0x1199, .sq)
  public static let failureReason = DicomTag(0x0008, 0x1197, .us)
  public static let failedInstances = DicomTag(0x0008, 0x1198, .sq)
  public static let patientName = DicomTag(0x0010, 0x0010, .pn)
  public static let patientID = DicomTag(0x0010, 0x0020, .lo)
  public static let issuer = DicomTag(0x0010, 0x0021, .lo)
  public static let birthDate = DicomTag(0x0010, 0x0030, .da)
  public static let sex = DicomTag(0x0010, 0x0040, .cs)
  public static let age = DicomTag(0x0010, 0x1010, .as)
  public static let bodyPart = DicomTag(0x0018, 0x0015, .cs)
  public static let studyUID = DicomTag(0x0020, 0x000D, .ui)
  public static let seriesUID = DicomTag(0x0020, 0x000E, .ui)
  public static let studyID = DicomTag(0x0020, 0x0010, .sh)
  public static let seriesNumber = DicomTag(0x0020, 0x0011, .is)
  public static let instanceNumber = DicomTag(0x0020, 0x0013, .is)
  public static let relatedSeries = DicomTag(0x0020, 0x1206, .is)
  public static let relatedInstances = DicomTag(0x0020, 0x1209, .is)
  public static let samplesPerPixel = DicomTag(0x0028, 0x0002, .us)
  public static let photometricInterpretation = DicomTag(0x0028, 0x0004, .cs)
  public static let planarConfiguration = DicomTag(0x0028, 0x0006, .us)
  public static let numberOfFrames = DicomTag(0x0028, 0x0008, .is)
  public static let rows = DicomTag(0x0028, 0x0010, .us)
  public static let columns = DicomTag(0x0028, 0x0011, .us)
  public static let bitsAllocated = DicomTag(0x0028, 0x0100, .us)
  public static let bitsStored = DicomTag(0x0028, 0x0101, .us)
  public static let highBit = DicomTag(0x0028, 0x0102, .us)
  public static let pixelRepresentation = DicomTag(0x0028, 0x0103, .us)
  public static let burnedInAnnotation = DicomTag(0x0028, 0x0301, .cs)
  public static let pixelData = DicomTag(0x7FE0, 0x0010, .ob)

  static let recognizableFeatures = DicomTag(0x0028, 0x0302, .cs)
  static let rescaleType = DicomTag(0x0028, 0x1054, .lo)
  static let item = DicomTag(0xFFFE, 0xE000, .un)
  static let itemEnd = DicomTag(0xFFFE, 0xE00D, .un)
  static let sequenceEnd = DicomTag(0xFFFE, 0xE0DD, .un)
}

/// The data type of a DICOM attribute's value (PS3.5, section 6.2). The raw value holds the two
/// ASCII letters of its name, the first in the high byte.
public enum ValueRepresentation: UInt16, Sendable {
  case ae = 0x4145
  case `as` = 0x4153
  case at = 0x4154
  case cs = 0x4353
  case da = 0x4441
  case ds = 0x4453
  case dt = 0x4454
  case fd = 0x4644
  case fl = 0x464C
  case `is` = 0x4953
  case lo = 0x4C4F
  case lt = 0x4C54
  case ob = 0x4F42
  case od = 0x4F44
  case of = 0x4F46
  case ol = 0x4F4C
  case ov = 0x4F56
  case ow = 0x4F57
  case pn = 0x504E
  case sh = 0x5348
  case sl = 0x534C
  case sq = 0x5351
  case ss = 0x5353
  case st = 0x5354
  case sv = 0x5356
  case tm = 0x544D
  case uc = 0x5543
  case ui = 0x5549
  case ul = 0x554C
  case un = 0x554E
  case ur = 0x5552
  case us = 0x5553
  case ut = 0x5554
  case uv = 0x5556

  package init?(_ letters: ArraySlice<UInt8>) {
    self.init(rawValue: UInt16(letters.prefix(2).unsigned(bigEndian: true)))
  }

  package var isText: Bool {
    switch self {
    case .ae, .as, .cs, .da, .ds, .dt, .is, .lo, .lt, .pn, .sh, .st, .tm, .uc, .ui, .ur, .ut: true
    default: false
    }
  }

  /// The size in bytes of one binary number of this type, whose bytes are reversed between big and
  /// little endian. It is 1 for texts and other types that do not depend on the byte order.
  package var wordBytes: Int {
    switch self {
    case .at, .ow, .ss, .us: 2
    case .fl, .of, .ol, .sl, .ul: 4
    case .fd, .od, .ov, .sv, .uv: 8
    default: 1
    }
  }

  /// The byte that makes the length of a value even.
  var padding: UInt8 { self == .ui || self == .ob || self == .ow || self == .un ? 0 : 0x20 }

  /// Whether the length has four bytes instead of two in explicit encodings.
  var hasLongLength: Bool {
    switch self {
    case .ob, .od, .of, .ol, .ov, .ow, .sq, .sv, .uc, .un, .ur, .ut, .uv: true
    default: false
    }
  }
}
