import Dicom

/// A file of any format in ``ImageFormat``. Frames are decoded when they are requested.
///
/// Harmless defects are accepted: a missing end marker, damaged metadata, padding between parts. A
/// file that ends within its picture, or is damaged there, is an error, never a partial picture.
public struct PictureFile: Sendable {
  public let format: ImageFormat
  private let source: any FrameSource

  /// Reads the header of a picture file, and checks it against the limits.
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

  /// Reads an excerpt of a multi-frame DICOM file: its header with the pixels of one frame only.
  /// The caller must decode no other frame of the result.
  public init(excerpt bytes: [UInt8]) throws(ImageError) {
    format = .dicom
    source = try DicomFile(bytes, isExcerpt: true)
  }

  /// Decodes frames of a DICOM file, and returns their samples: pixel by pixel, little endian, and
  /// colour as RGB.
  ///
  /// - Parameter keepsYBR: if true, a file that states the colour space YBR_FULL or YBR_FULL_422
  ///   (luma and chroma) yields YBR_FULL instead of RGB.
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

  /// The number of frames, at least 1: those of DICOM, the pages of TIFF, or the slices of the
  /// first NIfTI volume.
  public var frameCount: Int { source.frameCount }

  /// The distance between neighbouring frames in millimetres, or nil unless the header states it.
  public var frameSpacing: Double? { source.frameSpacing }

  /// The reason why searches must not return any picture of this file, as far as the file's header
  /// shows one. If it is nil, single frames may still be excluded; see ``Frame/exclusion``.
  public var exclusion: Exclusion? { source.exclusion }

  /// The index of the frame that represents the file, from 0: its middle frame.
  ///
  /// If the file has several volumes (stacks of slices), the middle frames of the four largest are
  /// tried, the largest first. The first that is not excluded from searches is taken. If all are
  /// excluded, it is the middle frame of the largest volume.
  public var middleFrame: Int {
    guard let middles = geometry?.middles else { return frameCount / 2 }
    guard middles.count > 1, exclusion == nil else { return middles[0] }
    return middles.prefix(4).first { (try? frame($0).exclusion == nil) == true } ?? middles[0]
  }

  /// The spatial order of the frames of an enhanced multi-frame DICOM file, and their division into
  /// volumes (stacks of slices). It is nil for other files, whose frames are in order.
  public var geometry: SeriesGeometry? {
    guard frameCount > 1, case let places = source.places, places.count == frameCount else {
      return nil
    }
    return SeriesGeometry(frames: places)
  }

  /// Decodes one frame of the file.
  ///
  /// - Parameter index: the index of the frame, from 0.
  public func frame(_ index: Int) throws(ImageError) -> Frame {
    guard (0..<frameCount).contains(index) else { throw .noSuchFrame(index) }
    return try source.frame(index)
  }

  /// Decodes one frame for the search for text. Its layers have all that the frame's pixels hold,
  /// whatever window or transparency a viewer applies. They are upright, but their pixels need not
  /// be square.
  package func layers(ofFrame index: Int) throws(ImageError) -> (Frame, layers: [ShownImage]) {
    guard (0..<frameCount).contains(index) else { throw .noSuchFrame(index) }
    return try source.layers(index)
  }

  /// Decodes the frames with the indices `wanted`, from 0, and passes each index and its frame to
  /// `each`, in ascending order. No frame is decoded twice.
  ///
  /// - Parameter digestKey: the key of the returned digest. A secret key prevents an attacker from
  ///   making two pictures with the same digest.
  /// - Returns: for DICOM, a digest of the size and the samples of all frames, not only the wanted
  ///   ones. It is the same in all lossless transfer syntaxes. Nil for other formats.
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
  /// Decodes a frame. The caller has checked the index.
  func frame(_ index: Int) throws(ImageError) -> Frame
  func layers(_ index: Int) throws(ImageError) -> (Frame, layers: [ShownImage])
}

extension FrameSource {
  var exclusion: Exclusion? { nil }
  var frameSpacing: Double? { nil }
  var places: [SlicePlace] { [] }

  func layers(_ index: Int) throws(ImageError) -> (Frame, layers: [ShownImage]) {
    let frame = try frame(index)
    return (frame, [frame.values.image])
  }
}
