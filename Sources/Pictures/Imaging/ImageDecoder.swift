/// Decodes one frame of a picture file into the grey picture from which the hash network computes a
/// hash code.
public enum ImageDecoder {
  /// Decodes one frame of a file into the grey picture that the hash network gets. See
  /// ``PictureFile`` and ``Frame/measured``.
  /// - Parameter frame: starts at 0. The default is ``PictureFile/middleFrame``.
  public static func decode(
    _ bytes: [UInt8], frame: Int? = nil, limits: ImageLimits = .default
  ) throws(ImageError) -> DecodedImage {
    let file = try PictureFile(bytes, limits: limits)
    let index = frame ?? file.middleFrame
    return DecodedImage(
      format: file.format, image: try file.frame(index).standardised.measured,
      frameCount: file.frameCount,
      frameIndex: index)
  }
}
