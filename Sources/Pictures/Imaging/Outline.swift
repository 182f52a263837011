import Glibc

/// The body in a section, as a small picture and the pixels that are inside the skin.
struct Outline {
  /// The longest side of the small picture.
  static let side = 96

  let width: Int
  let height: Int
  /// The greys, from 0 for air to about 1.
  let greys: [Float]
  /// The pixels of the largest part of the body, without the table and thin bridges.
  private(set) var inside: [Bool] = []
  /// The size of the second largest part, as a share of the largest.
  private(set) var secondPart = 0.0
  private(set) var columns = 0..<0
  private(set) var rows = 0..<0

  /// Finds the body in a picture. Returns nil if it shows nothing.
  init?(_ samples: [UInt16], width: Int, height: Int) {
    let scale = Double(Self.side) / Double(max(width, height))
    self.width = max(1, Int(Double(width) * scale + 0.5))
    self.height = max(1, Int(Double(height) * scale + 0.5))
    let small = Self.averaged(samples, width, height, to: self.width, self.height)
    var air = Self.value(atRank: small.count / 50, of: small)
    var tissue = Self.value(atRank: small.count - 1 - small.count / 50, of: small)
    // Nuclear medicine shows air in white.
    let corners = [0, self.width - 1, small.count - self.width, small.count - 1].map { small[$0] }
    if corners.allSatisfy({ $0 > 0.1 * air + 0.9 * tissue }) { swap(&air, &tissue) }
    guard air != tissue, min(self.width, self.height) >= 8 else { return nil }
    // Outside its round field of view, a CT may be much darker than air. Then the rim is even.
    let rim = (0..<48).map { [columns = self.width, rows = self.height] step in
      let angle = Double(step) * .pi / 24
      let x = Double(columns) * (0.5 + 0.46 * cos(angle))
      return small[Int(Double(rows) * (0.5 + 0.46 * sin(angle))) * columns + Int(x)]
    }.sorted()
    let isEven = rim[30] - rim[6] < 0.02 * (tissue - air)
    if isEven, rim[6] < 0.3 * air + 0.7 * tissue { air = rim[6] }
    greys = small.map { [air, tissue] in max(0, min(($0 - air) / (tissue - air), 1.2)) }
    // The skull is dark in MR, so holes are filled before thin parts are removed.
    let solid = filled(greys.map { $0 > 0.12 })
    let parts = parts(of: grown(grown(solid.map(!), by: 2).map(!), by: 2))
    guard let largest = parts.first, largest.count >= 60 else { return nil }
    inside = Array(repeating: false, count: greys.count)
    for at in largest { inside[at] = true }
    secondPart = Double(parts.dropFirst().first?.count ?? 0) / Double(largest.count)
    let spans = (0..<self.height).map(span).filter { !$0.isEmpty }
    columns = (spans.map(\.lowerBound).min() ?? 0)..<(spans.map(\.upperBound).max() ?? 0)
    rows = (largest.min() ?? 0) / self.width..<(largest.max() ?? 0) / self.width + 1
  }

  /// Returns the grey between pixels, or 0 outside the picture.
  func grey(_ x: Double, _ y: Double, in values: [Float]? = nil) -> Double {
    guard x >= 0, y >= 0, x < Double(width - 1), y < Double(height - 1) else { return 0 }
    let values = values ?? greys
    let at = Int(y) * width + Int(x)
    let right = Float(x - floor(x))
    let upper = values[at] + right * (values[at + 1] - values[at])
    let lower = values[at + width] + right * (values[at + width + 1] - values[at + width])
    return Double(upper + Float(y - floor(y)) * (lower - upper))
  }

  func contains(_ x: Double, _ y: Double) -> Bool {
    let column = Int(floor(x + 0.5))
    let row = Int(floor(y + 0.5))
    return (0..<width).contains(column) && (0..<height).contains(row)
      && inside[row * width + column]
  }

