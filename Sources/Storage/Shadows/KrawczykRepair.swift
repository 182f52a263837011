/// Interpolates the lost share of the key and encodes the lost shard. Computes neither the key nor
/// the secret.
struct KrawczykRepairEngine: RepairEngine {
  private let lost: Int
  private let indices: [Int]
  private let transform: ShardTransform

  init(lost: Int, indices: [Int]) {
    self.lost = lost
    self.indices = indices
    transform = ShardTransform(available: indices.map { $0 - 1 }, wanted: [lost - 1])
  }

  func repair(
    _ range: Range<Int>, from sources: [UnsafePointer<UInt8>],
    into target: UnsafeMutablePointer<UInt8>
  ) -> Bool {
    var done = 0
    if range.lowerBound == 0 {
      done = KrawczykLayout.keyByteCount
      target.update(
        from: KrawczykLayout.share(lost, from: sources, indices: indices), count: done)
    }
    transform.apply(sources.map { $0 + done }, [target + done], byteCount: range.count - done)
    return true
  }
}
