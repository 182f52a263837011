/// Arithmetic in GF(2^8) with the polynomial 0x11D, in constant time.
///
/// The Reed-Solomon shards use the same field. There are no lookup tables, because cache timing
/// would reveal the index.
enum ByteField {
  static func multiply(_ left: UInt8, _ right: UInt8) -> UInt8 {
    var product: UInt8 = 0
    var multiple = left
    for bit in 0..<8 as Range<UInt8> {
      product ^= multiple & (0 &- (right &>> bit & 1))
      multiple = (multiple &<< 1) ^ (0x1D & (0 &- (multiple &>> 7)))
    }
    return product
  }

  /// Returns x^254, which is 1 / x, or 0 for 0.
  static func inverse(_ value: UInt8) -> UInt8 {
    var power = value
    for _ in 0..<6 { power = multiply(multiply(power, power), value) }
    return multiply(power, power)
  }
}
