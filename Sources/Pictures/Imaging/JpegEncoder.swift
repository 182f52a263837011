import CImage

/// Encodes JPEG files.
public enum JpegEncoder {
  /// Encodes a grey picture with 8 bits.
  /// - Parameter quality: 1 to 100, as in libjpeg.
  public static func encode(_ image: GrayImage, quality: Int) -> [UInt8] {
    precondition((1...100).contains(quality), "quality \(quality)")
    let samples = image.reducedTo8Bits.samples.map { UInt8($0) }
    return collectFile("JPEG") { out, size, message in
      sfmedir_jpeg_encode_gray8(
        samples, UInt32(image.width), UInt32(image.height), Int32(quality), out, size, message)
    }
  }
}
