import Base
import DeepHash
import Similarity
import TrainingSteps

extension ThumbnailMap {
  /// The changes of a picture that its descriptor should ignore.
  private static var changes: Augmentation {
    var changes = Augmentation()
    (changes.rotationDegrees, changes.shift, changes.scale) = (5, 0.04, 0.1)
    (changes.contrast, changes.brightness, changes.flips) = (0.2, 0.06, false)
    return changes
  }

  private static let copyCount = 4

  /// Fits the map of the descriptor format to pictures of 128 x 128 pixels.
  /// - Parameters:
  ///   - images: indices of pictures in the set.
  ///   - limit: largest number of pictures to use. They are drawn at random.
  public static func fit(
    to set: TrainingSet, images: [Int], limit: Int = 4000, seed: UInt64 = 1
  ) throws -> Fit {
    precondition(set.side == Thumbnail.canvasSide, "pictures of \(set.side) pixels a side")
    var random = SplitMix64(seed: seed)
    let drawn = images.shuffled(using: &random).prefix(limit)
    let copies = (0..<copyCount).map { copy in
      drawn.map { image in
        Thumbnail.values(
          of: changes.view(
            of: set, image: image, seed: seed ^ UInt64(image) << 8 ^ UInt64(copy + 1)))
      }
    }
    let originals = drawn.map { Thumbnail.values(of: set.pixels($0)) }
    return try fit(
      copies: copies, originals: originals, dimensions: Descriptor.appearanceBytes)
  }
}
