/// The values that are displayed as black and white if the file does not define them.
struct GrayRange: Sendable, Equatable {
  /// Invariant: black <= white. They are equal if all values are.
  var black: Double
  var white: Double
  /// Values far from all others, which scanners write for pixels without a measurement. Displayed
  /// as black.
  var fill: ClosedRange<Double>?

  /// The range of the picture without dead pixels, hot pixels and undeclared fill values.
  ///
  /// It contains the middle 99 % of the pixels, and all values that are at most a quarter of their
  /// range outside. So most pictures without outliers are not clipped. Nil if there are no values.
  static func robust(_ counts: ValueCounts) -> GrayRange? {
    let entries = counts.entries
    guard let least = entries.first?.value, let greatest = entries.last?.value else { return nil }
    var middle = counts.trimmed(oneIn: 200)
    var fill: ClosedRange<Double>?
    if let parts = splitOffFill(middle) {
      fill = parts.fill
      middle = parts.rest
    }
    guard let low = middle.first?.value, let high = middle.last?.value, low < high else {
      // Almost all pixels have one value. Use the full range, so that small structures stay
      // visible.
      return GrayRange(black: least, white: greatest, fill: fill)
    }
    let margin = (high - low) / 4
    return GrayRange(
      black: entries.first { $0.value >= low - margin }?.value ?? low,
      white: entries.last { $0.value <= high + margin }?.value ?? high, fill: fill)
  }

  /// Returns the range of a PET picture: from no activity to twice the 80th percentile of the body,
  /// which is all pixels above half the mean.
  ///
  /// A bladder or a tumour can have twenty times the activity of other tissue, and becomes white.
  static func activity(_ counts: ValueCounts) -> GrayRange? {
    guard let rough = whiteOfBody(counts.entries) else { return nil }
    // Hot pixels raise the mean and the percentile, so repeat without them.
    let white = whiteOfBody(counts.entries.filter { $0.value <= 2 * rough })
    return GrayRange(black: 0, white: white ?? rough)
  }

  private static func whiteOfBody(_ entries: [ValueCounts.Entry]) -> Double? {
    let pixels = entries.reduce(0) { $0 + $1.count }
    let total = entries.reduce(0) { $0 + max(0, $1.value) * Double($1.count) }
    let body = entries.filter { $0.value > total / Double(pixels) / 2 }
    var below = body.reduce(0) { $0 + $1.count } * 4 / 5
    for entry in body {
      below -= entry.count
      if below < 0 { return 2 * entry.value }
    }
    return nil
  }

  /// The full scale if the picture uses at least half of it. Otherwise the range of the picture,
  /// for example for 12-bit values in a 16-bit file.
  static func scale(to white: Double, _ counts: ValueCounts) -> GrayRange {
    let whole = GrayRange(black: 0, white: white)
    guard let own = robust(counts), own.white > own.black, own.white - own.black < white / 2
    else { return whole }
    return own
  }

  /// Finds a few values whose distance from the others is larger than the range of the others.
  private static func splitOffFill(
    _ entries: ArraySlice<ValueCounts.Entry>
  ) -> (fill: ClosedRange<Double>, rest: ArraySlice<ValueCounts.Entry>)? {
    var gap = 0.0
    var end = entries.startIndex
    for at in entries.indices.dropFirst() where entries[at].value - entries[at - 1].value > gap {
      gap = entries[at].value - entries[at - 1].value
      end = at
    }
    if gap == 0 { return nil }
    let below = entries[..<end]
    let above = entries[end...]
    for (fill, rest) in [(below, above), (above, below)] {
      // Label maps and drawings have few values everywhere. Gaps between them mean nothing.
      if gap > rest[rest.endIndex - 1].value - rest[rest.startIndex].value,
        rest.count >= 8 * fill.count
      {
        return (fill[fill.startIndex].value...fill[fill.endIndex - 1].value, rest)
      }
    }
    return nil
  }

  /// Maps a value to 0 for black and 1 for white. Values outside the range give results below 0 or
  /// above 1.
  func fraction(_ value: Double) -> Double {
    let width = white > black ? white - black : 1
    return (value - (black + width / 2)) / width + 0.5
  }

  /// The grey of a value, with 16 bits.
  func level(_ value: Double) -> UInt16 {
    fill?.contains(value) == true ? 0 : Self.level(fraction: fraction(value))
  }

  /// Converts a fraction from 0 to 1 into a 16-bit grey. NaN becomes 0.
  static func level(fraction: Double) -> UInt16 {
    let scaled = fraction * 65_535 + 0.5
    return scaled >= 65_535 ? 65_535 : scaled > 0 ? UInt16(scaled) : 0
  }
}
