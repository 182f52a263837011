/// A grey picture in memory.
public struct GrayImage: Sendable, Equatable {
  /// The picture's width in pixels, at least 1.
  public let width: Int
  /// The picture's height in pixels, at least 1.
  public let height: Int
  /// The depth of the samples: 8 or 16.
  public let bitsPerSample: Int
  /// The picture's `width * height` grey values, row by row from the top. 0 is black, and
  /// `maximumValue` is white.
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

  /// A copy of the picture with 8 bits per sample. 16-bit values are divided by 257 and rounded.
  public var reducedTo8Bits: GrayImage {
    if bitsPerSample == 8 { return self }
    return GrayImage(
      width: width, height: height, bitsPerSample: 8,
      samples: samples.map { UInt16((Int($0) + 128) / 257) })
  }

  /// Returns the picture scaled down so that no side is longer than `side` pixels. A smaller
  /// picture stays as it is.
  public func limited(to side: Int) -> GrayImage {
    guard max(width, height) > side else { return self }
    let size = Resampler.fittedSize(width: width, height: height, into: side)
    return Resampler.scaled(self, width: size.width, height: size.height)
  }
}

/// One decoded frame of a file, with the file's format and the frame's index.
public struct DecodedImage: Sendable, Equatable {
  public let format: ImageFormat
  /// The frame as the grey picture that the hash network gets; see ``Frame/measured``.
  public let image: GrayImage
  public let frameCount: Int
  /// The index of the decoded frame in its file, from 0.
  public let frameIndex: Int
}
