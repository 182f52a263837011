import Base
import CKernels
import DeepHash
import Glibc

/// The limits of the random changes that training applies to its pictures (data augmentation).
public struct Augmentation: Sendable, Equatable {
  /// The largest random rotation of a training picture in each direction, in degrees.
  public var rotationDegrees = 12.0
  /// The largest random shift of a training picture in each direction, as a fraction of its side.
  public var shift = 0.08
  /// The largest random change of a training picture's size, as a fraction.
  public var scale = 0.10
  /// The largest random change of a training picture's contrast, as a fraction.
  public var contrast = 0.20
  /// The largest random offset of a picture's brightness, whose range is 0 to 1. Black stays black.
  public var brightness = 0.05
  /// Whether pictures may be mirrored. Switch it off if left and right differ in the anatomy.
  public var flips = true

  public init() {}

  /// The augmentation that leaves every picture as it is.
  public static var none: Augmentation {
    var none = Augmentation()
    none.rotationDegrees = 0
    none.shift = 0
    none.scale = 0
    none.contrast = 0
    none.brightness = 0
    none.flips = false
    return none
  }

  /// The pixel value below which a pixel counts as background.
  private static let floor: Float = 0.02

  /// Writes a changed copy of a planar image. The same random numbers give the same copy.
  func view(
    of image: UnsafePointer<Float>, into out: UnsafeMutablePointer<Float>, extent: ImageExtent,
    random: inout SplitMix64
  ) {
    func draw(_ range: Double) -> Double {
      range == 0 ? 0 : Double.random(in: -range...range, using: &random)
    }
    let planeElements = extent.pixels
    if self == .none {
      out.update(from: image, count: extent.channels * planeElements)
      return
    }
    let angle = draw(rotationDegrees) * .pi / 180
    let size = 1 + draw(scale)
    let across = draw(shift) * Double(extent.width)
    let down = draw(shift) * Double(extent.height)
    let mirror = flips && Bool.random(using: &random) ? -1.0 : 1.0
    let map: InlineArray<6, Float> = [
      Float(size * cos(angle) * mirror), Float(-size * sin(angle)), Float(across),
      Float(size * sin(angle) * mirror), Float(size * cos(angle)), Float(down),
    ]
    let gain = Float(1 + draw(contrast))
    let offset = Float(draw(brightness))
    map.span.withUnsafeBufferPointer { map in
      for plane in 0..<extent.channels {
        sfmedir_affine_view(
          image + plane * planeElements, out + plane * planeElements, extent.height, extent.width,
          map.baseAddress, gain, offset, Self.floor)
      }
    }
  }
}

/// Independent random numbers for each purpose, stage, step and image. They do not depend on the
/// order in which threads draw them.
enum TrainingRandom {
  enum Purpose: UInt64 {
    case order = 1
    case view, start, depth
    case parameters = 6
    case attack
  }

  static func numbers<let count: Int>(
    _ seed: UInt64, _ purpose: Purpose, _ numbers: InlineArray<count, Int>
  ) -> SplitMix64 {
    var mixed = SplitMix64(seed: seed ^ (purpose.rawValue << 56))
    var state = mixed.next()
    for at in numbers.indices {
      mixed = SplitMix64(seed: state ^ UInt64(bitPattern: Int64(numbers[at])))
      state = mixed.next()
    }
    return SplitMix64(seed: state)
  }
}

extension Augmentation {
  /// Returns the pixels of a randomly changed copy of the picture with the index `image` in the
  /// set. The same seed gives the same copy.
  package func view(of set: TrainingSet, image: Int, seed: UInt64) -> [Float] {
    var random = SplitMix64(seed: seed)
    var out = [Float](repeating: 0, count: set.imageElements)
    view(
      of: set.image(image), into: &out,
      extent: ImageExtent(count: 1, height: set.side, width: set.side, channels: 1),
      random: &random)
    return out
  }
}
