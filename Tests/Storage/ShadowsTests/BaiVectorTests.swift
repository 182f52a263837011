import Base
import Shadows
import TestScheduling
import Testing

/// Compares whole shadows with those of the reference implementation, byte for byte.
@Suite(.computes) struct BaiVectorTests {
  static let secret = (0..<1500).map { (i: Int) in UInt8(truncatingIfNeeded: 7 * i + 3) }
  static let digestsHex = [
    "cf010124ffffc13ebdb15c171753928e0c7a728335cb73f2f8d90ab83b369af5",
    "d2329e799a0e67599a73f2f662bd42da1c14918c1c744a6f7e3b694c54e1b68d",
    "d0d5344cd63acff43693f7aeec431a443c77d030c26a656dce0e3b3ba38fb4c6",
    "7cff30d4a51455b0565c16e10b46b47858decb5eb5bcca9ac4820fd730e1ca19",
    "265101cd438dd7bff5b2ac36996aa26810ddae2fd96e47a2dde32f095689d7fa",
  ]

  static func published(_ source: some MatrixByteSource = ShakeStream(seed: "SFMedIR-bai-test"))
    -> [[UInt8]]
  {
    BaiScheme(order: 16, source: source).referenceForm(of: secret, 3, 5)
  }

  /// Joins every choice of three shadows.
  private func expectJoins(_ shadows: [[UInt8]]) {
    for chosen in combinations(Array(0..<5), 3) {
      let joined = BaiScheme().join(referenceForm: chosen.map { shadows[$0] }, 1500)
      #expect(joined == Self.secret, "from \(chosen)")
    }
  }

  @Test func publishedShadows() {
    #expect(Self.published().map { sha256($0).hex } == Self.digestsHex)
    expectJoins(Self.published())
  }

