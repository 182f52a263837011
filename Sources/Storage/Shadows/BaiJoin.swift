import Base
import CKernels

/// Restores blocks on several cores. For one caller at a time.
final class BaiJoinEngine: JoinEngine, @unchecked Sendable {
  private let layout: BaiLayout
  private let workers: [BaiJoinWorker]
  private let mask: RemainderMask

  /// Throws `contradictoryShadows` if the vectors of the first blocks are linearly dependent.
  init(layout: BaiLayout, shadows: [StoredShadow], coreCount: Int) throws(ShadowError) {
    self.layout = layout
    workers = (0..<layout.usefulCoreCount(coreCount)).map { _ in
      BaiJoinWorker(layout: layout, shadows: shadows)
    }
    mask = try workers[0].mask(of: shadows[0].header.imageID)
  }

  /// Restores the whole secret and the random blocks after a short one.
  func joinAll(into target: UnsafeMutableRawBufferPointer) throws(ShadowError) {
    try run(0..<layout.blockCount, into: target)
  }

  func join(
    _ range: Range<Int>, into target: UnsafeMutableRawBufferPointer
  ) throws(ShadowError) {
    let first = range.lowerBound / BaiLayout.blockBytes
    let end = (range.upperBound + BaiLayout.blockBytes - 1) / BaiLayout.blockBytes
    try run(first..<end, into: target)
  }

  private func run(
    _ blocks: Range<Int>, into target: UnsafeMutableRawBufferPointer
  ) throws(ShadowError) {
    let parts = divide(blocks, coreCount: workers.count)
    nonisolated(unsafe) let target = target
    try onCores(parts.count) { part throws(ShadowError) in
      let skipped = (parts[part].lowerBound - blocks.lowerBound) * BaiLayout.blockBytes
      try workers[part].run(
        parts[part], mask: mask,
        into: target.part(from: skipped, byteCount: parts[part].count * BaiLayout.blockBytes))
    }
  }
}

/// The part of a join that runs on one core.
final class BaiJoinWorker: @unchecked Sendable {
  private let layout: BaiLayout
  private let workspace: BaiWorkspace
  private let input: JoinInput

  init(layout: BaiLayout, shadows: [StoredShadow]) {
    (self.layout, workspace) = (layout, BaiWorkspace(for: layout))
    input = JoinInput(
      shadows, pieceByteCount: BaiWorkspace.batchBlockCount * BaiLayout.blockBytes)
  }

  deinit { workspace.release() }

  /// Derives the mask from the first blocks.
  func mask(of imageID: ImageID) throws(ShadowError) -> RemainderMask {
    var hasher = SHA256Hasher()
    let count = min(layout.blockCount, BaiLayout.keyedBlockCount)
    let vectors = try vectors(of: 0..<count)
    for start in stride(from: 0, to: count, by: Int(FIELD65537_LANES)) {
      let lanes = min(Int(FIELD65537_LANES), count - start)
      guard project(vectors, start, lanes) else { throw .contradictoryShadows }
      for lane in 0..<lanes { workspace.withTriangle(ofLane: lane) { hasher.update($0) } }
    }
    var digest = hasher.finalize()
    defer { zero(&digest) }
    return RemainderMask(projectionDigest: digest, imageID: imageID)
  }

  /// Writes the blocks up to the end of `target`.
  func run(
    _ blocks: Range<Int>, mask: RemainderMask, into target: UnsafeMutableRawBufferPointer
  ) throws(ShadowError) {
    for batch in batches(of: blocks) {
      let remainders = workspace.remainders.part(
        from: 0, byteCount: batch.count * BaiLayout.blockBytes)
      let offset = batch.lowerBound * BaiLayout.blockBytes
      for piece in layout.pieces(of: offset..<offset + remainders.count) {
        try input.read(
          remainders.part(from: piece.start, byteCount: piece.byteCount), ofShard: piece.shard,
          at: layout.vectorByteCount + piece.offsetInShard)
      }
      mask.apply(remainders, at: offset)
      try rebuild(
        try vectors(of: batch), batch.count, remainders,
        target.part(
          from: (batch.lowerBound - blocks.lowerBound) * BaiLayout.blockBytes,
          byteCount: remainders.count))
    }
  }

  private func vectors(of blocks: Range<Int>) throws(ShadowError) -> [UnsafePointer<UInt8>] {
    try input.bytes(
      at: blocks.lowerBound * BaiLayout.vectorBytesPerBlock,
      byteCount: blocks.count * BaiLayout.vectorBytesPerBlock)
  }

