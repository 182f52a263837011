import Base
import CKernels
import COpenSSL
import Dispatch
import Glibc

/// The memory of one core for a split or a join: the matrices of sixteen blocks and the remainders
/// of a batch.
///
/// Cleared when it is released, because only r shadows together may reveal its content.
struct BaiWorkspace {
  /// The number of blocks whose remainders are masked at once: 128 KiB, which fits into a
  /// second-level cache.
  static let batchBlockCount = 256

  let lanes: UnsafeMutablePointer<field65537_lanes>
  let remainders: UnsafeMutableRawBufferPointer
  /// Blocks that extend beyond the end of the secret.
  let tail: UnsafeMutableRawBufferPointer
  let triangle: UnsafeMutableBufferPointer<UInt32>

  init(for layout: BaiLayout) {
    let raw = UnsafeMutableRawPointer.allocate(
      byteCount: MemoryLayout<field65537_lanes>.size, alignment: 64)
    raw.initializeMemory(as: UInt8.self, repeating: 0, count: MemoryLayout<field65537_lanes>.size)
    lanes = raw.bindMemory(to: field65537_lanes.self, capacity: 1)
    let batchBytes = min(Self.batchBlockCount, layout.blockCount) * BaiLayout.blockBytes
    remainders = .allocate(byteCount: batchBytes, alignment: 64)
    tail = .allocate(byteCount: batchBytes, alignment: 64)
    triangle = .allocate(capacity: Int(FIELD65537_TRIANGLE))
  }

  func release() {
    sfm_zero(lanes, MemoryLayout<field65537_lanes>.size)
    UnsafeMutableRawPointer(lanes).deallocate()
    for buffer in [remainders, tail, UnsafeMutableRawBufferPointer(triangle)] {
      sfm_zero(buffer.baseAddress, buffer.count)
    }
    remainders.deallocate()
    tail.deallocate()
    triangle.deallocate()
  }

  /// Lends the words on and above the diagonal of a lane's projection, which are the input of the
  /// key derivation.
  func withTriangle(ofLane lane: Int, _ body: (UnsafeRawBufferPointer) -> Void) {
    field65537_triangle(lanes, lane, triangle.baseAddress!)
    body(UnsafeRawBufferPointer(triangle))
  }
}

extension BaiLayout {
  /// Returns at most one core for each batch, because more would be idle.
  func usefulCoreCount(_ coreCount: Int) -> Int {
    let batch = BaiWorkspace.batchBlockCount
    return max(1, min(coreCount, (blockCount + batch - 1) / batch))
  }
}

/// Divides the blocks into at most `coreCount` ranges of whole batches.
func divide(_ blocks: Range<Int>, coreCount: Int) -> [Range<Int>] {
  let batchCount = (blocks.count + BaiWorkspace.batchBlockCount - 1) / BaiWorkspace.batchBlockCount
  let share = max(1, (batchCount + coreCount - 1) / coreCount) * BaiWorkspace.batchBlockCount
  return stride(from: blocks.lowerBound, to: blocks.upperBound, by: share).map {
    $0..<min($0 + share, blocks.upperBound)
  }
}

/// Returns the batches of a range of blocks in order.
func batches(of blocks: Range<Int>) -> [Range<Int>] {
  stride(from: blocks.lowerBound, to: blocks.upperBound, by: BaiWorkspace.batchBlockCount).map {
    $0..<min($0 + BaiWorkspace.batchBlockCount, blocks.upperBound)
  }
}

/// Calls `body` with 0, 1, ... on as many cores, or on this thread if there is only one part.
/// Throws the last error.
///
/// Callers share pointers with `nonisolated(unsafe)`. That is safe only because each part writes to
/// its own bytes.
func onCores<Failure: Error>(
  _ count: Int, _ body: @Sendable (Int) throws(Failure) -> Void
) throws(Failure) {
  if count <= 1 {
    if count == 1 { try body(0) }
    return
  }
  let failure = Locked<Failure?>(nil)
  DispatchQueue.concurrentPerform(iterations: count) { part in
    do throws(Failure) { try body(part) } catch { failure.withLock { $0 = error } }
  }
  if let failure = failure.withLock({ $0 }) { throw failure }
}

/// Asks the kernel for pages of 2 MiB under a large buffer before its first write, because faults
/// of 4 KiB pages take as long as the arithmetic. Ignores a refusal.
func preferLargePages(_ buffer: UnsafeMutableRawBufferPointer) {
  let pageBytes = 2 << 20
  guard buffer.count >= 2 * pageBytes, let start = buffer.baseAddress else { return }
  let first = (UInt(bitPattern: start) + UInt(pageBytes) - 1) / UInt(pageBytes) * UInt(pageBytes)
  let end = UInt(bitPattern: start) + UInt(buffer.count)
  madvise(UnsafeMutableRawPointer(bitPattern: first), Int(end - first), MADV_HUGEPAGE)
}
