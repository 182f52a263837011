import Base
import TestScheduling
import Testing

@testable import Shadows

@Suite(.computes) struct KeySharingTests {
  @Test func sharesAreValuesOfThePolynomial() {
    // f(x) = 0x10 + 3 x + x^2, where addition is XOR.
    let shares = KeySharing.split(
      [0x10], threshold: 3, shadowCount: 4, entropy: ListedEntropy([3, 1]))
    #expect(shares == [[0x12], [0x12], [0x10], [0x0C]])
    #expect(KeySharing.value(at: 0, indices: [2, 3, 4], shares: Array(shares[1...])) == [0x10])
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
