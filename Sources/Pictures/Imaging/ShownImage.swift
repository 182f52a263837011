/// A picture for people: grey or colour, with square pixels.
public struct ShownImage: Sendable, Equatable {
  /// The picture's width in pixels, at least 1.
  public let width: Int
  public let height: Int
  /// The number of channels: 1 for grey, 3 for red, green and blue.
  public let channels: Int
  /// The depth of the samples: 8 or 16.
  public let bitsPerSample: Int
  /// The picture's values: the channels of each pixel, row by row from the top.
  public let samples: [UInt16]

  public init(width: Int, height: Int, channels: Int, bitsPerSample: Int, samples: [UInt16]) {
    precondition(width > 0 && height > 0, "a picture has pixels: \(width) x \(height)")
    precondition(channels == 1 || channels == 3, "1 or 3 channels, not \(channels)")
    precondition(bitsPerSample == 8 || bitsPerSample == 16, "8 or 16 bits, not \(bitsPerSample)")
    precondition(
      samples.count == width * height * channels,
      "\(samples.count) samples for \(width) x \(height) x \(channels)")
    precondition(bitsPerSample == 16 || samples.reduce(0, |) <= 255, "a sample exceeds 8 bits")
    self.width = width
    self.height = height
    self.channels = channels
    self.bitsPerSample = bitsPerSample
    self.samples = samples
  }

  public init(_ gray: GrayImage) { self.init(planes: [gray]) }

  /// Creates a picture whose channels are one or three grey pictures of the same size and depth.
  package init(planes: [GrayImage]) {
    let first = planes[0]
    var samples = first.samples
    if planes.count > 1 {
      let count = first.samples.count
      precondition(
        planes.map(\.samples.count) == [count, count, count], "three planes of \(count) samples")
      samples = [UInt16](unsafeUninitializedCapacity: 3 * count) { out, written in
        let target = out
        for (channel, plane) in planes.enumerated() {
          plane.samples.withUnsafeBufferPointer {
            for at in $0.indices { target[3 &* at &+ channel] = $0[at] }
          }
        }
        written = 3 * count
      }
    }
    self.init(
      width: first.width, height: first.height, channels: planes.count,
      bitsPerSample: first.bitsPerSample, samples: samples)
  }

  /// The channels of the picture, each as a grey picture.
  package var planes: [GrayImage] {
    if channels == 1 { return [gray] }
    let count = width * height
    return (0..<3).map { channel in
      plane(
        [UInt16](unsafeUninitializedCapacity: count) { out, written in
          let target = out
          samples.withUnsafeBufferPointer {
            for at in 0..<count { target[at] = $0[3 &* at &+ channel] }
          }
          written = count
        })
    }
  }

  /// The samples with 8 bits. 16-bit values are divided by 257 and rounded.
  public var eightBitSamples: [UInt8] {
    bitsPerSample == 8
      ? samples.map { UInt8(truncatingIfNeeded: $0) }
      : samples.map { UInt8(truncatingIfNeeded: (UInt32($0) + 128) / 257) }
  }

  /// The picture in grey: its luma according to ITU-R BT.601.
  public var gray: GrayImage { plane(channels == 1 ? samples : Self.luma(of: samples)) }

  /// Returns the picture scaled down to fit into a square of `side` pixels. A smaller picture stays
  /// as it is.
  public func limited(to side: Int) -> ShownImage {
    max(width, height) <= side ? self : ShownImage(planes: planes.map { $0.limited(to: side) })
  }

  /// Returns the picture fitted into a square as in ``FittedPicture``, as 8-bit samples in the
  /// shape [3][side][side]. A grey picture gives three equal channels.
  public func fitted(side: Int) -> [UInt8] {
    let bytes = planes.flatMap { FittedPicture($0, side: side).canvas.samples.map { UInt8($0) } }
    return channels == 3 ? bytes : bytes + bytes + bytes
  }

  /// Returns the luma of RGB samples. The weights sum to 65,536, so grey pixels keep their value.
  static func luma(of rgb: [UInt16]) -> [UInt16] {
    rgb.withUnsafeBufferPointer { rgb in
      (0..<rgb.count / 3).map { at in
        let red = UInt32(rgb[3 * at])
        let green = UInt32(rgb[3 * at + 1])
        let sum = 19_595 &* red &+ 38_470 &* green &+ 7_471 &* UInt32(rgb[3 * at + 2])
        return UInt16(truncatingIfNeeded: (sum &+ 32_768) >> 16)
      }
    }
  }

  private func plane(_ samples: [UInt16]) -> GrayImage {
    GrayImage(width: width, height: height, bitsPerSample: bitsPerSample, samples: samples)
  }
}
