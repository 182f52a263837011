import Base
import CKernels

/// One split. Writes the share vectors of all blocks, and their masked remainders to the scratch;
/// then the shards.
///
/// The scratch may be the memory of the secret: a batch is read before its remainders replace it.
final class BaiSplitEngine: SplitEngine, @unchecked Sendable {
  private let layout: BaiLayout
  private let scratch: any RandomAccessScratch
  private let imageID: ImageID
  private let workers: [BaiSplitWorker]
  private let parity: ShardTransform
  private let shardStepBytes: Int
  private var mask: RemainderMask?
  private var nextBlock = 0
  private var shardOffset = 0

  /// `scratch` has room for `layout.remainderByteCount` bytes.
  init(
    layout: BaiLayout, secret: any RandomAccessBytes, scratch: any RandomAccessScratch,
    shadowCount: Int, imageID: ImageID, coreCount: Int, makeSource: () -> any MatrixByteSource
  ) {
    self.layout = layout
    self.scratch = scratch
    self.imageID = imageID
    workers = (0..<layout.usefulCoreCount(coreCount)).map { _ in
      BaiSplitWorker(layout: layout, secret: secret, scratch: scratch, source: makeSource())
    }
    parity = ShardTransform(
      available: Array(0..<layout.threshold), wanted: Array(layout.threshold..<shadowCount))
    shardStepBytes = shardStepByteCount(shadowCount: shadowCount) * coreCount
  }

  func step(
    into targets: [UnsafeMutablePointer<UInt8>], capacity: Int
  ) throws(ShadowError) -> Int {
    nextBlock < layout.blockCount
      ? try writeVectors(targets, capacity) : try writeShards(targets, capacity)
  }

  private func writeVectors(
    _ targets: [UnsafeMutablePointer<UInt8>], _ capacity: Int
  ) throws(ShadowError) -> Int {
    // The mask is derived from the first batch, so that batch runs first and alone. After it, each
    // core gets several batches at once, because starting the cores takes as long as a part of a
    // batch.
    let batch = BaiWorkspace.batchBlockCount
    let wanted = mask == nil || workers.count == 1 ? batch : 4 * batch * workers.count
    var count = min(wanted, layout.blockCount - nextBlock)
    if count * BaiLayout.vectorBytesPerBlock > capacity {
      count = capacity / (batch * BaiLayout.vectorBytesPerBlock) * batch
    }
    if count == 0 { return 0 }
    let blocks = nextBlock..<nextBlock + count
    if let mask {
      let parts = divide(blocks, coreCount: workers.count)
      nonisolated(unsafe) let targets = targets
      try onCores(parts.count) { part throws(ShadowError) in
        let skipped =
          (parts[part].lowerBound - blocks.lowerBound) * BaiLayout.vectorBytesPerBlock
        try workers[part].run(parts[part], mask: mask, vectors: targets.map { $0 + skipped })
      }
    } else {
      mask = try workers[0].runHead(blocks, imageID: imageID, vectors: targets)
    }
    nextBlock += count
    return count * BaiLayout.vectorBytesPerBlock
  }

  private func writeShards(
    _ targets: [UnsafeMutablePointer<UInt8>], _ capacity: Int
  ) throws(ShadowError) -> Int {
    let count = min(shardStepBytes, capacity, layout.shardByteCount - shardOffset)
    for shard in 0..<layout.threshold {
      let target = UnsafeMutableRawBufferPointer(start: targets[shard], count: count)
      let start = shard * layout.shardByteCount + shardOffset
      // The last shards are padded after the end of the remainder.
      let stored = max(0, min(count, layout.remainderByteCount - start))
      if stored > 0 {
        try scratch.read(into: target.part(from: 0, byteCount: stored), at: start)
      }
      UnsafeMutableRawBufferPointer(rebasing: target[stored...])
        .initializeMemory(as: UInt8.self, repeating: 0)
    }
    encode(targets, count)
    shardOffset += count
    return count
  }

  /// Computes the shards r and above from the data shards.
  private func encode(_ targets: [UnsafeMutablePointer<UInt8>], _ byteCount: Int) {
    let share =
      workers.count == 1 ? byteCount : max(8 << 10, (byteCount + workers.count - 1) / workers.count)
    let starts = Array(stride(from: 0, to: byteCount, by: max(1, share)))
    nonisolated(unsafe) let targets = targets
    onCores(starts.count) { part in
      let places = targets.map { $0 + starts[part] }
      parity.apply(
        places[..<layout.threshold].map { UnsafePointer($0) },
        Array(places[layout.threshold...]), byteCount: min(share, byteCount - starts[part]))
    }
  }
}

/// The part of a split that runs on one core.
final class BaiSplitWorker: @unchecked Sendable {
  private let layout: BaiLayout
  private let secret: any RandomAccessBytes
  private let scratch: any RandomAccessScratch
  private let workspace: BaiWorkspace
  private var stream: MatrixStream

