import Base

/// Krawczyk's "secret sharing made short": encrypts the secret with AES-256-CTR under a new key,
/// cuts it into r data shards, computes s - r parity shards, and shares the key with Shamir's
/// scheme.
///
/// A body has 32 bytes and 1/r of the secret. Fewer than r shadows contain no information about the
/// key; AES-256 protects their part of the cipher text. The format is in
/// `docs/formats/shadow-krw1.md`.
///
/// Source: H. Krawczyk, Secret sharing made short, CRYPTO '93.
public struct KrawczykScheme: EngineScheme {
  public let name = "krawczyk"
  public let format = ShadowFormat.krawczyk1
  let coreCount: Int

  public init(coreCount: Int = 1) {
    precondition(coreCount >= 1, "\(coreCount) cores")
    self.coreCount = coreCount
  }

  /// Writes nothing to the scratch.
  func splitEngine(
    _ layout: KrawczykLayout, secret: any RandomAccessBytes, scratch: any RandomAccessScratch,
    headers: [ShadowHeader], entropy: some Entropy
  ) -> any SplitEngine {
    KrawczykSplitEngine(
      layout: layout, secret: secret, shadowCount: headers.count, coreCount: coreCount,
      entropy: entropy)
  }

  func join(
    _ shadows: [Shadow], _ layout: KrawczykLayout, into secret: UnsafeMutableRawBufferPointer
  ) {
    withBodies(shadows) { bodies in
      KrawczykJoin(
        layout: layout, shards: shadows.map { $0.index - 1 }, bodies: bodies,
        key: KrawczykLayout.key(from: bodies, indices: shadows.map(\.index)), secret: secret
      ).run(coreCount: coreCount)
    }
  }

  func joinEngine(
    _ shadows: [StoredShadow], _ layout: KrawczykLayout
  ) throws(ShadowError) -> any JoinEngine {
    try KrawczykJoinEngine(layout: layout, shadows: shadows, coreCount: coreCount)
  }

  func repairEngine(_ layout: KrawczykLayout, lost: Int, indices: [Int]) -> any RepairEngine {
    KrawczykRepairEngine(lost: lost, indices: indices)
  }
}

/// A join of bodies in memory. Cores write different pieces of the secret.
///
/// Computes all missing shards of a place while the sources are in the cache.
/// ``KrawczykJoinEngine`` cannot, because it goes through the secret from front to back.
private struct KrawczykJoin: @unchecked Sendable {
  let layout: KrawczykLayout
  /// The index of each body's shadow, minus one.
  let shards: [Int]
  let bodies: [UnsafePointer<UInt8>]
  let key: SecretBytes
  let secret: UnsafeMutableRawBufferPointer

  func run(coreCount: Int) {
    let missing = (0..<layout.threshold).filter { !shards.contains($0) }
    let recoveries = missing.map { ShardTransform(available: shards, wanted: [$0]) }
    let parts = layout.parts(coreCount: coreCount)
    onCores(parts.count) { part in
      for piece in parts[part] {
        let sources = bodies.map { $0 + KrawczykLayout.keyByteCount + piece.lowerBound }
        for (shard, source) in zip(shards, sources) where shard < layout.threshold {
          if let target = target(shard, piece) {
            open(UnsafeRawPointer(source), target, shard, piece)
          }
        }
        for (shard, recovery) in zip(missing, recoveries) {
          guard let target = target(shard, piece), let start = target.baseAddress else { continue }
          recovery.apply(
            sources, [start.assumingMemoryBound(to: UInt8.self)], byteCount: target.count)
          open(UnsafeRawPointer(start), target, shard, piece)
        }
      }
    }
  }

  /// Returns the place of a piece of a data shard in the secret, or nil if the piece is padding.
  private func target(_ shard: Int, _ piece: Range<Int>) -> UnsafeMutableRawBufferPointer? {
    let count = layout.secretByteCount(
      shard: shard, offset: piece.lowerBound, byteCount: piece.count)
    let start = shard * layout.shardByteCount + piece.lowerBound
    return count > 0
      ? UnsafeMutableRawBufferPointer(rebasing: secret[start..<start + count]) : nil
  }

  private func open(
    _ source: UnsafeRawPointer, _ target: UnsafeMutableRawBufferPointer, _ shard: Int,
    _ piece: Range<Int>
  ) {
    let counter = layout.counter(shard: shard, offset: piece.lowerBound)
    key.withBytes {
      AES256CTR.apply(
        UnsafeRawBufferPointer(start: source, count: target.count), into: target, key: $0,
        counter: counter)
    }
  }
}
