import CImage
import Glibc

/// Scales pictures with an antialiased Lanczos-3 filter in fixed point.
///
/// The training pictures were scaled with this filter (called LANCZOS in the Pillow library), and
/// queries must be scaled in the same way. Bilinear or box scaling changes the result by 1 to 2
/// grey levels on average and by dozens at edges. Weights have 22 fractional bits, rows are scaled
/// before columns, and each pass rounds to whole grey levels. So the result is the same on every
/// machine, and for 8 bits the same as with Pillow.
package enum Resampler {
  private static let fractionBits = 22

  /// The filters of Pillow. Only encoders that were published with another one do not use Lanczos.
  package enum Kernel {
    case lanczos, bilinear, bicubic

    fileprivate var radius: Double { self == .lanczos ? 3 : self == .bicubic ? 2 : 1 }

    fileprivate func weight(at offset: Double) -> Double {
      let x = abs(offset)
      switch self {
      case .lanczos: return lanczos3(offset)
      case .bilinear: return max(0, 1 - x)
      case .bicubic:
        if x < 1 { return (1.5 * x - 2.5) * x * x + 1 }
        return x < 2 ? -0.5 * (((x - 5) * x + 8) * x - 4) : 0
      }
    }
  }

  /// The source positions and weights for each output position of a line.
  private struct Filter {
    /// First source position, and the range of its weights.
    var places: [(first: Int, weights: Range<Int>)] = []
    var weights: [Int32] = []

    func withTaps(_ body: (UnsafePointer<SfmedirTaps>) -> Void) {
      weights.withUnsafeBufferPointer { weights in
        let taps = places.map {
          SfmedirTaps(
            first: $0.first, count: $0.weights.count,
            weights: weights.baseAddress! + $0.weights.lowerBound)
        }
        taps.withUnsafeBufferPointer { body($0.baseAddress!) }
      }
    }
  }

  /// Returns the scaling of one line of a picture as a matrix of the shape [side][count]. It maps
  /// `count` samples to `fitted` ones, which are centred among `side` outputs with zeros as
  /// padding.
  package static func matrix(from count: Int, to fitted: Int, centredIn side: Int) -> [Float] {
    let filter = filter(from: count, to: fitted)
    var matrix = [Float](repeating: 0, count: side * count)
    for (row, place) in filter.places.enumerated() {
      for (tap, weight) in filter.weights[place.weights].enumerated() {
        matrix[(row + (side - fitted) / 2) * count + place.first + tap] =
          Float(weight) / Float(1 << fractionBits)
      }
    }
    return matrix
  }

  package static func scaled(_ image: GrayImage, width: Int, height: Int) -> GrayImage {
    precondition(width > 0 && height > 0, "cannot scale to \(width) x \(height)")
    var samples = image.samples
    let white = UInt16(image.maximumValue)
    let across = width == image.width ? nil : filter(from: image.width, to: width)
    if let across {
      samples = made(width * image.height, from: samples) { input, output in
        across.withTaps {
          sfmedir_scale_across(input, image.width, image.height, $0, width, white, output)
        }
      }
    }
    if height != image.height {
      let isSquare = width == height && image.width == image.height
      let down = (isSquare ? across : nil) ?? filter(from: image.height, to: height)
      samples = made(width * height, from: samples) { input, output in
        down.withTaps {
          sfmedir_scale_down(input, width, $0, height, white, output)
        }
      }
    }
    return GrayImage(
      width: width, height: height, bitsPerSample: image.bitsPerSample, samples: samples)
  }

  /// Returns the central square of a scaled picture, with 8 bits. The rest is never computed, so
  /// the shape of the picture does not change the cost.
  package static func centre(
    _ side: Int, of image: GrayImage, scaledTo size: (width: Int, height: Int), by kernel: Kernel
  ) -> GrayImage {
    func central(from count: Int, to scaled: Int) -> Filter {
      let first = (scaled - side) / 2
      return filter(from: count, to: scaled, at: first..<first + side, kernel)
    }
    let white = UInt16(image.maximumValue)
    let rows = made(side * image.height, from: image.samples) { input, output in
      central(from: image.width, to: size.width).withTaps {
        sfmedir_scale_across(input, image.width, image.height, $0, side, white, output)
      }
    }
    let samples = made(side * side, from: rows) { input, output in
      central(from: image.height, to: size.height).withTaps {
        sfmedir_scale_down(input, side, $0, side, white, output)
      }
    }
    return GrayImage(
      width: side, height: side, bitsPerSample: image.bitsPerSample, samples: samples
    ).reducedTo8Bits
  }

  private static func made(
    _ count: Int, from input: [UInt16],
    _ scale: (UnsafePointer<UInt16>, UnsafeMutablePointer<UInt16>) -> Void
  ) -> [UInt16] {
    [UInt16](unsafeUninitializedCapacity: count) { output, initialized in
      input.withUnsafeBufferPointer { scale($0.baseAddress!, output.baseAddress!) }
      initialized = count
    }
  }

  /// Returns the size of a picture that is fitted into a square of `side` pixels with its aspect
  /// ratio. Each side is at least 1.
  package static func fittedSize(
    width: Int, height: Int, into side: Int
  ) -> (width: Int, height: Int) {
    let factor = Double(side) / Double(max(width, height))
    return (
      max(1, Int((Double(width) * factor).rounded(.toNearestOrEven))),
      max(1, Int((Double(height) * factor).rounded(.toNearestOrEven)))
    )
  }

  private static func lanczos3(_ x: Double) -> Double {
    guard x > -3, x < 3 else { return 0 }
    return sinc(x) * sinc(x / 3)
  }

  private static func sinc(_ x: Double) -> Double {
    if x == 0 { return 1 }
    let angle = x * Double.pi
    return sin(angle) / angle
  }

  private static func filter(
    from inputCount: Int, to outputCount: Int, at positions: Range<Int>? = nil,
    _ kernel: Kernel = .lanczos
  ) -> Filter {
    let scale = Double(inputCount) / Double(outputCount)
    // When shrinking, widen the filter, so that it averages all source pixels of an output pixel.
    let filterScale = max(scale, 1)
    let support = kernel.radius * filterScale
    var filter = Filter()
    for position in positions ?? 0..<outputCount {
      let center = (Double(position) + 0.5) * scale
      let first = max(0, Int(center - support + 0.5))
      let end = min(inputCount, Int(center + support + 0.5))
      // With a whole factor, all positions away from the edges have the same weights.
      if inputCount.isMultiple(of: outputCount), let last = filter.places.last,
        first - last.first == inputCount / outputCount, end - first == last.weights.count
      {
        filter.places.append((first, last.weights))
        continue
      }
      let inverse = 1 / filterScale
      let raw = (0..<(end - first)).map {
        kernel.weight(at: (Double($0 + first) - center + 0.5) * inverse)
      }
      let sum = raw.reduce(0, +)
      let one = Double(1 << fractionBits)
      let start = filter.weights.count
      for weight in raw {
        let fixed = weight / sum * one
        filter.weights.append(Int32(fixed < 0 ? fixed - 0.5 : fixed + 0.5))
      }
      filter.places.append((first, start..<filter.weights.count))
    }
    return filter
  }
}