  init(
    layout: BaiLayout, secret: any RandomAccessBytes, scratch: any RandomAccessScratch,
    source: any MatrixByteSource
  ) {
    self.layout = layout
    self.secret = secret
    self.scratch = scratch
    workspace = BaiWorkspace(for: layout)
    stream = MatrixStream(source: source)
  }

  deinit {
    workspace.release()
    stream.release()
  }

  /// Does the first batch and returns the mask derived from it.
  func runHead(
    _ batch: Range<Int>, imageID: ImageID, vectors: [UnsafeMutablePointer<UInt8>]
  ) throws(ShadowError) -> RemainderMask {
    var hasher = SHA256Hasher()
    let remainders = try project(batch, vectors) { block, lane in
      guard block < BaiLayout.keyedBlockCount else { return }
      workspace.withTriangle(ofLane: lane) { hasher.update($0) }
    }
    var digest = hasher.finalize()
    defer { zero(&digest) }
    let mask = RemainderMask(projectionDigest: digest, imageID: imageID)
    try store(remainders, of: batch, mask)
    return mask
  }

  /// `vectors` points to the places of the first block's vectors.
  func run(
    _ blocks: Range<Int>, mask: RemainderMask, vectors: [UnsafeMutablePointer<UInt8>]
  ) throws(ShadowError) {
    for batch in batches(of: blocks) {
      let skipped = (batch.lowerBound - blocks.lowerBound) * BaiLayout.vectorBytesPerBlock
      try store(project(batch, vectors.map { $0 + skipped }) { _, _ in }, of: batch, mask)
    }
  }

  private func store(
    _ remainders: UnsafeMutableRawBufferPointer, of batch: Range<Int>, _ mask: RemainderMask
  ) throws(ShadowError) {
    let offset = batch.lowerBound * BaiLayout.blockBytes
    mask.apply(remainders, at: offset)
    try scratch.write(UnsafeRawBufferPointer(remainders), at: offset)
  }

  /// Writes the share vectors of a batch and returns its remainders, not yet masked.
  ///
  /// Calls `accepted` once for each block, in order, while the block's projection is in the
  /// workspace.
  private func project(
    _ batch: Range<Int>, _ vectors: [UnsafeMutablePointer<UInt8>],
    accepted: (_ block: Int, _ lane: Int) -> Void
  ) throws(ShadowError) -> UnsafeMutableRawBufferPointer {
    let lanes = workspace.lanes
    let rank = layout.threshold
    let remainders = workspace.remainders.baseAddress!.assumingMemoryBound(to: UInt8.self)
    let secret = try secretBytes(of: batch)
    var done = 0
    while done < batch.count {
      let limit = min(Int(FIELD65537_LANES), batch.count - done)
      let drawn = stream.draw(into: lanes, rank: rank, limit: limit)
      let start = done * BaiLayout.blockBytes
      var refused = field65537_project(lanes, rank, drawn)
      refused |= field65537_subtract(lanes, drawn, secret + start, remainders + start)
      for (shadow, target) in vectors.enumerated() {
        refused |= field65537_share(
          lanes, rank, drawn, UInt32(shadow + 1), target + done * BaiLayout.vectorBytesPerBlock)
      }
      // Computes the blocks after a rejected one again, from the elements after the rejected
      // ones.
      let good = refused == 0 ? drawn : refused.trailingZeroBitCount
      for lane in 0..<good { accepted(batch.lowerBound + done + lane, lane) }
      stream.consume(lanes: refused == 0 ? drawn : good + 1)
      done += good
    }
    return workspace.remainders.part(from: 0, byteCount: batch.count * BaiLayout.blockBytes)
  }

  /// Returns the secret's own memory, or a copy that is padded to whole blocks at the end of the
  /// secret.
  private func secretBytes(of batch: Range<Int>) throws(ShadowError) -> UnsafePointer<UInt8> {
    let start = batch.lowerBound * BaiLayout.blockBytes
    let end = batch.upperBound * BaiLayout.blockBytes
    if end <= layout.secretByteCount, let memory = secret.memory {
      return (memory.baseAddress! + start).assumingMemoryBound(to: UInt8.self)
    }
    let tail = workspace.tail.part(from: 0, byteCount: end - start)
    let count = max(0, min(end, layout.secretByteCount) - start)
    if count > 0 { try secret.read(into: tail.part(from: 0, byteCount: count), at: start) }
    UnsafeMutableRawBufferPointer(rebasing: tail[count...])
      .initializeMemory(as: UInt8.self, repeating: 0)
    // Only a short secret has random blocks, so that they are in the same batch.
    let random = layout.secretBlockCount * BaiLayout.blockBytes
    if random < end {
      stream.fillDirectly(UnsafeMutableRawBufferPointer(rebasing: tail[(random - start)...]))
    }
    return UnsafePointer(tail.baseAddress!.assumingMemoryBound(to: UInt8.self))
  }
}
