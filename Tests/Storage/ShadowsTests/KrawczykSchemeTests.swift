import Base
import TestScheduling
import Testing

@testable import Shadows

@Suite(.computes) struct KrawczykSchemeTests {
  let scheme = KrawczykScheme()
  static let secret = (0..<1500).map { (i: Int) in UInt8(truncatingIfNeeded: i * (i + 3)) }
  /// Computed by a Python program that shares no code with this one: tables of logarithms, and AES
  /// from another library.
  static let digestsHex = [
    "0d062840471c54a33dcf65ab36825ac278ca064a01572b0a7af42c75faa7393b",
    "857e3619b24d1f7e45923707428b62d6dc8ad928e9c8cd3baab51930fa4e329f",
    "68989dc1bf84cfa1ea3272333c9249236e369dcba5b97519bcbadf4c18e91dc2",
    "bbbe493477573f45e1c8fb0d74969a338c646de8254d2caba81f84fe688bee02",
    "092fbbbae156bfea3521c48646da9b10de316c35f27c25780a7240bea55a1d66",
  ]

  @Test func shadowsOfGivenBytes() throws {
    let coefficients = (0..<64).map { UInt8((7 * $0 + 5) & 255) }
    let shadows = scheme.referenceForm(
      of: Self.secret, 3, 5, entropy: ListedEntropy(Array(100..<132) + coefficients))
    #expect(shadows.map { sha256($0).hex } == Self.digestsHex)
  }

  @Test func theFieldIsAField() {
    var products: Set<UInt8> = []
    for value in UInt8.min...UInt8.max {
      #expect(ByteField.multiply(value, 1) == value)
      #expect(ByteField.multiply(value, ByteField.inverse(value)) == (value == 0 ? 0 : 1))
      products.insert(ByteField.multiply(value, 0x53))
    }
    #expect(products.count == 256)
    // x^8 = x^4 + x^3 + x^2 + 1 in this field.
    #expect(ByteField.multiply(0x80, 2) == 0x1D)
  }

  @Test func bodies() throws {
    for (byteCount, threshold, expected) in [
      (0, 2, 48), (1, 2, 48), (32, 2, 48), (33, 2, 64), (48, 3, 48), (49, 3, 64),
      (64 << 20, 6, 32 + 11_184_816),
    ] {
      #expect(
        scheme.shareByteCount(stripeByteCount: byteCount, threshold: threshold) == expected,
        "\(byteCount) bytes, r = \(threshold)")
    }
  }

  /// With r - 1 shares, every key is equally likely: each has one polynomial through these shares.
  @Test func fewerSharesRevealNothing() {
    let shares: [[UInt8]] = [[17], [204]]
    // The node 0 stands for the key itself, which makes no difference to the interpolation.
    let third = (UInt8.min...UInt8.max).map { key in
      KeySharing.value(at: 3, indices: [0, 1, 2], shares: [[key]] + shares)
    }
    #expect(Set(third).count == 256)
  }
}
