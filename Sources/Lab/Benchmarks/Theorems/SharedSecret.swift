import Base
import ImageCipher
import Shadows

/// A secret that the masters' code has split, and the parts of it that attackers get.
struct SharedSecret {
  /// The allowed pairs (r, s) for the paper's cluster of ten slaves, without a limit for s / r.
  static let policy = ThresholdPolicy(liveSlaveCount: 10)
  /// The size of the test picture. With this size, the first shadow has the remainder of the
  /// attacked block for every r.
  static let pictureBytes = 8192

  let sharing: Sharing
  private(set) var shadows: [Share]
  /// The remainder Rd = S - P of the attacked block S and its projection P, as the paper's
  /// Algorithm 2 returns it: without a mask.
  let remainder: FieldBlock

  /// Splits the secret with a random (r, s).
  init(_ secret: [UInt8], using random: inout SplitMix64) throws {
    try self.init(secret, Self.policy.allowed.randomElement(using: &random)!)
  }

  init(_ secret: [UInt8], _ sharing: Sharing) throws {
    self.sharing = sharing
    let objectID = ObjectID(SystemEntropy().bytes(ObjectID.byteCount))!
    let bodies = BaiScheme().shares(
      of: secret, sharing, objectID: objectID, entropy: SystemEntropy())
    shadows = zip(1..., bodies).map {
      Share(index: $0, body: $1, objectID: objectID, secretByteCount: secret.count)
    }
    // Use the last shadows, so that an attacker with the first ones does not repeat this sum.
    remainder = FieldBlock(in: secret) - .projection(onto: shadows.reversed().map(\.vector))
  }

  /// Returns a copy whose first shadow has no mask (docs/formats/shadow.md, steps 3 and 4).
  ///
  /// It finds the shard from the end of the body, so that it does not repeat an error of `shard`.
  func unmasked() -> SharedSecret {
    let first = shadows[0]
    let words = (0..<first.blockCount).flatMap { block in
      FieldBlock.projection(onto: shadows.map { $0.vector(ofBlock: block) }).upperTriangle
    }
    let digest = words.map { UInt32($0).littleEndian }.withUnsafeBytes { sha256([UInt8]($0)) }
    let key = HKDF.derive(
      salt: first.objectID.bytes, inputKeyMaterial: digest, info: "SFMedIR/bai1/Rd",
      byteCount: 32)
    let remainderBytes = first.blockCount * FieldBlock.byteCount
    var shard = Array(first.body.suffix((remainderBytes - 1) / sharing.threshold + 1))
    shard.withUnsafeMutableBytes {
      AES256CTR.apply(inPlace: $0, key: key, counter: [UInt8](repeating: 0, count: 16))
    }
    var copy = self
    copy.shadows[0].body = Array(first.body.dropLast(shard.count)) + shard
    return copy
  }

  /// Encrypts a picture of one grey value under a new key, as an owner does.
  static func encryptedPicture(grey: UInt8) -> [UInt8] {
    QMS1.encrypt(
      plaintext: [UInt8](repeating: grey, count: pictureBytes),
      key: SecretBytes(randomCount: QMS1.keyBytes, entropy: SystemEntropy()), width: 0, height: 0,
      channels: 1, bitsPerSample: 8, entropy: SystemEntropy(), cores: 1)
  }

  /// Joins shadows by trying each r. Returns nil if they are too few.
  static func join(_ shadows: [Share]) -> [UInt8]? {
    stride(from: 2, through: shadows.count, by: 1).lazy.compactMap { threshold in
      BaiScheme().stripe(
        from: shadows.prefix(threshold).map { ($0.index, $0.body) },
        byteCount: shadows[0].secretByteCount, objectID: shadows[0].objectID)
    }.first
  }
}

/// A shadow of one short stripe. It lacks its MAC, because a MAC stops no attacker.
struct Share {
  let index: Int
  var body: [UInt8]
  let objectID: ObjectID
  let secretByteCount: Int

  /// The vector v_i of the attacked block.
  var vector: [Int] { vector(ofBlock: FieldBlock.attacked) }

  /// This shadow's part of the masked remainder, which follows the vectors
  /// (docs/formats/shadow.md).
  var shard: [UInt8] { Array(body[(blockCount * 2 * FieldBlock.order)...]) }

  fileprivate var blockCount: Int { (secretByteCount - 1) / FieldBlock.byteCount + 1 }

  fileprivate func vector(ofBlock block: Int) -> [Int] {
    FieldBlock.words(in: body, block: block, perBlock: FieldBlock.order)
  }
}
