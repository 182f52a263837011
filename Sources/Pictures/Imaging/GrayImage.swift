/// A grey picture in memory.
public struct GrayImage: Sendable, Equatable {
  /// In pixels, at least 1.
  public let width: Int
  /// In pixels, at least 1.
  public let height: Int
  /// 8 or 16.
  public let bitsPerSample: Int
  /// `width * height` values, row by row from the top. 0 is black, `maximumValue` is white.
  public let samples: [UInt16]

  public init(width: Int, height: Int, bitsPerSample: Int, samples: [UInt16]) {
    precondition(width > 0 && height > 0, "a picture has pixels: \(width) x \(height)")
    precondition(bitsPerSample == 8 || bitsPerSample == 16, "8 or 16 bits, not \(bitsPerSample)")
    precondition(
      samples.count == width * height,
      "one sample per pixel: \(samples.count) for \(width) x \(height)")
    precondition(
      bitsPerSample == 16 || samples.reduce(0, |) <= 255, "8-bit samples are at most 255")
    self.width = width
    self.height = height
    self.bitsPerSample = bitsPerSample
    self.samples = samples
  }

  /// The value of white: 255 or 65535.
  public var maximumValue: Int { bitsPerSample == 8 ? 255 : 65_535 }

  /// The picture with 8 bits. 16-bit values are divided by 257 and rounded.
  public var reducedTo8Bits: GrayImage {
    if bitsPerSample == 8 { return self }
    return GrayImage(
      width: width, height: height, bitsPerSample: 8,
      samples: samples.map { UInt16((Int($0) + 128) / 257) })
  }

  /// The picture, scaled down if a side is longer than `side`.
  public func limited(to side: Int) -> GrayImage {
    guard max(width, height) > side else { return self }
    let size = Resampler.fittedSize(width: width, height: height, into: side)
    return Resampler.scaled(self, width: size.width, height: size.height)
  }
}

/// The picture that represents a file, and its origin.
public struct DecodedImage: Sendable, Equatable {
  public let format: ImageFormat
  /// See ``Frame/measured``.
  public let image: GrayImage
  public let frameCount: Int
  /// Index of the frame in `image`, starting from 0.
  public let frameIndex: Int
}
