import Base

/// The layout of the body of a Krawczyk shadow: the share of the key, then the shard.
struct KrawczykLayout: ShadowLayout {
  static let keyByteCount = 32
  /// The length of a shard is a multiple of this, so that the key stream of each shard begins at a
  /// block.
  static let cipherBlockBytes = 16

  let secretByteCount: Int
  let threshold: Int
  let shardByteCount: Int

  init(secretByteCount: Int, threshold: Int) throws(ShadowError) {
    try checkSecretSize(secretByteCount)
    self.secretByteCount = secretByteCount
    self.threshold = threshold
    let stripe = Self.cipherBlockBytes * threshold
    shardByteCount = max(1, (secretByteCount + stripe - 1) / stripe) * Self.cipherBlockBytes
  }

  var bodyByteCount: Int { Self.keyByteCount + shardByteCount }
  var scratchByteCount: Int { 0 }

  /// Interpolates the share with index `x` from those at the start of r bodies.
  static func share(_ x: Int, from bodies: [UnsafePointer<UInt8>], indices: [Int]) -> [UInt8] {
    KeySharing.value(
      at: UInt8(x), indices: indices,
      shares: bodies.map { Array(UnsafeBufferPointer(start: $0, count: keyByteCount)) })
  }

  /// Restores the key, which is the value at 0.
  static func key(from bodies: [UnsafePointer<UInt8>], indices: [Int]) -> SecretBytes {
    var key = share(0, from: bodies, indices: indices)
    defer { zero(&key) }
    return SecretBytes(key)
  }

  /// Returns the number of bytes of the secret in a piece of data shard `shard`. Zeros follow them.
  func secretByteCount(shard: Int, offset: Int, byteCount: Int) -> Int {
    max(0, min(byteCount, secretByteCount - (shard * shardByteCount + offset)))
  }

  /// Returns the counter of the key stream for a piece of data shard `shard`. `offset` is a
  /// multiple of 16.
  func counter(shard: Int, offset: Int) -> [UInt8] {
    counterBlock(UInt64((shard * shardByteCount + offset) / Self.cipherBlockBytes))
  }

  /// Divides the pieces of a shard among the cores. A core works on a piece while it is in its
  /// cache.
  func parts(coreCount: Int) -> [[Range<Int>]] {
    let pieceBytes = 32 << 10
    let pieces = stride(from: 0, to: shardByteCount, by: pieceBytes).map {
      $0..<min($0 + pieceBytes, shardByteCount)
    }
    let share = (pieces.count + coreCount - 1) / coreCount
    return stride(from: 0, to: pieces.count, by: share).map {
      Array(pieces[$0..<min($0 + share, pieces.count)])
    }
  }
}
