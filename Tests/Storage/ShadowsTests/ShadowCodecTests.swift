import Base
import Shadows
import TestScheduling
import Testing

@Suite(.computes) struct ShadowCodecTests {
  private static let stripe = StripeLayout.stripeBytes
  private let scheme = BaiScheme()

  @Test(arguments: 2...8)
  func anyRShadowsRestoreTheSecretAndEachOtherShadow(threshold: Int) throws {
    let entropy = SeededEntropy(seed: UInt64(threshold))
    for count in [
      0, 1, 513, 32_768, 32_769, Self.stripe, Self.stripe + 1, 2 * Self.stripe + 40_001,
    ] {
      let secret = SystemEntropy().bytes(count)
      let codec = try scheme.codec(count, threshold)
      let shadows = codec.split(secret, threshold + 3)
      #expect(shadows.allSatisfy { $0.body.count == codec.layout.bodyByteCount })
      let chosen = entropy.subset(of: Array(shadows.indices), count: threshold).map { shadows[$0] }
      #expect(try codec.join(chosen) == secret, "\(count) bytes from \(chosen.map(\.index))")
      for lost in shadows where !chosen.contains(lost) {
        #expect(try codec.repair(lost.index, from: chosen) == lost, "\(count) bytes")
      }
    }
  }

  @Test func eachRangeOfStripesCanBeReadAlone() throws {
    let secret = SystemEntropy().bytes(3 * Self.stripe + 7)
    let codec = try scheme.codec(secret.count, 3)
    let whole = codec.split(secret, 5)
    for stripes in [0..<1, 1..<3, 2..<4, 3..<4] {
      let parts = whole.suffix(3).compactMap {
        codec.verify(
          Array($0.body[codec.layout.bodyRange(of: stripes)]), index: $0.index, stripes: stripes)
      }
      #expect(try codec.join(parts)[...] == secret[codec.layout.secretRange(of: stripes)])
    }
  }

  @Test func sharingsOfOneSecretDiffer() throws {
    let secret = [UInt8](repeating: 0, count: 40_000)
    let codec = try scheme.codec(40_000, 2)
    for (one, other) in zip(codec.split(secret, 3), codec.split(secret, 3)) {
      #expect(zip(one.body, other.body).count { $0 == $1 } < one.body.count / 50)
    }
  }

  @Test func everyAlteredByteIsDetected() throws {
    let codec = try scheme.codec(100, 3)
    let body = codec.split(SystemEntropy().bytes(100), 5)[1].body
    #expect(codec.verify(body, index: 2, stripes: 0..<1) != nil)
    for position in body.indices {
      var altered = body
      altered[position] ^= 1 << UInt8(position % 8)
      #expect(codec.verify(altered, index: 2, stripes: 0..<1) == nil, "byte \(position)")
    }
  }

  @Test func aShareIsValidInItsOwnPlaceOnly() throws {
    let count = 2 * Self.stripe
    let codec = try scheme.codec(count, 2)
    let body = codec.split(SystemEntropy().bytes(count), 3)[0].body
    let first = Array(body[..<(body.count / 2)])
    let second = Array(body[(body.count / 2)...])
    for wrong in [second + first, first + first, first, body + second, Array(body.dropLast()), []] {
      #expect(codec.verify(wrong, index: 1, stripes: 0..<2) == nil)
    }
    #expect(codec.verify(first, index: 1, stripes: 0..<1) != nil)
    for index in [0, 2, 257] { #expect(codec.verify(first, index: index, stripes: 0..<1) == nil) }
    for other in try [
      scheme.codec(Self.stripe, 2), scheme.codec(count, 2, epoch: 4),
      scheme.codec(count, 2, id: ObjectID(Array(1...16))!),
    ] {
      #expect(other.verify(first, index: 1, stripes: 0..<1) == nil)
    }
  }

  @Test func oneIndexCountsOnce() throws {
    let codec = try scheme.codec(9, 3)
    let shadows = codec.split(Array(1...9), 4)
    #expect(throws: ShadowError.notEnoughShadows(have: 2, need: 3)) {
      try codec.join([shadows[0], shadows[0], shadows[1]])
    }
    #expect(throws: ShadowError.notEnoughShadows(have: 2, need: 3)) {
      try codec.repair(1, from: Array(shadows[..<3]))
    }
  }

  @Test func inventedSharesContradictEachOther() {
    let zeros = [UInt8](repeating: 0, count: 576)
    #expect(
      BaiScheme().stripe(from: [(1, zeros), (2, zeros)], byteCount: 9, objectID: sequentialID)
        == nil
    )
  }

  @Test func impossibleLayoutsAreRefused() {
    for (count, threshold) in [(1, 1), (1, 9), (UInt64.max, 2), (1 << 41 + 1, 2)] {
      #expect(throws: ShadowError.self) {
        try StripeLayout(secretByteCount: count, threshold: threshold)
      }
    }
  }
}
