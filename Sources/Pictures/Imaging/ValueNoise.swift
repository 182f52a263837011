import Base

/// Smooth noise on a lattice of hashed values. The results are the same on every machine, because
/// only additions, multiplications and integer hashes are used.
struct ValueNoise {
  let seed: UInt64

  private func lattice(_ x: Int, _ y: Int) -> Double {
    let place =
      UInt64(bitPattern: Int64(x)) &* 0x8DA6_B343 ^ UInt64(bitPattern: Int64(y)) &* 0xD816_3841
    return SplitMix64.unit(SplitMix64.mixed(seed ^ place))
  }

  /// Values in 0...1 that change over distances of about one unit.
  func value(_ x: Double, _ y: Double) -> Double {
    let floorX = x.rounded(.down)
    let floorY = y.rounded(.down)
    let left = Int(floorX)
    let top = Int(floorY)
    let u = Self.eased(x - floorX)
    let v = Self.eased(y - floorY)
    let upper = lattice(left, top) * (1 - u) + lattice(left + 1, top) * u
    let lower = lattice(left, top + 1) * (1 - u) + lattice(left + 1, top + 1) * u
    return upper * (1 - v) + lower * v
  }

  /// The sum of three octaves, 0...1.
  func fractal(_ x: Double, _ y: Double) -> Double {
    (value(x, y) * 4 + value(x * 2 + 17, y * 2 + 31) * 2 + value(x * 4 + 53, y * 4 + 71)) / 7
  }

  /// Returns noise that is approximately normal with mean 0 and variance 1, and independent for
  /// each pixel.
  func grain(_ x: Int, _ y: Int, channel: UInt64) -> Double {
    var bits = SplitMix64(seed: seed ^ channel &* 0xA24B_AED4_963E_E407)
    let stream = bits.next() ^ UInt64(bitPattern: Int64(x)) << 32 ^ UInt64(bitPattern: Int64(y))
    var source = SplitMix64(seed: stream)
    // The sum of four uniform numbers has variance 1/3.
    var sum = 0.0
    for _ in 0..<4 { sum += SplitMix64.unit(source.next()) }
    return (sum - 2) * 1.7320508075688772
  }

  private static func eased(_ t: Double) -> Double { t * t * (3 - 2 * t) }
}

/// Returns 0 up to `from`, 1 from `to` on, and a smooth step in between. `from` may be larger than
/// `to`.
func smoothStep(_ from: Double, _ to: Double, _ x: Double) -> Double {
  let t = min(max((x - from) / (to - from), 0), 1)
  return t * t * (3 - 2 * t)
}

func mix(_ a: Double, _ b: Double, _ t: Double) -> Double { a + (b - a) * t }
