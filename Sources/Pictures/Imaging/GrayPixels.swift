import Dicom

/// The measured values of a grey picture, and the greys by which searches compare it.
struct GrayPixels: Sendable {
  var width: Int
  var height: Int
  var values: StoredValues
  /// Converts stored values to those of the modality.
  var rescale: @Sendable (Double) -> Double = { $0 }
  /// Whether `rescale` is a table of 16-bit values. Otherwise it is linear.
  var hasModalityTable = false
  var isHounsfield = false
  /// Whether the values are the uptake of a tracer in PET.
  var isActivity = false
  /// The file's first window, which is also in `displays`.
  var window: Window?
  /// The file's first VOI table, which is also in `displays`.
  var table: LookupTable?
  /// The stored value that is white if neither window nor table applies. Nil if the picture's own
  /// range applies then.
  var fullScale: Double?
  /// The file's ways from rescaled values to grey, the preferred one first. 0 is black, 1 is white.
  var displays: [@Sendable (Double) -> Double] = []
  /// Stored values that do not belong to the picture.
  var padding: ClosedRange<Double>?
  /// Whether the smallest value is white.
  var isInverted = false
  /// Whether the values have at most 8 bits, so that there are no outliers.
  var isNarrow = false

  /// Makes the frame, and excludes it from searches if it is a mask.
  ///
  /// - Parameter mayBePhotograph: see ``StoredValues/areLabels(width:mayBePhotograph:)``.
  func frame(_ geometry: Geometry, exclusion: Exclusion?, mayBePhotograph: Bool) -> Frame {
    let isMask =
      exclusion == nil && values.areLabels(width: width, mayBePhotograph: mayBePhotograph)
    let range = isHounsfield ? nil : range()
    var frame = displayedFrame(geometry, in: range, exclusion: isMask ? .mask : exclusion)
    frame.grays = GrayPresentation(self, geometry, range: range ?? Hounsfield.range)
    return frame
  }

  private func displayedFrame(_ geometry: Geometry, in range: GrayRange?, exclusion: Exclusion?)
    -> Frame
  {
    @Sendable func greys(of pixels: GrayPixels) -> GrayImage {
      range.map(pixels.displayed) ?? pixels.hounsfield(through: Hounsfield.fraction)
    }
    let measured = MeasuredImage(width: width, height: height, bitsPerSample: 16) {
      greys(of: self)
    }
    // What some rows show, the whole picture shows too.
    let isEmpty =
      exclusion == nil && showsNothing(greys(of: someRows)) && showsNothing(measured.image)
    let exclusion = isEmpty ? .blank : exclusion
    guard isHounsfield else { return Frame(measured, geometry, exclusion: exclusion) }
    return Frame(measured, geometry, exclusion: exclusion) {
      display(for: Hounsfield.range).map { display in
        [hounsfield { isInverted ? 1 - display($0) : display($0) }]
      }
    } windows: {
      Hounsfield.windows.compactMap(\.display).map { hounsfield(through: $0) }
    }
  }

  /// The first row and every 64th one after it.
  private var someRows: GrayPixels {
    let rows = stride(from: 0, to: height, by: 64).map { $0 * width..<($0 + 1) * width }
    var part = self
    part.height = rows.count
    switch values {
    case .codes(let codes, let first):
      part.values = .codes(rows.reduce(into: []) { $0 += codes[$1] }, first: first)
    case .reals(let reals): part.values = .reals(rows.reduce(into: []) { $0 += reals[$1] })
    }
    return part
  }

  /// Whether these rows of the grey picture, which begin with its first one, are uniform or have
  /// too few pixels that are not air.
  private func showsNothing(_ rows: GrayImage) -> Bool {
    let air = Hounsfield.airLevel
    return rows.isBlank
      || isHounsfield && rows.samples.reduce(0) { $0 &+ ($1 > air ? 1 : 0) } <= values.count / 1000
  }

  private func hounsfield(through fraction: (Double) -> Double) -> GrayImage {
    var samples = values.map { GrayRange.level(fraction: fraction(rescale($0))) }
    // The padding value may also occur in tissue, so only padding at the ends of a row counts.
    if let padding { fillEndsOfRows(&samples, with: 0, where: padding.contains) }
    return image(samples)
  }

