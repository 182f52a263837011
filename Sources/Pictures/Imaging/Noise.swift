extension GrayImage {
  /// The number of blocks along a side, whose means ``isNoise`` compares.
  private static let noiseBlocks = 8

  /// Whether the picture varies from pixel to pixel, but hardly from place to place: the means of
  /// 64 blocks explain less than 3 % of its variance. Black pixels do not count, because scanners
  /// clear the area outside their field of view.
  var isNoise: Bool {
    let blocks = Self.noiseBlocks
    guard min(width, height) >= 8 * blocks else { return false }
    var sums = [Double](repeating: 0, count: blocks * blocks)
    var counts = sums
    var squares = 0.0
    for y in 0..<height {
      for x in 0..<width where samples[y * width + x] > 0 {
        let value = Double(samples[y * width + x])
        let block = y * blocks / height * blocks + x * blocks / width
        sums[block] += value
        counts[block] += 1
        squares += value * value
      }
    }
    let count = counts.reduce(0, +)
    // A small structure on black lies in few blocks.
    guard 4 * count >= Double(samples.count) else { return false }
    let total = sums.reduce(0, +)
    let ofMean = total * total / count
    let ofBlocks = zip(sums, counts).reduce(0) { $0 + $1.0 * $1.0 / max(1, $1.1) }
    return ofBlocks - ofMean < 0.03 * (squares - ofMean)
  }
}

extension Frame {
  /// Whether the frame is an MR or PET slice outside the body, whose noise fills the grey scale.
  public var showsOnlyNoise: Bool { mayBeNoise && standardised.measured.isNoise }
}
