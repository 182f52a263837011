import CImage

/// Encodes JPEG files.
public enum JpegEncoder {
  /// Encodes a picture as a JPEG file with 8 bits per sample.
  /// - Parameter quality: 1 to 100, as in libjpeg.
  public static func encode(_ image: ShownImage, quality: Int) -> [UInt8] {
    precondition((1...100).contains(quality), "quality \(quality)")
    return collectFile("JPEG") { out, size, message in
      sfmedir_jpeg_encode(
        image.eightBitSamples, UInt32(image.width), UInt32(image.height), Int32(image.channels),
        Int32(quality), out, size, message)
    }
  }
}
