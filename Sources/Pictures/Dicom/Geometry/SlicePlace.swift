/// The position in the patient, the instance number, and the echo or time of one file or frame.
/// ``SeriesGeometry`` orders a series by these values.
///
/// All values come from attributes that pseudonymisation keeps, so all sites find the same order.
public struct SlicePlace: Sendable, Equatable {
  public struct Position: Sendable, Equatable {
    /// The unit vector that is perpendicular to the slice, packed into the three low bytes. From
    /// the highest of these, they hold its components towards the patient's left, back and head. A
    /// component c is stored as 128 + 100 * c, rounded.
    public let normal: UInt32
    /// The slice's signed distance along ``normal`` from the origin of DICOM's patient coordinates.
    public let micrometres: Int32

    public init(normal: UInt32, micrometres: Int32) {
      self.normal = normal
      self.micrometres = micrometres
    }

    /// Creates a slice's position from its unit normal and its distance along that normal. Returns
    /// nil for a distance beyond about two kilometres.
    public init?(normal: [Double] = [0, 0, 1], millimetres: Double) {
      guard let micrometres = Int32(exactly: (1000 * millimetres).rounded()) else { return nil }
      self.init(
        normal: normal.reduce(0) { $0 << 8 | UInt32(128.5 + 100 * $1) }, micrometres: micrometres)
    }

    /// Whether the normals differ by less than about two degrees.
    func isParallel(to other: Position) -> Bool {
      [0, 8, 16].allSatisfy { (shift: UInt32) in
        abs(Int(normal >> shift & 255) - Int(other.normal >> shift & 255)) <= 2
      }
    }
  }

  public var position: Position?
  /// A number that orders the slices of a series that lie at the same position. If it is equal too,
  /// the instance number decides.
  ///
  /// Its highest 2 bits tell whether an MR image is the magnitude (0), phase (1), real (2) or
  /// imaginary part (3). The next 8 bits are the echo number, and the lowest 22 bits the temporal
  /// position or else the acquisition number.
  public var repetition: UInt32
  public var instanceNumber: UInt32

  /// The most frames of a file that are ordered by position. A file with more keeps its own order.
  public static let maximumFrames = 4096

  public init(position: Position? = nil, repetition: UInt32 = 0, instanceNumber: UInt32 = 0) {
    self.position = position
    self.repetition = repetition
    self.instanceNumber = instanceNumber
  }

  /// Reads from a DICOM file's attributes the values that order it among the other files of its
  /// series. The position is that of the file's first frame.
  public init(ofFile set: DataSet) {
    func number(_ tag: DicomTag, bits: UInt32) -> UInt32? {
      set.integer(tag).map { min(UInt32(clamping: $0), 1 << bits - 1) }
    }
    let part = Self.complexPart(inImageType: set.string(.imageType)) ?? 0
    let echo = number(.echoNumber, bits: 8) ?? 0
    let time = number(.temporalPosition, bits: 22) ?? number(.acquisitionNumber, bits: 22) ?? 0
    self.init(
      position: Self.position(ofFrame: 0, in: set), repetition: part << 30 | echo << 22 | time,
      instanceNumber: UInt32(clamping: set.integer(.instanceNumber) ?? 0))
  }

  /// Returns the place in the series of each frame of an enhanced multi-frame DICOM object. Returns
  /// one place, that of the whole file, for other objects and for those with more than
  /// ``maximumFrames`` frames.
  public static func all(in set: DataSet) -> [SlicePlace] {
    let file = SlicePlace(ofFile: set)
    let count = set.items(.frameGroups).count
    guard file.position != nil, (2...maximumFrames).contains(count),
      count == set.integer(.numberOfFrames)
    else { return [file] }
    return (0..<count).map { frame in
      var place = file
      place.position = position(ofFrame: frame, in: set)
      return place
    }
  }

  /// Returns 1 for a phase, 2 for a real and 3 for an imaginary part, and otherwise nil.
  static func complexPart(inImageType type: String?) -> UInt32? {
    type?.split(separator: "\\").dropFirst(2).lazy.compactMap { complexParts[$0] }.first
  }

  static let complexParts: [Substring: UInt32] = [
    "P": 1, "PHASE": 1, "R": 2, "REAL": 2, "I": 3, "IMAGINARY": 3,
  ]

  private static func position(ofFrame frame: Int, in set: DataSet) -> Position? {
    guard let axes = SliceAxes(of: set, frame: frame), let millimetres = axes.millimetres else {
      return nil
    }
    return Position(normal: axes.normal, millimetres: millimetres)
  }
}

extension DicomTag {
  static let echoNumber = DicomTag(0x0018, 0x0086, .is)
  static let acquisitionNumber = DicomTag(0x0020, 0x0012, .is)
  static let temporalPosition = DicomTag(0x0020, 0x0100, .is)
}
