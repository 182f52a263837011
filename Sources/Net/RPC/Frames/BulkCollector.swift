/// Memory for announced raw bytes, filled in the order in which they arrive.
///
/// It grows with the bytes that have arrived, so a peer that announces much and sends little uses
/// little memory.
final class BulkCollector {
  /// The number of announced bytes.
  let expected: Int
  /// The number of bytes that have arrived. Invariant: 0 <= filled <= expected.
  private(set) var filled = 0
  /// Collecting pauses after this number of bytes until more memory may be held.
  var pauseBytes = Int.max
  private var bytes: [UInt8]

  private static let firstBytes = 4 << 20

  init(expected: Int) {
    self.expected = expected
    bytes = Self.uninitialized(min(expected, Self.firstBytes))
  }

  var remaining: Int { expected - filled }
  var isPaused: Bool { remaining > 0 && filled >= pauseBytes }

  /// Returns the bytes. All must have arrived.
  func take() -> [UInt8] {
    precondition(filled == expected, "\(filled) of \(expected) bytes have arrived")
    assert(bytes.count == expected, "the memory has \(bytes.count) of \(expected) bytes")
    defer { bytes = [] }
    return bytes
  }

  /// Takes an array that has all announced bytes, without a copy. Returns false for any other.
  func adopt(_ all: [UInt8]) -> Bool {
    guard filled == 0, all.count == expected else { return false }
    bytes = all
    filled = expected
    return true
  }

  /// Lets `body` write at most `count` bytes. It returns how many it wrote.
  func withRoom(_ count: Int, _ body: (UnsafeMutableRawBufferPointer) -> Int) -> Int {
    precondition(count <= remaining, "room for \(count) bytes, but \(remaining) remain")
    if filled + count > bytes.count { grow(filled + count) }
    let start = filled
    let put = bytes.withUnsafeMutableBytes {
      body(UnsafeMutableRawBufferPointer(rebasing: $0[start..<start + count]))
    }
    assert(put >= 0 && put <= count, "\(put) bytes were written into room for \(count)")
    filled += put
    return put
  }

  private func grow(_ needed: Int) {
    var larger = Self.uninitialized(min(expected, max(needed, 2 * bytes.count)))
    larger.withUnsafeMutableBytes { target in
      bytes.withUnsafeBytes {
        target.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[..<filled]))
      }
    }
    bytes = larger
  }

  private static func uninitialized(_ count: Int) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: count) { $1 = count }
  }
}
