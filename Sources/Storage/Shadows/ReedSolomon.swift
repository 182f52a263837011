import CISAL

/// Computes shards of a (r, s) group from r others.
struct ShardTransform {
  private let dataShardCount: Int
  private let wantedCount: Int
  private let tables: [UInt8]

  /// Prepares the computation of the shards `wanted` from the r different shards `available`.
  /// Shards are counted from 0, one less than the index of their shadow.
  init(available: [Int], wanted: [Int]) {
    dataShardCount = available.count
    wantedCount = wanted.count
    var coefficients = [UInt8](repeating: 0, count: available.count * wanted.count)
    let regular = sfm_rs_coefficients(
      available.count, available.map { UInt8($0) }, wanted.count, wanted.map { UInt8($0) },
      &coefficients)
    precondition(regular == 1, "shards \(available) are not \(available.count) different ones")
    var tables = [UInt8](repeating: 0, count: coefficients.count * Int(SFM_RS_TABLE_BYTES))
    if wantedCount > 0 { sfm_rs_prepare(available.count, wanted.count, coefficients, &tables) }
    self.tables = tables
  }

  /// Computes the wanted shards. `sources` have the order of `available`, `destinations` that of
  /// `wanted`.
  func apply(
    _ sources: [UnsafePointer<UInt8>], _ destinations: [UnsafeMutablePointer<UInt8>],
    byteCount: Int
  ) {
    precondition(sources.count == dataShardCount && destinations.count == wantedCount)
    if wantedCount == 0 { return }
    sfm_rs_apply(dataShardCount, wantedCount, tables, byteCount, sources, destinations)
  }

  /// Cuts the data into r shards of equal length, and computes the other shards.
  static func spread(
    _ data: UnsafeMutableRawBufferPointer, threshold: Int,
    over shards: [UnsafeMutablePointer<UInt8>]
  ) {
    let count = data.count / threshold
    assert(data.count % threshold == 0, "\(data.count) bytes for \(threshold) equal shards")
    for at in 0..<threshold {
      UnsafeMutableRawPointer(shards[at]).copyMemory(
        from: data.baseAddress! + at * count, byteCount: count)
    }
    ShardTransform(available: Array(0..<threshold), wanted: Array(threshold..<shards.count)).apply(
      shards[..<threshold].map { UnsafePointer($0) }, Array(shards[threshold...]), byteCount: count)
  }

  /// Restores the data from the shards of r shadows.
  static func gather(
    _ shards: [UnsafePointer<UInt8>], indices: [Int], into data: UnsafeMutableRawBufferPointer
  ) {
    let count = data.count / shards.count
    assert(data.count % shards.count == 0, "\(data.count) bytes from \(shards.count) equal shards")
    let available = indices.map { $0 - 1 }
    let start = data.baseAddress!.assumingMemoryBound(to: UInt8.self)
    for (number, shard) in zip(available, shards) where number < shards.count {
      (start + number * count).update(from: shard, count: count)
    }
    let missing = shards.indices.filter { !available.contains($0) }
    if missing.isEmpty { return }
    ShardTransform(available: available, wanted: missing).apply(
      shards, missing.map { start + $0 * count }, byteCount: count)
  }
}