  /// Adds the projections to the unmasked remainders, which gives the blocks of the secret.
  private func rebuild(
    _ vectors: [UnsafePointer<UInt8>], _ blockCount: Int,
    _ remainders: UnsafeMutableRawBufferPointer, _ target: UnsafeMutableRawBufferPointer
  ) throws(ShadowError) {
    let isWhole = target.count == remainders.count
    let blocks = (isWhole ? target : workspace.tail).baseAddress!
      .assumingMemoryBound(to: UInt8.self)
    let source = remainders.baseAddress!.assumingMemoryBound(to: UInt8.self)
    for block in stride(from: 0, to: blockCount, by: Int(FIELD65537_LANES)) {
      let lanes = min(Int(FIELD65537_LANES), blockCount - block)
      let at = block * BaiLayout.blockBytes
      guard project(vectors, block, lanes),
        field65537_add(workspace.lanes, lanes, source + at, blocks + at) == 0
      else { throw .contradictoryShadows }
    }
    if !isWhole {
      target.copyMemory(from: UnsafeRawBufferPointer(rebasing: workspace.tail[..<target.count]))
    }
  }

  /// Computes the projections of consecutive blocks into the workspace. The first is number `block`
  /// of the vectors.
  ///
  /// Returns false if r vectors are linearly dependent or a trace differs from r, which the paper's
  /// Algorithm 3 checks. Neither happens to shadows of a split, and neither check detects altered
  /// vectors.
  private func project(
    _ vectors: [UnsafePointer<UInt8>], _ block: Int, _ laneCount: Int
  ) -> Bool {
    let rank = layout.threshold
    field65537_load(
      workspace.lanes, rank, laneCount, vectors.map { $0 + block * BaiLayout.vectorBytesPerBlock })
    return field65537_project(workspace.lanes, rank, laneCount) == 0
      && field65537_wrong_traces(workspace.lanes, rank, laneCount) == 0
  }
}

/// The bodies of r shadows. Copies the pieces of bodies that are not in memory. For one core at a
/// time.
final class JoinInput: @unchecked Sendable {
  private let bodies: [any RandomAccessBytes]
  private let bodyOfShard: [Int: Int]
  /// For each data shard without a body: how it is computed from the bodies.
  private let recoveries: [Int: ShardTransform]
  private let pieceByteCount: Int
  private let copies: UnsafeMutableRawBufferPointer?

  init(_ shadows: [StoredShadow], pieceByteCount: Int) {
    bodies = shadows.map(\.body)
    let shards = shadows.map { $0.header.index - 1 }
    bodyOfShard = Dictionary(uniqueKeysWithValues: shards.enumerated().map { ($1, $0) })
    recoveries = Dictionary(
      uniqueKeysWithValues: shards.indices.filter { !shards.contains($0) }.map {
        ($0, ShardTransform(available: shards, wanted: [$0]))
      })
    self.pieceByteCount = pieceByteCount
    copies =
      bodies.allSatisfy { $0.memory != nil }
      ? nil : .allocate(byteCount: bodies.count * pieceByteCount, alignment: 64)
  }

  deinit { copies?.deallocate() }

  /// Returns the same piece of every body. Valid until the next call.
  func bytes(at offset: Int, byteCount: Int) throws(ShadowError) -> [UnsafePointer<UInt8>] {
    precondition(byteCount <= pieceByteCount, "\(byteCount) bytes, a piece has \(pieceByteCount)")
    var pointers: [UnsafePointer<UInt8>] = []
    for (place, body) in bodies.enumerated() {
      if let memory = body.memory {
        pointers.append((memory.baseAddress! + offset).assumingMemoryBound(to: UInt8.self))
      } else if let copies {
        let copy = copies.part(from: place * pieceByteCount, byteCount: byteCount)
        try body.read(into: copy, at: offset)
        pointers.append(UnsafePointer(copy.baseAddress!.assumingMemoryBound(to: UInt8.self)))
      }
    }
    return pointers
  }

  /// Reads a piece of a data shard, or computes it if no body has this shard.
  func read(
    _ target: UnsafeMutableRawBufferPointer, ofShard shard: Int, at offset: Int
  ) throws(ShadowError) {
    if let position = bodyOfShard[shard] {
      try bodies[position].read(into: target, at: offset)
    } else if let recovery = recoveries[shard] {
      recovery.apply(
        try bytes(at: offset, byteCount: target.count),
        [target.baseAddress!.assumingMemoryBound(to: UInt8.self)], byteCount: target.count)
    }
  }
}
