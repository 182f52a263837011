import Glibc
import ImageEncoder
import Imaging

/// Measures an encoder's spread: the mean distance between its embeddings of synthetic pictures,
/// relative to that of the standard encoder, facebook/dinov2-small. Distances between embeddings
/// are divided by the spread, so that the limits of ``Likeness`` fit other encoders too.
public enum EncoderCalibration {
  public static let pictures = 0..<6
  /// The mean distance between the test pictures' embeddings for facebook/dinov2-small.
  private static let standardDistance = 0.084
  private static let phantoms = pictures.map { Phantom.slice(seed: 1, index: $0, side: 128).image }

  /// Returns the synthetic test picture with this index, one of ``pictures``, as an encoder's
  /// input: 8-bit samples in the shape [3][side][side].
  public static func input(_ index: Int, side: Int) -> [UInt8] {
    ShownImage(phantoms[index]).fitted(side: side)
  }

  /// Returns an encoder's spread: the mean distance between its `embeddings` of the test pictures
  /// (``input(_:side:)``), relative to that of facebook/dinov2-small. Throws if the embeddings are
  /// nearly equal, with a spread below 0.002.
  public static func spread(of embeddings: [Embedding]) throws(EncoderError) -> Double {
    let sum = embeddings.reduce(0) { sum, one in
      embeddings.reduce(sum) { $0 + Double(one.distance(to: $1)) }
    }
    let spread = sum / Double(embeddings.count * (embeddings.count - 1)) / standardDistance
    guard spread >= 0.002 else { throw .uselessOutput }
    // Coarse steps, so that other processors nearly always write the same file.
    return (1000 * exp2((4 * log2(spread)).rounded() / 4)).rounded() / 1000
  }
}

extension EncoderModel {
  /// Returns the same encoder with its spread, the scale of its distances, measured on synthetic
  /// pictures.
  public func calibrated() throws(EncoderError) -> EncoderModel {
    // The spread is part of the file, which must not depend on the processor.
    let network = VisionTransformer(self, arithmetic: .floats)
    let embeddings = try EncoderCalibration.pictures.map { index throws(EncoderError) in
      let input = EncoderCalibration.input(index, side: configuration.input.side)
      guard let picture = EncodedPicture(tokens: network.tokens(of: input), configuration) else {
        throw .uselessOutput
      }
      return picture.embedding
    }
    return try with(spread: EncoderCalibration.spread(of: embeddings))
  }
}
