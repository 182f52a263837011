import Base
import DeepHash
import Similarity
import TrainingSteps

extension ThumbnailMap {
  /// The changes of a picture that its descriptor should ignore.
  private static var changes: Augmentation {
    var changes = Augmentation()
    changes.rotationDegrees = 5
    changes.shift = 0.04
    changes.scale = 0.1
    changes.contrast = 0.2
    changes.brightness = 0.06
    changes.flips = false
    return changes
  }

  private static let copyCount = 4

  /// Fits the linear map that turns a picture's thumbnail of 16 x 16 values into the bytes of its
  /// descriptor that describe its appearance. The map is chosen so that slightly changed copies of
  /// a picture get similar bytes. The set's pictures must have 128 x 128 pixels.
  ///
  /// `images` are indices of pictures in the set. At most `limit` of them are used, drawn at
  /// random.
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
