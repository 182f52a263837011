/// Decodes files to grey pictures.
public enum ImageDecoder {
  /// Decodes a file of any format in ``ImageFormat``.
  ///
  /// The result is what a person sees in a viewer:
  /// - 8-bit values stay as they are, without gamma conversion. Fewer bits are scaled to 8.
  /// - 16-bit PNG files that use less than half of the scale are stretched to the full scale.
  /// - Transparent pictures are drawn on white. If almost nothing is visible there, they are drawn
  ///   on black. If that does not help either, the transparency is ignored.
  /// - The EXIF orientation of JPEG and PNG files is applied.
  /// - Colour is converted to grey with ITU-R BT.601 luma in integers:
  ///   `(19595 R + 38470 G + 7471 B + 32768) >> 16`.
  /// - DICOM becomes 16 bits after rescale and the first window. If there is no window, or if it
  ///   shows a uniform square, the VOI lookup table is used, and then the frame's own range: from
  ///   minimum to maximum for 8 bits, without padding and outliers for more. MONOCHROME1 is
  ///   inverted. Pixels may be compressed with JPEG, JPEG-LS, JPEG 2000, HTJ2K or RLE.
  ///
  /// Harmless defects are accepted: a missing end marker, damaged metadata, padding between parts.
  /// A file that ends within its picture, or is damaged there, is an error, never a partial
  /// picture.
  ///
  /// ``ImageError/empty`` and ``ImageError/unrecognisedFormat`` mean that the file has no known
  /// format. After any other error, ``ImageFormat/sniffed(from:)`` names the format: with `.dicom`,
  /// the file is a DICOM object without a usable picture.
  ///
  /// - Parameter frame: starts at 0. Nil is the middle frame, `frameCount / 2`. Only this frame is
  ///   decoded, but each call inflates a deflated file again; ``DicomFile`` does that once.
  public static func decode(
    _ bytes: [UInt8], frame: Int? = nil, limits: ImageLimits = .default
  ) throws(ImageError) -> DecodedImage {
    if bytes.isEmpty { throw .empty }
    guard let format = ImageFormat.sniffed(from: bytes) else { throw .unrecognisedFormat }
    let decoded = try format.codec.decode(bytes, frame, limits)
    if let frame, frame != decoded.frameIndex { throw .noSuchFrame(frame) }
    return decoded
  }
}

extension DecodedImage {
  /// A picture from a format without frames and metadata.
  init(_ format: ImageFormat, _ image: GrayImage) {
    self.init(
      format: format, image: image, frameCount: 1, frameIndex: 0, dicom: nil, subject: nil)
  }
}

extension DicomFile {
  /// Decodes a frame, or for nil the middle one, which represents the file.
  func decoded(frame: Int?) throws(ImageError) -> DecodedImage {
    let frame = frame ?? metadata.frameCount / 2
    return DecodedImage(
      format: .dicom, image: try grayImage(frame: frame), frameCount: metadata.frameCount,
      frameIndex: frame, dicom: metadata, subject: subject)
  }
}
