import Glibc
import ImageEncoder
import Imaging

extension EncoderModel {
  /// The mean distance of the phantoms for facebook/dinov2-small.
  private static let standardDistance = 0.084

  /// Runs the network on synthetic pictures, and records its spread. So the limits of likeness fit
  /// encoders that put pictures closer together or further apart than the standard one.
  public func calibrated() throws(EncoderError) -> EncoderModel {
    let network = VisionTransformer(self)
    let embeddings = try (0..<6).map { index throws(EncoderError) in
      let input = ShownImage(Phantom.slice(seed: 1, index: index, side: 128).image).fitted(
        side: EncoderConfiguration.side)
      guard let picture = EncodedPicture(tokens: network.tokens(of: input), configuration) else {
        throw .uselessOutput
      }
      return picture.embedding
    }
    let sum = embeddings.reduce(0) { sum, one in
      embeddings.reduce(sum) { $0 + Double(one.distance(to: $1)) }
    }
    let spread = sum / Double(embeddings.count * (embeddings.count - 1)) / Self.standardDistance
    guard spread >= 0.002 else { throw .uselessOutput }
    // Coarse steps, so that other processors nearly always write the same file.
    return try with(spread: (1000 * exp2((4 * log2(spread)).rounded() / 4)).rounded() / 1000)
  }
}
