/// Prepares pictures for the hash network in the same way as the training pictures.
public enum ModelInput {
  /// The side of the canvas in pixels. The canvas is the square into which each picture is fitted.
  public static let canvasSide = 128
  /// The side of the hash network's square input in pixels, if the model file does not specify it.
  public static let defaultSide = 64
  /// The sides of the hash network's input, in pixels, that a model file may specify.
  public static let sides = 32...512

  /// Returns the picture scaled to fit into a square of `side` pixels, with 8 bits per sample and
  /// black padding; see ``FittedPicture``.
  public static func canvas(_ image: GrayImage, side: Int = canvasSide) -> GrayImage {
    FittedPicture(image, side: side).canvas
  }

  /// Whether the picture is almost uniform; see ``FittedPicture/isNearlyConstant``.
  public static func isNearlyConstant(_ image: GrayImage) -> Bool {
    FittedPicture(image).isNearlyConstant
  }

  /// Returns the hash network's input for a picture: the picture fitted into a square (its canvas),
  /// as `side * side` values in 0...1, row by row.
  ///
  /// If `side` divides 128, each value is the mean of a block of the 128 x 128 canvas (2 x 2 for a
  /// side of 64). Integers are summed first and divided once, so each value is the correctly
  /// rounded mean. Otherwise the picture is fitted directly into a square of `side` pixels.
  public static func pixels(_ image: GrayImage, side: Int = defaultSide) -> [Float] {
    let factor = canvasSide % side == 0 ? canvasSide / side : 1
    let canvas = canvas(image, side: factor * side)
    let divisor = Float(factor * factor * canvas.maximumValue)
    var out: [Float] = []
    out.reserveCapacity(side * side)
    for y in 0..<side {
      for x in 0..<side {
        var sum = 0
        for row in factor * y..<factor * (y + 1) {
          for column in factor * x..<factor * (x + 1) {
            sum += Int(canvas.samples[row * factor * side + column])
          }
        }
        out.append(Float(sum) / divisor)
      }
    }
    return out
  }
}

/// A picture fitted into a square with 8 bits: centred, with its aspect ratio and black padding.
///
/// Scaling uses an antialiased Lanczos-3 filter in fixed point, as for the training pictures. The
/// fitted sides are rounded half to even. An 8-bit picture that fills the square is not changed.
/// Pictures with more bits are scaled at full depth and then rounded.
///
/// Scaling takes longer than most computations on the result, so do it once for each picture.
public struct FittedPicture: Sendable {
  public let canvas: GrayImage
  /// The canvas without its padding.
  private let content: GrayImage

  public init(_ image: GrayImage, side: Int = ModelInput.canvasSide) {
    let size = Resampler.fittedSize(width: image.width, height: image.height, into: side)
    content = Resampler.scaled(image, width: size.width, height: size.height).reducedTo8Bits
    canvas = size == (side, side) ? content : Self.padded(content, side: side)
  }

  /// The canvas with one byte for each pixel.
  public var canvasBytes: [UInt8] { canvas.samples.map { UInt8(truncatingIfNeeded: $0) } }

  private static func padded(_ content: GrayImage, side: Int) -> GrayImage {
    let left = (side - content.width) / 2
    let top = (side - content.height) / 2
    var samples = [UInt16](repeating: 0, count: side * side)
    for y in 0..<content.height {
      let from = y * content.width
      let to = (top + y) * side + left
      samples.replaceSubrange(
        to..<(to + content.width), with: content.samples[from..<(from + content.width)])
    }
    return GrayImage(width: side, height: side, bitsPerSample: 8, samples: samples)
  }

  /// Whether the picture is almost uniform: without the padding, 99 % of the pixels lie within a
  /// range of 16 of the 256 grey levels.
  public var isNearlyConstant: Bool {
    var counts = [Int](repeating: 0, count: 256)
    for sample in content.samples { counts[Int(sample)] += 1 }
    let cut = content.samples.count / 200
    func end(_ greys: some Sequence<Int>) -> Int {
      var passed = 0
      for grey in greys {
        passed += counts[grey]
        if passed > cut { return grey }
      }
      return 0
    }
    return end((0..<256).reversed()) - end(0..<256) < 16
  }
}

extension GrayImage {
  /// Restores a canvas of the standard side from its ``FittedPicture/canvasBytes``.
  public init(canvasBytes: [UInt8]) {
    self.init(
      width: ModelInput.canvasSide, height: ModelInput.canvasSide, bitsPerSample: 8,
      samples: canvasBytes.map { UInt16($0) })
  }
}
