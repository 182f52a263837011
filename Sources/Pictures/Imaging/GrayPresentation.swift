/// Shows grey pixels to people: modality transformation, window or table, inversion and padding
/// (PS3.4 N.2, docs/reference/pictures.md).
///
/// Searches compare ``GrayPixels``' own greys. Their results are stored, so they do not follow a
/// change here.
struct GrayPresentation: Sendable {
  private let pixels: GrayPixels
  private let geometry: Geometry
  /// The values that matter in the picture.
  private let range: GrayRange

  /// The step from values to grey that applies unless a reader chooses a window.
  private struct Default {
    /// The window, or the one that is nearest to `table`.
    var window: Window
    var table: LookupTable?
    /// Undeclared padding, which the window was chosen without.
    var fill: ClosedRange<Double>?
  }

  init(_ pixels: GrayPixels, _ geometry: Geometry, range: GrayRange) {
    self.pixels = pixels
    self.geometry = geometry
    self.range = range
  }

  /// Returns the picture, upright and with square pixels.
  func picture(through chosen: ChosenWindow?) -> GrayImage {
    let own = byDefault
    let window = chosen?.replacing(own.window) ?? own.window
    let display = (chosen == nil ? own.table?.display : nil) ?? window.display ?? { _ in 0 }
    let samples = levels(black: 0, padding: padding(or: own.fill)) { value in
      let level = GrayRange.level(fraction: display(value))
      return pixels.isInverted ? 65_535 - level : level
    }
    return geometry.apply(to: pixels.image(samples))
  }

  /// Converts each value of the modality to a level, and padding to `black`.
  private func levels(black: UInt16, padding: Padding?, _ level: (Double) -> UInt16) -> [UInt16] {
    let everywhere = padding?.isOnlyAtEnds == false ? padding?.values : nil
    var samples = pixels.values.map { stored in
      let value = pixels.rescale(stored)
      return value.isNaN || everywhere?.contains(value) == true ? black : level(value)
    }
    if let padding, padding.isOnlyAtEnds {
      pixels.fillEndsOfRows(&samples, with: black) { padding.values.contains(pixels.rescale($0)) }
    }
    return samples
  }

  /// The values of the modality, with all that a viewer needs to show them.
  var values: ValueImage {
    let extremes = pixels.values.extremes
    let least = extremes.lowerBound
    let span = extremes.upperBound - extremes.lowerBound
    // The stored value of one step of the samples.
    var step = 1.0
    if case .reals = pixels.values, span > 0 { step = span / 65_535 }
    let samples = pixels.values.map { stored in
      let sample = pixels.hasModalityTable ? pixels.rescale(stored) : (stored - least) / step
      return sample.isNaN ? 0 : UInt16(min(max(sample + 0.5, 0), 65_535))
    }
    var result = upright(samples)
    if !pixels.hasModalityTable {
      result.intercept = pixels.rescale(least)
      result.slope = span > 0 ? (pixels.rescale(least + span) - result.intercept) / span * step : 1
    }
    let own = byDefault
    result.isHounsfield = pixels.isHounsfield
    result.window = own.window
    result.padding = padding(or: own.fill)
    return result
  }

  /// The output of the file's VOI table with black padding, or nil if a window applies instead.
  var tableOutput: ValueImage? {
    guard pixels.table != nil, let table = byDefault.table else { return nil }
    let black = pixels.isInverted ? UInt16(table.fullScale) : 0
    var result = upright(levels(black: black, padding: padding(or: nil)) { table[$0] })
    result.window = Window(center: table.fullScale / 2, width: table.fullScale)
    result.isTableOutput = true
    return result
  }

  private func upright(_ samples: [UInt16]) -> ValueImage {
    var result = ValueImage(ShownImage(geometry.upright(pixels.image(samples))))
    result.isInverted = pixels.isInverted
    return result
  }

  private var byDefault: Default {
    if let window = pixels.window, let display = window.display,
      GrayPixels.shows(range, display) || isDarkSlice(in: window, display)
    {
      return Default(window: window)
    }
    if let table = pixels.table, GrayPixels.shows(range, table.display) {
      let values = (0...256).map { range.black + (range.white - range.black) * Double($0) / 256 }
      let changing = values.filter { (0.02...0.98).contains(table.display($0)) }
      let ends = changing.count > 1 ? changing : values
      return Default(window: window(from: ends[0], to: ends[ends.count - 1]), table: table)
    }
    if pixels.isHounsfield {
      var softTissue = Hounsfield.windows[1]
      softTissue.function = .linear
      return Default(window: softTissue)
    }
    // Without window and table, the stored values are greys (PS3.3 C.11.2.1.2.2).
    if let scale = pixels.fullScale {
      let whole = window(from: pixels.rescale(0), to: pixels.rescale(scale))
      if let display = whole.display, GrayPixels.shows(range, display) {
        return Default(window: whole)
      }
    }
    return Default(window: window(from: range.black, to: range.white), fill: range.fill)
  }

  /// Whether a window shows little only because the slice has little signal, as at the end of a
  /// series. A window of its own would turn its noise white.
  private func isDarkSlice(in window: Window, _ display: (Double) -> Double) -> Bool {
    // Converters write the whole scale of 16 bits if they know no window.
    guard !pixels.isNarrow, !(65_535...65_536).contains(window.width),
      (-0.5...0.125).contains(display(range.white)), case .codes = pixels.values
    else { return false }
    // Masks inherit the window of their source.
    let stored = pixels.values.extremes
    return stored.upperBound - stored.lowerBound > 15
  }

  /// Returns the window in which one of these values is black, and the other one white.
  private func window(from first: Double, to last: Double) -> Window {
    let center = (first + last) / 2
    let width = first == last ? 1 : abs(last - first)
    let step = pixels.hasModalityTable ? 1 : abs(pixels.rescale(1) - pixels.rescale(0))
    // A reader's windows get this function, and LINEAR is made for whole numbers.
    guard case .codes = pixels.values, step >= 1 else {
      return Window(center: first == last ? first + 0.5 : center, width: width)
    }
    return Window(center: min(first, last) + (width + 1) / 2, width: width + 1, function: .linear)
  }

  private func padding(or fill: ClosedRange<Double>?) -> Padding? {
    guard let stored = pixels.padding, case let all = pixels.values.extremes, all.overlaps(stored)
    else { return fill.map { Padding(values: $0, isOnlyAtEnds: false) } }
    // Scanners also declare a dark value of their noise, which would give black specks. Lossy
    // compression adds values below it.
    let place = range.fraction(pixels.rescale(stored.lowerBound))
    let isDark = (pixels.isInverted ? 1 - place : place) < 0.125
    if isDark, stored.lowerBound == stored.upperBound,
      case .codes(let codes, let first) = pixels.values,
      let next = UInt16(exactly: Int(stored.lowerBound) - first + (pixels.isInverted ? -1 : 1)),
      codes.contains(next)
    {
      return nil
    }
    let ends = [stored.lowerBound, stored.upperBound].map(pixels.rescale)
    // True padding is outside the range of the picture (PS3.3 C.7.5.1.1.2). A modality table may
    // give it the value of tissue.
    let isOutside = stored.contains(all.lowerBound) || stored.contains(all.upperBound)
    return Padding(
      values: min(ends[0], ends[1])...max(ends[0], ends[1]),
      isOnlyAtEnds: !isOutside || pixels.hasModalityTable)
  }
}
