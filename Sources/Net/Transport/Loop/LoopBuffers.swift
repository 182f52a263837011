/// Buffers that all connections of a loop share, so that an idle connection needs none.
final class LoopBuffers {
  /// The size of the buffer for decrypted bytes before they are split into frames: more than one
  /// TLS record.
  static let readBytes = 64 << 10
  let read = UnsafeMutableRawBufferPointer.allocate(byteCount: readBytes, alignment: 64)
  private static let smallestOutput = 16 << 10
  private static let keptOutputs = 8
  private static let largestKept = 1 << 20
  /// The unused buffers, the largest last. Invariant: none occurs twice.
  private var outputs: [(memory: UnsafeMutableRawPointer, size: Int)] = []

  /// Returns a buffer for output, which must be given back when the output was sent.
  func takeOutput(atLeast count: Int) -> (UnsafeMutableRawPointer, Int) {
    if let kept = outputs.last, kept.size >= count {
      outputs.removeLast()
      return kept
    }
    var size = Self.smallestOutput
    while size < count { size *= 2 }
    return (.allocate(byteCount: size, alignment: 16), size)
  }

  func giveBack(_ memory: UnsafeMutableRawPointer, _ size: Int) {
    assert(
      !outputs.contains(where: { $0.memory == memory }),
      "a buffer of \(size) bytes is given back twice")
    if outputs.count == Self.keptOutputs || size > Self.largestKept {
      memory.deallocate()
      return
    }
    // Keep the largest last: a size that was needed once will be needed again.
    let place = outputs.firstIndex { $0.size > size } ?? outputs.count
    outputs.insert((memory, size), at: place)
  }

  deinit {
    for output in outputs { output.memory.deallocate() }
    read.deallocate()
  }
}
