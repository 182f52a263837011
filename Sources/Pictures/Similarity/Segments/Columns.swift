import Base

/// Writes and reads arrays of plain values as they lie in memory. The bytes suit only the same kind
/// of machine, and must be authenticated before they are read.
struct Columns {
  struct Malformed: Error {}

  private(set) var bytes: [UInt8]
  private var position = 0

  init(_ bytes: [UInt8] = []) { self.bytes = bytes }

  mutating func write<Value>(_ column: [Value]) {
    bytes.append(bigEndian: UInt32(column.count))
    column.withUnsafeBytes { bytes += $0 }
  }

  mutating func read<Value>() throws -> [Value] {
    guard let count = UInt32(bigEndian: bytes, at: position).map(Int.init),
      case let end = position + 4 + count * MemoryLayout<Value>.stride, end <= bytes.count
    else { throw Malformed() }
    defer { position = end }
    return [Value](unsafeUninitializedCapacity: max(1, count)) { values, written in
      bytes[position + 4..<end].withUnsafeBytes {
        UnsafeMutableRawBufferPointer(values).copyMemory(from: $0)
      }
      written = count
    }
  }
}