  /// Two stripes with m = 64 and their tags, from a program with NumPy that shares no code with
  /// this one. It drew three blocks again.
  @Test func publishedStripes() throws {
    var stream = ShakeStream(seed: "secret")
    let secret = stream.bytes(362_144)
    let scheme = BaiScheme(order: 64, source: ShakeStream(seed: "SFMedIR-stripes"))
    let bodies = try scheme.codec(secret.count, 5).split(secret, 7).map(\.body)
    #expect(bodies[0].count == 79_521)
    #expect(Array(bodies[0].suffix(16)).hex == "495b89e29e4e32c4b47a25d6d613c0e7")
    #expect(
      sha256(bodies.flatMap { $0 }).hex
        == "a2770265fec76662719383da134bcb60d6a9ffa0ee4ecc6662bf28841e084c78")
    let codec = try BaiScheme().codec(secret.count, 5)
    let shadows = (3...7).compactMap { codec.verify(bodies[$0 - 1], index: $0, stripes: 0..<2) }
    #expect(try codec.join(shadows) == secret)
  }

  /// A stripe of one block gets a second, random block; an empty stripe gets two.
  @Test func lengthsOfShares() {
    for (byteCount, expected) in [
      (0, 320), (1, 320), (1024, 320), (1025, 3 * 160), (32_768, 64 * 160), (32_769, 5 * 2176),
    ] {
      #expect(BaiScheme().shareByteCount(stripeByteCount: byteCount, threshold: 4) == expected)
    }
  }

  /// Unmasks the data shards with the K_R of the vector. The projections plus the remainder must be
  /// the secret.
  @Test func publishedKey() throws {
    let key = [UInt8](hex: "3c57d927a3d7d89ab4bb37db7122a7f4cbe435e9aedbb95a353959aac08b22cf")!
    let shadows = Self.published()
    var remainder = shadows[0..<3].flatMap { $0[(36 + 96)...] }
    remainder.withUnsafeMutableBytes {
      AES256CTR.apply(inPlace: $0, key: key, counter: [UInt8](repeating: 0, count: 16))
    }
    var stream = ShakeStream(seed: "SFMedIR-bai-test")
    var matrix: [UInt32] = []
    while matrix.count < 48 {
      let bytes = stream.bytes(3)
      let value = UInt32(bytes[0]) | UInt32(bytes[1]) << 8 | UInt32(bytes[2] & 1) << 16
      if value <= 65536 { matrix.append(value) }
    }
    let projection = try #require(FieldTests.projection(order: 16, rank: 3, matrix))
    for word in 0..<256 {
      let secret = UInt32(Self.secret[2 * word]) | UInt32(Self.secret[2 * word + 1]) << 8
      let open = UInt32(remainder[2 * word]) | UInt32(remainder[2 * word + 1]) << 8
      #expect((projection[word] + open) % 65537 == secret, "word \(word)")
    }
  }

  struct Reference: Sendable, CustomTestStringConvertible {
    let seed: String
    let byteCount: Int
    let threshold: Int
    let shadowCount: Int
    let digestHex: String
    var testDescription: String { seed }
  }

  /// The secret is SHAKE-256("secret" + seed). The digest is that of all shadows together. With the
  /// first seed, the reference drew several blocks again.
  @Test(arguments: [
    Reference(
      seed: "SFMedIR-bai-retry-1", byteCount: 60_000, threshold: 6, shadowCount: 10,
      digestHex: "4eb59dd16c467d27e187c4ceefc4b393c481d435a538ea2f272015b5795dc48e"),
    Reference(
      seed: "SFMedIR-bai-retry", byteCount: 100_000, threshold: 6, shadowCount: 10,
      digestHex: "1ff7f790645c806b3f2676dd6990e4f6f85c39d5a1b250edbb2c752a17482c59"),
    Reference(
      seed: "SFMedIR-bai-eight", byteCount: 40_000, threshold: 8, shadowCount: 9,
      digestHex: "4f74381349f33cb06b3e37cdff188f191110118a6ff640d0184d5d0b544d8928"),
    Reference(
      seed: "SFMedIR-bai-two", byteCount: 5_000, threshold: 2, shadowCount: 4,
      digestHex: "d9f488d7fa9fbcf76bfe5f3f6988bca110018ea36b7e1140db020a33e38e58be"),
  ]) func referenceShadows(_ reference: Reference) throws {
    var secretStream = ShakeStream(seed: "secret" + reference.seed)
    let secret = secretStream.bytes(reference.byteCount)
    let id = ObjectID(Array(16..<32))!
    let threshold = reference.threshold
    let scheme = BaiScheme(order: 16, source: ShakeStream(seed: reference.seed))
    let shadows = scheme.referenceForm(
      of: secret, threshold, reference.shadowCount, id: id, epoch: 7)
    #expect(sha256(shadows.flatMap { $0 }).hex == reference.digestHex)
    #expect(scheme.join(referenceForm: shadows.suffix(threshold), secret.count, id: id) == secret)
  }

  static func encoded(_ elements: [UInt32]) -> [UInt8] {
    elements.flatMap { [UInt8($0 & 255), UInt8($0 >> 8 & 255), UInt8($0 >> 16)] }
  }

  /// A matrix without an inverse, or with a vector that does not fit into 16 bits, changes nothing
  /// in the result.
  @Test func rejectedMatricesAreDrawnAgain() throws {
    let dependent = (0..<16).flatMap { (n: UInt32) -> [UInt32] in [n + 1, n + 1, 3 * n] }
    var tooLarge = (0..<48).map { (n: UInt32) -> UInt32 in (n * n * 977 + 5) % 60_000 }
    tooLarge.replaceSubrange(27..<30, with: [65536, 0, 0])
    #expect(FieldTests.projection(order: 16, rank: 3, dependent) == nil)
    #expect(FieldTests.projection(order: 16, rank: 3, tooLarge) != nil)
    for refused in [dependent, tooLarge, dependent + tooLarge + dependent] {
      let shadows = Self.published(PrefixedSource(prefix: Self.encoded(refused)))
      #expect(shadows.map { sha256($0).hex } == Self.digestsHex)
    }
  }

  /// A first column with inner square 0 needs an exchange of rows, but the matrix is valid.
  @Test func isotropicColumns() throws {
    var matrix = (0..<48).map { (n: UInt32) -> UInt32 in (n * n * 977 + 5) % 60_000 }
    for row in 0..<16 { matrix[3 * row] = row == 0 ? 1 : row == 1 ? 256 : 0 }
    #expect(FieldTests.projection(order: 16, rank: 3, matrix) != nil)
    let shadows = Self.published(PrefixedSource(prefix: Self.encoded(matrix)))
    for shadow in shadows {
      let words = (0..<16).map { (i: Int) -> UInt32 in
        let low = UInt32(shadow[36 + 2 * i])
        let high = UInt32(shadow[37 + 2 * i])
        return low | high << 8
      }
      #expect(words == FieldTests.share(order: 16, rank: 3, matrix, Int(shadow[6])))
    }
    expectJoins(shadows)
  }
}
