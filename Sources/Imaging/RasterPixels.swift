/// The stored values of a PNG or JPEG file.
struct RasterPixels {
  var width: Int
  var height: Int
  /// 8 or 16.
  var bits: Int
  var samples: [UInt16]
  /// One value for each sample; 0 is transparent. Nil if all samples are opaque.
  var alpha: [UInt16]?
  /// EXIF orientation, 1 to 8.
  var orientation: Int

  /// The picture for display, upright and with visible contrast; see
  /// ``ImageDecoder/decode(_:frame:limits:)``.
  func image() -> GrayImage {
    var readable = self
    if bits == 16 { readable.useScale() }
    return readable.composited().upright(fromOrientation: orientation)
  }

  private var white: Int { bits == 8 ? 255 : 65_535 }

  /// Stretches 16-bit values that use a small part of the scale, such as those of 12-bit scanners.
  private mutating func useScale() {
    // An 8-bit picture stored with 16 bits: its values are repeated or shifted.
    for unit: UInt16 in [257, 256] where samples.allSatisfy({ $0 % unit == 0 }) {
      bits = 8
      samples = samples.map { $0 / unit }
      alpha = alpha?.map { UInt16((Int($0) + 128) / 257) }
      return
    }
    let counts = ValueCounts(pixels: samples.count) { at in
      if let alpha, alpha[at] == 0 { return nil }
      return Double(samples[at])
    }
    let range = GrayRange.scale(to: 65_535, counts)
    if range != GrayRange(black: 0, white: 65_535) {
      samples = samples.map { range.level(Double($0)) }
    }
  }

  /// Draws the picture on white, as on paper and in browsers.
  ///
  /// White ink is invisible there, so such pictures are drawn on black. If nothing is visible on
  /// either, the transparency is ignored: some programs write an empty alpha channel.
  private func composited() -> GrayImage {
    guard let alpha, alpha.contains(where: { $0 < white }) else { return image(of: samples) }
    let onWhite = image(of: samples(over: white, alpha))
    guard ModelInput.isNearlyConstant(onWhite) else { return onWhite }
    let onBlack = image(of: samples(over: 0, alpha))
    guard ModelInput.isNearlyConstant(onBlack) else { return onBlack }
    let opaque = image(of: samples)
    return ModelInput.isNearlyConstant(opaque) ? onWhite : opaque
  }

  private func samples(over background: Int, _ alpha: [UInt16]) -> [UInt16] {
    zip(samples, alpha).map { sample, alpha in
      let ink = Int(sample) * Int(alpha) + background * (white - Int(alpha))
      return UInt16((ink + white / 2) / white)
    }
  }

  private func image(of samples: [UInt16]) -> GrayImage {
    GrayImage(width: width, height: height, bitsPerSample: bits, samples: samples)
  }
}

extension GrayImage {
  /// The picture rotated according to its EXIF orientation. Values outside 2...8 change nothing.
  func upright(fromOrientation orientation: Int) -> GrayImage {
    // The index of the new upper left corner, and the steps to the right and downwards.
    let (right, bottom) = (width - 1, (height - 1) * width)
    let (start, across, down): (Int, Int, Int)
    switch orientation {
    case 2: (start, across, down) = (right, -1, width)
    case 3: (start, across, down) = (right + bottom, -1, -width)
    case 4: (start, across, down) = (bottom, 1, -width)
    case 5: (start, across, down) = (0, width, 1)
    case 6: (start, across, down) = (bottom, -width, 1)
    case 7: (start, across, down) = (right + bottom, -width, -1)
    case 8: (start, across, down) = (right, width, -1)
    default: return self
    }
    let isTurned = orientation >= 5
    let (newWidth, newHeight) = isTurned ? (height, width) : (width, height)
    let turned = [UInt16](unsafeUninitializedCapacity: samples.count) { out, initialized in
      samples.withUnsafeBufferPointer { samples in
        for y in 0..<newHeight {
          for x in 0..<newWidth {
            out[y * newWidth + x] = samples[start + x * across + y * down]
          }
        }
      }
      initialized = samples.count
    }
    return GrayImage(
      width: newWidth, height: newHeight, bitsPerSample: bitsPerSample, samples: turned)
  }
}
