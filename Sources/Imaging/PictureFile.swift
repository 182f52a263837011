/// A file of any format in ``ImageFormat``.
public struct PictureFile: Sendable {
  public let format: ImageFormat
  public let frameCount: Int
  /// Nil if the header describes a case.
  public let exclusion: Exclusion? = nil
  private let bytes: [UInt8]
  private let limits: ImageLimits

  public init(_ bytes: [UInt8], limits: ImageLimits = .default) throws(ImageError) {
    let decoded = try ImageDecoder.decode(bytes, limits: limits)
    (format, frameCount) = (decoded.format, decoded.frameCount)
    (self.bytes, self.limits) = (bytes, limits)
  }

  public func frame(_ index: Int) throws(ImageError) -> Frame {
    let image = try ImageDecoder.decode(bytes, frame: index, limits: limits).image
    return Frame(measured: image, storedWidth: image.width, storedHeight: image.height)
  }

  /// Calls `each` for the wanted frames in ascending order. Returns the pixel digest of DICOM.
  public func read(frames wanted: [Int], each: (Int, Frame) -> Void) throws(ImageError) -> [UInt8]?
  {
    for index in Set(wanted).sorted() { each(index, try frame(index)) }
    return format == .dicom ? try DicomFile(bytes, limits: limits).pixelDigest() : nil
  }
}

/// One decoded picture of a file.
public struct Frame: Sendable {
  public let measured: GrayImage
  public var shown: ShownImage { ShownImage(measured) }
  public let storedWidth: Int
  public let storedHeight: Int
  public let exclusion: Exclusion? = nil
}