  /// Returns the first to the last column of the body in a row.
  func span(inRow y: Int) -> Range<Int> {
    let row = inside[y * width..<(y + 1) * width]
    guard let first = row.firstIndex(of: true), let last = row.lastIndex(of: true) else {
      return 0..<0
    }
    return first - row.startIndex..<last - row.startIndex + 1
  }

  private static func averaged(
    _ samples: [UInt16], _ width: Int, _ height: Int, to columns: Int, _ rows: Int
  ) -> [Float] {
    func source(_ at: Int, _ count: Int, _ whole: Int) -> Range<Int> {
      at * whole / count..<max((at + 1) * whole / count, at * whole / count + 1)
    }
    let spans = (0..<columns).map { source($0, columns, width) }
    var means: [Float] = []
    for down in (0..<rows).map({ source($0, rows, height) }) {
      // A picture has fewer than 2^16 rows, so these sums fit.
      var sums = [UInt32](repeating: 0, count: width)
      sums.withUnsafeMutableBufferPointer { sums in
        samples.withUnsafeBufferPointer { samples in
          for y in down { for x in 0..<width { sums[x] &+= UInt32(samples[y &* width &+ x]) } }
        }
        means += spans.map {
          Float(sums[$0].reduce(0) { $0 &+ Int($1) }) / Float($0.count * down.count)
        }
      }
    }
    return means
  }

  /// Returns `values.sorted()[rank]` for values that are not negative. It sorts only one bin.
  private static func value(atRank rank: Int, of values: [Float]) -> Float {
    let scale = 1023 / values.reduce(1, max)
    var counts = [Int](repeating: 0, count: 1024)
    for value in values { counts[Int(value * scale)] += 1 }
    var bin = 0
    var rest = rank
    while rest >= counts[bin] {
      rest -= counts[bin]
      bin += 1
    }
    return values.filter { Int($0 * scale) == bin }.sorted()[rest]
  }

  @inline(__always) private func forNeighbours(of at: Int, _ body: (Int) -> Void) {
    if at % width > 0 { body(at - 1) }
    if at % width < width - 1 { body(at + 1) }
    if at >= width { body(at - width) }
    if at < (height - 1) * width { body(at + width) }
  }

  private func grown(_ mask: [Bool], by steps: Int) -> [Bool] {
    guard steps > 0 else { return mask }
    var result = mask
    result.withUnsafeMutableBytes { result in
      mask.withUnsafeBytes { mask in
        for at in width..<mask.count { result[at] |= mask[at &- width] }
        for at in width..<mask.count { result[at &- width] |= mask[at] }
        for row in stride(from: 0, to: mask.count, by: width) {
          for at in row + 1..<row + width { result[at] |= mask[at &- 1] }
          for at in row + 1..<row + width { result[at &- 1] |= mask[at] }
        }
      }
    }
    return grown(result, by: steps - 1)
  }

  /// Adds each pixel that has the mask on all four sides, however far away.
  private func filled(_ mask: [Bool]) -> [Bool] {
    // The first to the last pixel of the mask in each row, or in each column.
    func spans(lines: Int, _ lineStep: Int, count: Int, _ step: Int) -> [Range<Int>] {
      (0..<lines).map { line in
        let isSet = { mask[line * lineStep + $0 * step] }
        guard let first = (0..<count).first(where: isSet), let last = (0..<count).last(where: isSet)
        else { return 0..<0 }
        return first..<last + 1
      }
    }
    let down = spans(lines: width, 1, count: height, width)
    var result = mask
    for (y, across) in spans(lines: height, width, count: width, 1).enumerated() {
      for x in across { result[y * width + x] = down[x].contains(y) }
    }
    return result
  }

  /// Returns the pixels of each connected part, the largest part first.
  private func parts(of mask: [Bool]) -> [[Int]] {
    var open = mask
    var parts: [[Int]] = []
    for start in mask.indices where open[start] {
      var part = [start]
      var next = 0
      open[start] = false
      while next < part.count {
        forNeighbours(of: part[next]) {
          guard open[$0] else { return }
          part.append($0)
          open[$0] = false
        }
        next += 1
      }
      parts.append(part)
    }
    return parts.sorted { $0.count > $1.count }
  }
}
