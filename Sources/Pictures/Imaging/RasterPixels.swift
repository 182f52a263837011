import Dicom

/// Pixels that are ready for a screen: those of PNG and JPEG, and all colour pictures.
struct RasterPixels: Sendable {
  var width: Int
  var height: Int
  /// The depth of the samples: 8 or 16.
  var bits: Int
  /// One sample for each pixel, or red, green and blue.
  var samples: [UInt16]
  /// One value for each pixel; 0 is transparent. Nil if all pixels are opaque.
  var alpha: [UInt16]?

  /// Makes the picture visible. All decisions depend on its luma, and apply to each channel.
  /// - Parameters:
  ///   - mayBePhotograph: see ``StoredValues/areLabels(width:mayBePhotograph:)``.
  ///   - colors: red, green and blue, if the samples are their luma.
  func frame(
    _ geometry: Geometry, exclusion: Exclusion? = nil, mayBePhotograph: Bool = true,
    colors: @escaping @Sendable () -> [UInt16]? = { nil }
  ) -> Frame {
    let isGray = samples.count == width * height
    var luma = self
    if !isGray { luma.samples = ShownImage.luma(of: samples) }
    let isMask = StoredValues.codes(luma.samples, first: 0)
      .areLabels(width: width, mayBePhotograph: mayBePhotograph)
    let scale = luma.scale()
    let visible = luma.scaled(scale)
    let background = visible.background()
    let measured = visible.image(over: background)
    // The picture of ink on a transparent background is in its alpha.
    let exclusion = exclusion ?? (isMask && background == nil ? .mask : nil)
    return Frame(measured: measured, geometry, exclusion: exclusion) {
      guard let samples = isGray ? colors() : samples else { return nil }
      let planes = ShownImage(
        width: width, height: height, channels: 3, bitsPerSample: bits, samples: samples
      ).planes
      if planes[0] == planes[1], planes[1] == planes[2] { return nil }
      return planes.map { plane in
        var channel = self
        channel.samples = plane.samples
        return channel.scaled(scale).image(over: background)
      }
    }
  }

  /// Returns red, green and blue as they are, if the frame has stretched them, or else nil.
  func unstretchedColors(_ geometry: Geometry) -> ShownImage? {
    guard bits == 16 else { return nil }
    var luma = self
    luma.samples = ShownImage.luma(of: samples)
    guard case .stretched = luma.scale() else { return nil }
    let stored = ShownImage(
      width: width, height: height, channels: 3, bitsPerSample: bits, samples: samples)
    return ShownImage(planes: stored.planes.map(geometry.apply))
  }

  private enum Scale {
    case unchanged
    /// An 8-bit picture that is stored with 16 bits: its values are repeated or shifted.
    case multiples(of: UInt16)
    /// The values use a small part of the scale, such as those of 12-bit scanners.
    case stretched(GrayRange)
  }

  private var white: Int { bits == 8 ? 255 : 65_535 }

  private func scale() -> Scale {
    if bits == 8 { return .unchanged }
    for unit: UInt16 in [257, 256] where samples.allSatisfy({ $0 % unit == 0 }) {
      return .multiples(of: unit)
    }
    let counts = ValueCounts(pixels: samples.count) { at in
      if let alpha, alpha[at] == 0 { return nil }
      return Double(samples[at])
    }
    let range = GrayRange.scale(to: 65_535, counts)
    return range == GrayRange(black: 0, white: 65_535) ? .unchanged : .stretched(range)
  }

  private func scaled(_ scale: Scale) -> RasterPixels {
    var result = self
    switch scale {
    case .unchanged: break
    case .multiples(let unit):
      result.bits = 8
      result.samples = samples.map { $0 / unit }
      result.alpha = alpha?.map { UInt16((Int($0) + 128) / 257) }
    case .stretched(let range):
      result.samples = StoredValues.codes(samples, first: 0).map(range.level)
    }
    return result
  }

  /// The grey behind a transparent picture: white, as on paper and in browsers.
  ///
  /// White ink is invisible there, so such pictures are drawn on black. If nothing is visible on
  /// either, the result is nil, as for opaque pictures: some programs write an empty alpha channel.
  private func background() -> Int? {
    guard let alpha, alpha.contains(where: { $0 < white }) else { return nil }
    for background in [white, 0, nil] where !ModelInput.isNearlyConstant(image(over: background)) {
      return background
    }
    return white
  }

  private func image(over background: Int?) -> GrayImage {
    var samples = samples
    if let alpha, let background {
      samples = zip(samples, alpha).map { sample, alpha in
        let ink = Int(sample) * Int(alpha) + background * (white - Int(alpha))
        return UInt16((ink + white / 2) / white)
      }
    }
    return GrayImage(width: width, height: height, bitsPerSample: bits, samples: samples)
  }
}

extension RasterPixels {
  /// Takes unsigned samples of 8 or 16 bits as they are. Scales all others from 0 to their maximum,
  /// or to 1 if they are fractions.
  init(width: Int, height: Int, _ bytes: [UInt8], _ format: SampleFormat) {
    let values = StoredValues(bytes, format)
    if case .codes(let codes, first: 0) = values {
      self.init(width: width, height: height, bits: 8 * format.bytes, samples: codes)
    } else {
      let range = GrayRange(black: 0, white: max(1, values.extremes.upperBound))
      self.init(width: width, height: height, bits: 16, samples: values.map(range.level))
    }
  }
}
