/// A binary hash code of up to 64 bits.
///
/// Bit k of ``bits`` is 1 if output k of the network is not negative, so sign(0) is +1. Bits from
/// ``length`` upwards are 0.
public struct HashCode: Hashable, Sendable {
  /// The most bits of a hash code, which is what fits into a `UInt64`.
  public static let maximumLength = 64

  /// The bits of the code. Bit k is 1 if output k of the network is not negative.
  public let bits: UInt64
  /// The number of bits in the hash code, at most 64.
  public let length: Int

  /// Creates a code from its bits. Those from `length` upwards must be 0.
  public init(bits: UInt64, length: Int) {
    precondition((1...Self.maximumLength).contains(length), "a code of \(length) bits")
    precondition(
      length == Self.maximumLength || bits >> UInt64(length) == 0,
      "\(String(bits, radix: 16)) has more than \(length) bits")
    self.bits = bits
    self.length = length
  }

  /// Creates a hash code with one bit for each output of a network. The bit is 1 if the output is
  /// not negative.
  public init(outputs: some Collection<Float>) {
    var bits: UInt64 = 0
    for (index, output) in outputs.enumerated() where output >= 0 {
      bits |= 1 << UInt64(index)
    }
    self.init(bits: bits, length: outputs.count)
  }

  /// Number of bits in which two codes of the same length differ.
  public func hammingDistance(to other: HashCode) -> Int {
    precondition(length == other.length, "codes of \(length) and \(other.length) bits")
    return (bits ^ other.bits).nonzeroBitCount
  }
}

extension HashCode: CustomStringConvertible {
  /// The hash code as a text of the digits 0 and 1, with the lowest bit first.
  public var description: String {
    String((0..<length).map { bits >> UInt64($0) & 1 == 1 ? "1" : "0" })
  }
}
