import Dicom

/// A file of any format in ``ImageFormat``. Frames are decoded when they are requested.
///
/// Harmless defects are accepted: a missing end marker, damaged metadata, padding between parts. A
/// file that ends within its picture, or is damaged there, is an error, never a partial picture.
public struct PictureFile: Sendable {
  public let format: ImageFormat
  private let source: any FrameSource

  /// Reads the header, and checks it against the limits.
  ///
  /// ``ImageError/empty`` and ``ImageError/unrecognisedFormat`` mean that the file has no known
  /// format. After any other error, ``ImageFormat/sniffed(from:)`` names the format: with `.dicom`,
  /// the file is a DICOM object without a usable picture.
  public init(_ bytes: [UInt8], limits: ImageLimits = .default) throws(ImageError) {
    if bytes.isEmpty { throw .empty }
    guard let format = ImageFormat.sniffed(from: bytes) else { throw .unrecognisedFormat }
    self.format = format
    source = try format.codec.open(bytes, limits)
  }

  /// Reads a DICOM file that has the pixels of one frame only. Ask for no other frame.
  public init(excerpt bytes: [UInt8]) throws(ImageError) {
    (format, source) = (.dicom, try DicomFile(bytes, isExcerpt: true))
  }

  /// The samples of DICOM frames: pixel by pixel, little endian, and colour as RGB.
  ///
  /// - Parameter keepsYBR: colour comes as YBR_FULL if the file states that, or YBR_FULL_422.
  public static func samples(of file: [UInt8], frames: [Int], keepsYBR: Bool) throws(ImageError)
    -> [UInt8]
  {
    let source = try DicomFile(file).samples
    guard source.stored.bitsAllocated >= 8 else { throw .unsupported("single bits") }
    var bytes: [UInt8] = []
    for index in frames {
      guard (0..<source.stored.frames).contains(index) else { throw .noSuchFrame(index) }
      let frame = try source.decode(index)
      guard frame.isYBR != (keepsYBR && source.stored.photometric.hasPrefix("YBR_FULL")) else {
        bytes += frame.bytes
        continue
      }
      guard source.format.bytes == 1 else { throw .unsupported("YBR with more than 8 bits") }
      var samples = frame.bytes.map(UInt16.init)
      let convert = frame.isYBR ? DicomRendering.convertFromYBR : DicomRendering.convertToYBR
      convert(&samples, 1 << source.bitsStored - 1)
      bytes += samples.lazy.map(UInt8.init(truncatingIfNeeded:))
    }
    return bytes
  }

  /// The frames of DICOM, the pages of TIFF, or the slices of the first NIfTI volume. At least 1.
  public var frameCount: Int { source.frameCount }

  /// The distance of neighbouring frames in millimetres. Nil unless the header states it.
  public var frameSpacing: Double? { source.frameSpacing }

  /// The reason that the header gives. If it is nil, single frames may still have one.
  public var exclusion: Exclusion? { source.exclusion }

  /// The frame that stands for the file: the middle of the first volume that is a case.
  public var middleFrame: Int {
    guard let middles = geometry?.middles else { return frameCount / 2 }
    guard middles.count > 1, exclusion == nil else { return middles[0] }
    return middles.prefix(4).first { (try? frame($0).exclusion == nil) == true } ?? middles[0]
  }

  /// The volumes of an enhanced DICOM object. Other files have their frames in order.
  public var geometry: SeriesGeometry? {
    guard frameCount > 1, case let places = source.places, places.count == frameCount else {
      return nil
    }
    return SeriesGeometry(frames: places)
  }

  /// - Parameter index: starts at 0.
  public func frame(_ index: Int) throws(ImageError) -> Frame {
    guard (0..<frameCount).contains(index) else { throw .noSuchFrame(index) }
    return try source.frame(index)
  }

  /// Calls `each` for the wanted frames in ascending order, and decodes no frame twice.
  ///
  /// - Returns: for DICOM, a keyed digest of the size and the samples of all frames. It is the
  ///   same in all lossless transfer syntaxes. Nil for other formats.
  public func read(frames wanted: [Int], digestKey: [UInt8] = [], each: (Int, Frame) -> Void)
    throws(ImageError) -> [UInt8]?
  {
    for index in wanted where !(0..<frameCount).contains(index) { throw .noSuchFrame(index) }
    if let dicom = source as? DicomFile {
      return try dicom.read(Set(wanted), key: digestKey, each: each)
    }
    for index in Set(wanted).sorted() { each(index, try source.frame(index)) }
    return nil
  }
}

/// The decoder of one format, with the header of one file.
protocol FrameSource: Sendable {
  var frameCount: Int { get }
  var exclusion: Exclusion? { get }
  var frameSpacing: Double? { get }
  var places: [SlicePlace] { get }
  /// The caller has checked the index.
  func frame(_ index: Int) throws(ImageError) -> Frame
}

extension FrameSource {
  var exclusion: Exclusion? { nil }
  var frameSpacing: Double? { nil }
  var places: [SlicePlace] { [] }
}
