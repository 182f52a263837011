import Base

/// One split. Writes the shares of the key, then the same piece of every shard, piece after piece.
///
/// Reads each piece from r places of the secret, one for each data shard, and keeps nothing.
final class KrawczykSplitEngine: SplitEngine, @unchecked Sendable {
  private let layout: KrawczykLayout
  private let secret: any RandomAccessBytes
  private let coreCount: Int
  private let key: SecretBytes
  private let shares: [[UInt8]]
  private let parity: ShardTransform
  private let stepBytes: Int
  private var areSharesWritten = false
  private var shardOffset = 0

  init(
    layout: KrawczykLayout, secret: any RandomAccessBytes, shadowCount: Int, coreCount: Int,
    entropy: some Entropy
  ) {
    self.layout = layout
    self.secret = secret
    self.coreCount = coreCount
    key = SecretBytes(randomCount: KrawczykLayout.keyByteCount, entropy: entropy)
    shares = key.withBytes {
      KeySharing.split(
        $0, threshold: layout.threshold, shadowCount: shadowCount, entropy: entropy)
    }
    parity = ShardTransform(
      available: Array(0..<layout.threshold), wanted: Array(layout.threshold..<shadowCount))
    stepBytes = shardStepByteCount(shadowCount: shadowCount)
  }

  func step(
    into targets: [UnsafeMutablePointer<UInt8>], capacity: Int
  ) throws(ShadowError) -> Int {
    if !areSharesWritten {
      guard capacity >= KrawczykLayout.keyByteCount else { return 0 }
      for (share, target) in zip(shares, targets) {
        UnsafeMutableRawBufferPointer(start: target, count: share.count).copyBytes(from: share)
      }
      areSharesWritten = true
      return KrawczykLayout.keyByteCount
    }
    let room = capacity / KrawczykLayout.cipherBlockBytes * KrawczykLayout.cipherBlockBytes
    let count = min(stepBytes * coreCount, room, layout.shardByteCount - shardOffset)
    if count == 0 { return 0 }
    try writeOnCores(shardOffset..<shardOffset + count, targets)
    shardOffset += count
    return count
  }

  private func writeOnCores(
    _ range: Range<Int>, _ targets: [UnsafeMutablePointer<UInt8>]
  ) throws(ShadowError) {
    let starts = Array(stride(from: range.lowerBound, to: range.upperBound, by: stepBytes))
    nonisolated(unsafe) let targets = targets
    try onCores(starts.count) { part throws(ShadowError) in
      let piece = starts[part]..<min(starts[part] + stepBytes, range.upperBound)
      try write(piece, targets.map { $0 + (piece.lowerBound - range.lowerBound) })
    }
  }

  /// Writes the same piece of every shard. Computes the parity while the data is in the cache.
  private func write(
    _ piece: Range<Int>, _ targets: [UnsafeMutablePointer<UInt8>]
  ) throws(ShadowError) {
    for shard in 0..<layout.threshold {
      let target = UnsafeMutableRawBufferPointer(start: targets[shard], count: piece.count)
      let count = layout.secretByteCount(
        shard: shard, offset: piece.lowerBound, byteCount: piece.count)
      let start = shard * layout.shardByteCount + piece.lowerBound
      if count > 0 { try encrypt(start..<start + count, into: target, shard, piece) }
      UnsafeMutableRawBufferPointer(rebasing: target[count...])
        .initializeMemory(as: UInt8.self, repeating: 0)
    }
    parity.apply(
      targets[..<layout.threshold].map { UnsafePointer($0) },
      Array(targets[layout.threshold...]), byteCount: piece.count)
  }

  private func encrypt(
    _ range: Range<Int>, into target: UnsafeMutableRawBufferPointer, _ shard: Int,
    _ piece: Range<Int>
  ) throws(ShadowError) {
    let counter = layout.counter(shard: shard, offset: piece.lowerBound)
    func apply(to source: UnsafeRawBufferPointer) {
      key.withBytes { AES256CTR.apply(source, into: target, key: $0, counter: counter) }
    }
    if secret.lend({ apply(to: UnsafeRawBufferPointer(rebasing: $0[range])) }) { return }
    let copy = UnsafeMutableRawBufferPointer(rebasing: target[..<range.count])
    try secret.read(into: copy, at: range.lowerBound)
    apply(to: UnsafeRawBufferPointer(copy))
  }
}
