import Glibc

/// Reproducible random numbers from a seed (Steele, Lea and Flood, 2014), equal on every machine.
///
/// For jitter, simulations, synthetic pictures and tests. Never use them for secrets.
public struct SplitMix64: RandomNumberGenerator, Sendable {
  @usableFromInline var state: UInt64

  @inlinable public init(seed: UInt64) { state = seed }

  @inlinable public mutating func next() -> UInt64 {
    state &+= 0x9E37_79B9_7F4A_7C15
    return Self.mixed(state)
  }

  /// Returns the output function of SplitMix64 for `value`: a bijection in which every input bit
  /// affects every output bit.
  @inlinable public static func mixed(_ value: UInt64) -> UInt64 {
    var mixed = (value ^ (value >> 30)) &* 0xBF58_476D_1CE4_E5B9
    mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
    return mixed ^ (mixed >> 31)
  }

  /// Converts 64 random bits to a uniformly distributed number in 0 ..< 1. It uses the upper 53.
  @inlinable public static func unit(_ bits: UInt64) -> Double { Double(bits >> 11) * 0x1p-53 }
}

extension SplitMix64 {
  /// Returns a uniformly distributed number in `range`, made from 53 random bits.
  public mutating func uniform(_ range: ClosedRange<Double>) -> Double {
    range.lowerBound + (range.upperBound - range.lowerBound) * Self.unit(next())
  }

  /// Returns a number of the standard normal distribution (Box and Muller, 1958).
  public mutating func normal() -> Double {
    // Adds one half, because 0 has no logarithm.
    let first = (Double(next() >> 11) + 0.5) / Double(1 << 53)
    let second = Self.unit(next())
    return (-2 * log(first)).squareRoot() * cos(2 * .pi * second)
  }
}
