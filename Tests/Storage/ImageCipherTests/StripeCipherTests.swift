import Base
import TestScheduling
import Testing

@testable import ImageCipher

@Suite(.computes) struct StripeCipherTests {
  private static let stripe = StripeCipher.stripeBytes
  private let key = SecretBytes(Array(0..<32))
  private let entropy = SystemEntropy()

  /// Samples of 16 bits whose upper byte changes slowly.
  private func samples(_ count: Int) -> [UInt8] {
    var bytes = entropy.bytes(count)
    for at in stride(from: 1, to: count, by: 2) { bytes[at] = UInt8(truncatingIfNeeded: at >> 9) }
    return bytes
  }

  @Test(arguments: [0, 1, 59, 60, 4001, stripe - 1, stripe, stripe + 1, 2 * stripe + 3])
  func filesComeBackAndNeverGrowBeyondTheBound(count: Int) throws {
    let cipher = StripeCipher(key: key, fileBytes: count)
    for file in [entropy.bytes(count), samples(count), [UInt8](repeating: 7, count: count)] {
      let sealed = cipher.seal(file, entropy: entropy)
      #expect(sealed.count <= cipher.maximumSealedBytes)
      #expect(try cipher.open(sealed) == file)
    }
  }

  @Test func theMethodSuitsTheBytes() {
    let text = Array(String(repeating: "no pneumothorax. ", count: 9000).utf8)
    for (bytes, method, most) in [
      (entropy.bytes(200_000), Packing.none, 200_005), (samples(200_000), .zstdPlanes, 125_000),
      (text, .zstd, 200),
    ] {
      let packed = Packing.pack(bytes[...])
      #expect(packed[0] == method.rawValue && packed.count <= most)
      #expect(method == .none || packed.count == Packing.padded(packed.count))
    }
  }

  @Test func publishedPlanes() {
    // The header of a packed stripe, and that of a frame with one raw block.
    let packed = [UInt8](hex: "0200000012" + "28b52ffd2009490000" + "020401fc0700000001") ?? []
    #expect(Packing.unpack(packed, count: 9)?.hex == "010003000200000107")
  }

  @Test func publishedKeyAndPadding() throws {
    let cipher = StripeCipher(key: key, fileBytes: Self.stripe + 3)
    let published = [UInt8](
      hex: "b8359ac879f3e24606a182a71125a1ee900da281509f067e74d14f69e387b958")!
    let sealed = cipher.seal([7, 8, 9], stripe: 1, entropy: entropy)
    #expect(try QMS1.decrypt(sealed, key: SecretBytes(published)) == [0, 0, 0, 0, 3, 7, 8, 9])
    #expect(cipher.table(of: [524_416, 128]).hex == "535452310008008000000080")
    #expect([5, 9, 1025, 180_225].map(Packing.padded) == [5, 10, 1088, 184_320])
  }

  @Test func stripesCannotBeExchangedCutOrRepeated() throws {
    let file = entropy.bytes(3 * Self.stripe)
    let cipher = StripeCipher(key: key, fileBytes: 3 * Self.stripe)
    let stripes = cipher.stripes.map {
      cipher.seal(file[cipher.fileRange(of: $0)], stripe: $0, entropy: entropy)
    }
    func image(_ order: [Int]) -> [UInt8] {
      cipher.table(of: order.map { stripes[$0].count }) + order.flatMap { stripes[$0] }
    }
    #expect(try cipher.open(image([0, 1, 2])) == file)
    for order in [[1, 0, 2], [0, 0, 2], [0, 1], [0, 1, 2, 2], []] {
      #expect(throws: ImageCipherError.self, "\(order)") { try cipher.open(image(order)) }
    }
    #expect(throws: ImageCipherError.sealBroken) {
      try StripeCipher(key: key, fileBytes: 2 * Self.stripe).open(image([0, 1]))
    }
    #expect(throws: ImageCipherError.sealBroken) {
      try StripeCipher(key: SecretBytes(Array(1...32)), fileBytes: file.count).open(
        image([0, 1, 2]))
    }
  }

  @Test func aStripeMustExpandToExactlyItsSize() {
    let cipher = StripeCipher(key: key, fileBytes: 5000)
    let wrong = [4999, 5001, 64 << 20].map { Packing.pack([UInt8](repeating: 0, count: $0)[...]) }
    for packed in wrong + [
      Packing.pack(samples(5002)[...]), Packing.pack(entropy.bytes(4999)[...]), [],
      [3, 0, 0, 0, 0],
      [1, 0, 0, 0, 0], [1, 0, 0, 0, 9, 1], [2, 0, 0, 0, 4, 0x28, 0xB5, 0x2F, 0xFD],
    ] {
      #expect(throws: ImageCipherError.wrongStripe(0)) {
        try cipher.open(cipher.seal(packed: packed, stripe: 0, entropy: entropy), stripe: 0)
      }
    }
  }
}
