import CKernels

/// The layout of the shadows of one secret. It depends only on the length of the secret and on r.
struct BaiLayout: ShadowLayout {
  static let blockBytes = Int(FIELD65537_BLOCK_BYTES)
  static let vectorBytesPerBlock = Int(FIELD65537_VECTOR_BYTES)
  /// The number of blocks whose projections determine the key of the remainder.
  static let keyedBlockCount = 64
  /// The bits of these projections that r - 1 shadows must not determine.
  private static let keyedEntropyBits = 256

  let secretByteCount: Int
  let threshold: Int
  /// The number of blocks with bytes of the secret.
  let secretBlockCount: Int
  /// Includes the random blocks that a short secret gets, so that the key has enough entropy.
  let blockCount: Int

  init(secretByteCount: Int, threshold: Int) throws(ShadowError) {
    try checkSecretSize(secretByteCount)
    self.secretByteCount = secretByteCount
    self.threshold = threshold
    secretBlockCount = (secretByteCount + Self.blockBytes - 1) / Self.blockBytes
    let bitsPerBlock = (Int(FIELD65537_ORDER) - threshold) * 16
    blockCount = max(secretBlockCount, (Self.keyedEntropyBits + bitsPerBlock - 1) / bitsPerBlock)
  }

  /// The length of the share vectors at the start of a body.
  var vectorByteCount: Int { blockCount * Self.vectorBytesPerBlock }
  /// The length of the masked remainder, which is divided into r data shards.
  var remainderByteCount: Int { blockCount * Self.blockBytes }
  /// The length of the shard at the end of a body.
  var shardByteCount: Int { (remainderByteCount + threshold - 1) / threshold }
  var bodyByteCount: Int { vectorByteCount + shardByteCount }
  var scratchByteCount: Int { remainderByteCount }
}
