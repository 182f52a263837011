import Base
import CKernels
import COpenSSL

/// A source of the random bytes from which ``BaiScheme`` draws its matrices.
package protocol MatrixByteSource: Sendable {
  mutating func fill(_ buffer: UnsafeMutableRawBufferPointer)
}

/// A fast source of random bytes for the matrices of ``BaiScheme``: the key stream of AES-256-CTR
/// under a new random key.
///
/// The matrices need up to as many random bytes as the stripe has, and the kernel's generator gives
/// only a few hundred MB/s. So a split asks the kernel once, for a key. If AES-256 is a
/// pseudorandom permutation, which the scheme's masking needs as well, the stream cannot be
/// distinguished from random bytes.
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

/// Draws the matrices of the blocks from a source, one after the other.
struct MatrixStream {
  private var source: any MatrixByteSource
  /// The random bytes that were fetched ahead. The largest matrix takes 3 KiB on average.
  private let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 16 << 10, alignment: 64)
  private var position: Int

  /// Creates a stream over a source. Call ``release()`` at the end.
  init(source: any MatrixByteSource) {
    self.source = source
    position = buffer.count
  }

  func release() {
    sfm_zero(buffer.baseAddress, buffer.count)
    buffer.deallocate()
  }

  /// Fills `target` with random bytes for other uses.
  mutating func fillDirectly(_ target: UnsafeMutableRawBufferPointer) { source.fill(target) }

  mutating func draw(into block: UnsafeMutablePointer<field65537_block>) {
    let start = buffer.baseAddress!.assumingMemoryBound(to: UInt8.self)
    var used = field65537_draw(block, start + position, buffer.count - position)
    if used == 0 {
      let kept = buffer.count - position
      buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: buffer[position...]))
      source.fill(UnsafeMutableRawBufferPointer(rebasing: buffer[kept...]))
      position = 0
      used = field65537_draw(block, start, buffer.count)
    }
    precondition(used > 0, "\(buffer.count) random bytes hold no matrix")
    position += used
  }
}
