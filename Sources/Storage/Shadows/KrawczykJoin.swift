import Base

/// A join that restores the secret piece by piece, from front to back. Cores write different parts
/// of a piece.
///
/// Computes each missing data shard separately from r others, so that their bodies are read once
/// more for each.
final class KrawczykJoinEngine: JoinEngine, @unchecked Sendable {
  private static let stepBytes = 32 << 10

  private let layout: KrawczykLayout
  private let key: SecretBytes
  /// One for each core.
  private let inputs: [JoinInput]

  /// Reads the shares of the key.
  init(layout: KrawczykLayout, shadows: [StoredShadow], coreCount: Int) throws(ShadowError) {
    self.layout = layout
    inputs = (0..<coreCount).map { _ in JoinInput(shadows, pieceByteCount: Self.stepBytes) }
    key = KrawczykLayout.key(
      from: try inputs[0].bytes(at: 0, byteCount: KrawczykLayout.keyByteCount),
      indices: shadows.map(\.header.index))
  }

  func join(
    _ range: Range<Int>, into target: UnsafeMutableRawBufferPointer
  ) throws(ShadowError) {
    let steps = (range.count + Self.stepBytes - 1) / Self.stepBytes
    let share = (steps + inputs.count - 1) / inputs.count * Self.stepBytes
    let starts = Array(stride(from: 0, to: range.count, by: share))
    nonisolated(unsafe) let target = target
    try onCores(starts.count) { part throws(ShadowError) in
      let end = min(starts[part] + share, range.count)
      for start in stride(from: starts[part], to: end, by: Self.stepBytes) {
        let count = min(Self.stepBytes, end - start)
        try join(range.lowerBound + start, target.part(from: start, byteCount: count), inputs[part])
      }
    }
  }

  /// Restores the bytes of the secret from `start` on, at most a step.
  private func join(
    _ start: Int, _ target: UnsafeMutableRawBufferPointer, _ input: JoinInput
  ) throws(ShadowError) {
    for piece in layout.pieces(of: start..<start + target.count) {
      let target = target.part(from: piece.start, byteCount: piece.byteCount)
      try input.read(
        target, ofShard: piece.shard, at: KrawczykLayout.keyByteCount + piece.offsetInShard)
      let counter = layout.counter(shard: piece.shard, offset: piece.offsetInShard)
      key.withBytes { AES256CTR.apply(inPlace: target, key: $0, counter: counter) }
    }
  }
}
