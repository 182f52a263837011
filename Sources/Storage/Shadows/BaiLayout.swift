/// The layout of the shares of one stripe. It depends only on the stripe's length and on r.
struct BaiLayout {
  /// The bits of the keyed blocks' projections that r - 1 shares must not determine.
  private static let keyedEntropyBits = 256

  /// The order m of a block, which has m x m words of 16 bits.
  let order: Int
  let threshold: Int
  /// The number of blocks with bytes of the stripe.
  let filledBlockCount: Int
  /// The number of all blocks, including the random ones that a short stripe gets, so that the key
  /// has enough entropy.
  let blockCount: Int

  init(order: Int, stripeByteCount: Int, threshold: Int) {
    self.order = order
    self.threshold = threshold
    let blockBytes = 2 * order * order
    let bitsPerBlock = (order - threshold) * 16
    filledBlockCount = (stripeByteCount + blockBytes - 1) / blockBytes
    blockCount = max(filledBlockCount, (Self.keyedEntropyBits + bitsPerBlock - 1) / bitsPerBlock)
  }

  var blockBytes: Int { 2 * order * order }
  var vectorBytesPerBlock: Int { 2 * order }
  /// The number of blocks whose projections determine the key of the remainder.
  var keyedBlockCount: Int { min(blockCount, order == 16 ? 64 : 1) }
  /// The length of the vectors at the start of a share.
  var vectorByteCount: Int { blockCount * vectorBytesPerBlock }
  /// The length of the masked remainder, which is divided into r data shards.
  var remainderByteCount: Int { blockCount * blockBytes }
  /// The length of the shard at the end of a share.
  var shardByteCount: Int { (remainderByteCount + threshold - 1) / threshold }
}