  /// Blackens the pixels at both ends of each row, as far as their stored values are padding.
  @inline(__always)
  func fillEndsOfRows(
    _ samples: inout [UInt16], with black: UInt16, where isPadding: (Double) -> Bool
  ) {
    @inline(__always) func clear(where isPadding: (Int) -> Bool) {
      samples.withUnsafeMutableBufferPointer { samples in
        for start in stride(from: 0, to: samples.count, by: width) {
          var first = start
          var end = start + width
          while first < end, isPadding(first) { first += 1 }
          while first < end, isPadding(end - 1) { end -= 1 }
          samples[start..<first].update(repeating: black)
          samples[end..<start + width].update(repeating: black)
        }
      }
    }
    switch values {
    case .codes(let codes, let first): clear { isPadding(Double(Int(codes[$0]) + first)) }
    case .reals(let reals): clear { isPadding(Double(reals[$0])) }
    }
  }

  private func displayed(in range: GrayRange) -> GrayImage {
    let display = display(for: range)
    let padding = isNarrow ? nil : padding
    return image(
      values.map { stored in
        let value = rescale(stored)
        // Some files declare a padding value that also occurs in tissue. Keep these pixels.
        let isPadding = padding?.contains(stored) == true
        if value.isNaN || isPadding && (value < range.black || value > range.white) { return 0 }
        if display == nil, range.fill?.contains(value) == true { return 0 }
        let level = GrayRange.level(fraction: display?(value) ?? range.fraction(value))
        return isInverted ? 65_535 - level : level
      })
  }

  /// Returns the values for black and white. 8-bit pictures are scaled from their minimum to their
  /// maximum, as in the training pictures of the first models. Pictures with more bits may have
  /// padding and outliers.
  private func range() -> GrayRange {
    if isNarrow {
      let extremes = values.extremes
      let all = stride(from: extremes.lowerBound, through: extremes.upperBound, by: 1).map(rescale)
      return GrayRange(black: all.min() ?? 0, white: all.max() ?? 0)
    }
    func robust(without padding: ClosedRange<Double>?) -> GrayRange? {
      let counts = ValueCounts(values, without: padding).mapped(rescale)
      return (isActivity ? GrayRange.activity(counts) : nil) ?? GrayRange.robust(counts)
    }
    return robust(without: padding) ?? robust(without: nil) ?? GrayRange(black: 0, white: 0)
  }

  /// Returns the first window or table that suits the range. One that was made for other values
  /// would give a uniform picture.
  private func display(for range: GrayRange) -> (@Sendable (Double) -> Double)? {
    displays.first { Self.shows(range, $0) }
  }

  static func shows(_ range: GrayRange, _ display: (Double) -> Double) -> Bool {
    func level(_ value: Double) -> Double { min(max(display(value), 0), 1) }
    return range.black == range.white || abs(level(range.white) - level(range.black)) >= 1 / 16
  }

  func image(_ samples: [UInt16]) -> GrayImage {
    GrayImage(width: width, height: height, bitsPerSample: 16, samples: samples)
  }
}

/// The scale of CT: air is -1000, and water is 0.
enum Hounsfield {
  /// The values from air to dense bone.
  static let range = GrayRange(black: -1000, white: 3000)

  /// The grey up to which pixels are air.
  static let airLevel = GrayRange.level(fraction: fraction(-850))

  /// The windows for lung, soft tissue and bone.
  static let windows = [(-600, 1500), (40, 400), (400, 1800)].map {
    Window(center: $0.0, width: $0.1)
  }

  /// The fixed curve. It gives most greys to soft tissue, and keeps lung and bone visible.
  static func fraction(_ units: Double) -> Double {
    if units < -160 { return 0.3 * (units + 1000) / 840 }
    return units < 240 ? 0.3 + 0.55 * (units + 160) / 400 : 0.85 + 0.15 * (units - 240) / 960
  }

  /// Whether values without a stated unit have the peaks of air and soft tissue. Phase and
  /// difference pictures have negative values too, but these spread evenly or symmetrically.
  static func isEvident(in values: [Double]) -> Bool {
    func count(_ range: ClosedRange<Double>) -> Int { values.count(where: range.contains) }
    let air = count(-1050 ... -750)
    return 50 * air > values.count && 100 * count(-200...200) > values.count
      && air > 3 * max(count(-1400 ... -1100), count(750...1050))
  }
}
