import Base
import CKernels
import COpenSSL

/// A source of the random bytes for the matrices, in order.
package protocol MatrixByteSource: Sendable {
  mutating func fill(_ buffer: UnsafeMutableRawBufferPointer)
}

/// The key stream of AES-256-CTR under 32 new random bytes.
///
/// The matrices need as many random bytes as the secret has, and the kernel's generator gives only
/// a few hundred MB/s. So a split asks the kernel once, for a key. If AES-256 is a pseudorandom
/// permutation, which the mask of the remainder needs as well, the stream cannot be distinguished
/// from random bytes.
package struct CounterModeBytes: MatrixByteSource {
  private let key: SecretBytes
  private var nextBlock: UInt64 = 0

  package init(entropy: some Entropy) {
    key = SecretBytes(randomCount: 32, entropy: entropy)
  }

  package mutating func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    buffer.initializeMemory(as: UInt8.self, repeating: 0)
    key.withBytes {
      AES256CTR.apply(inPlace: buffer, key: $0, counter: counterBlock(nextBlock))
    }
    // Drops the rest of a 16-byte block, so that no byte is used twice.
    nextBlock += UInt64((buffer.count + 15) / 16)
  }
}

/// Returns the 16-byte big-endian counter block for a position in a key stream.
func counterBlock(_ block: UInt64) -> [UInt8] {
  var bytes = [UInt8](repeating: 0, count: 8)
  bytes.reserveCapacity(16)
  bytes.append(bigEndian: block)
  return bytes
}

/// Draws random matrices for up to sixteen blocks at a time, in the order of the byte source.
///
/// The blocks take their elements from the stream one after the other. A block that is drawn again
/// takes the elements directly after the rejected ones. The lanes are filled before it is known
/// which blocks are rejected, so the elements after a rejected lane are read again.
struct MatrixStream {
  private var source: any MatrixByteSource
  private let buffer: UnsafeMutableRawBufferPointer
  private var position: Int
  /// The end of each lane of the last draw, in bytes from `position`.
  private var consumed = [Int](repeating: 0, count: Int(FIELD65537_LANES))

  /// Sixteen lanes of rank 8 take 12 KiB on average.
  private static let bufferBytes = 64 * 1024

  /// Allocates a buffer. Call ``release()`` at the end.
  init(source: any MatrixByteSource) {
    self.source = source
    buffer = .allocate(byteCount: Self.bufferBytes, alignment: 64)
    position = buffer.count
  }

  func release() {
    sfm_zero(buffer.baseAddress, buffer.count)
    buffer.deallocate()
  }

  /// Fills `target` with random bytes for other uses. They come before those that are buffered
  /// here.
  mutating func fillDirectly(_ target: UnsafeMutableRawBufferPointer) { source.fill(target) }

  /// Fills up to `limit` lanes and returns their number, at least one.
  mutating func draw(
    into lanes: UnsafeMutablePointer<field65537_lanes>, rank: Int, limit: Int
  ) -> Int {
    var drawn = attempt(lanes, rank, limit)
    if drawn < limit {
      refill()
      drawn = attempt(lanes, rank, limit)
    }
    precondition(drawn > 0, "\(buffer.count) random bytes hold no \(rank * 16) field elements")
    return drawn
  }

  /// Advances after the first `lanes` lanes of the last draw.
  mutating func consume(lanes: Int) {
    position += consumed[lanes - 1]
  }

  private mutating func attempt(
    _ lanes: UnsafeMutablePointer<field65537_lanes>, _ rank: Int, _ limit: Int
  ) -> Int {
    guard position < buffer.count else { return 0 }
    let bytes = buffer.baseAddress!.advanced(by: position).assumingMemoryBound(to: UInt8.self)
    return field65537_draw(lanes, rank, limit, bytes, buffer.count - position, &consumed)
  }

  private mutating func refill() {
    let kept = buffer.count - position
    buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[position...]))
    source.fill(UnsafeMutableRawBufferPointer(rebasing: buffer[kept...]))
    position = 0
  }
}
