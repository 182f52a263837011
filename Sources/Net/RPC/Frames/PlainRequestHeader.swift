import Messages

/// The fields of a `RequestHeader`, read directly from a frame.
///
/// Nearly all headers have only a method and a timeout. They are read here without allocating
/// memory. Headers with metadata, or with a method that is not ASCII, go through protobuf-c.
/// Tests/Fuzz checks that both ways give the same result.
struct PlainRequestHeader {
  /// The name of the method, in ASCII without zero bytes. It is valid as long as the frame's bytes
  /// are.
  var method = UnsafeRawBufferPointer(start: nil, count: 0)
  var timeoutMicroseconds: UInt64 = 0

  private static let methodTag: UInt8 = 0x0a
  private static let timeoutTag: UInt8 = 0x10
  /// The most bytes that protobuf-c accepts for a length.
  private static let maximumLengthBytes = 5

  /// Parses a header. Returns nil if the bytes hold anything but the two fields in protobuf-c's
  /// order.
  init?(_ bytes: UnsafeRawBufferPointer) {
    var position = 0
    if position < bytes.count, bytes[position] == Self.methodTag {
      position += 1
      let lengthStart = position
      guard let count = Self.varint(bytes, &position), count > 0,
        position - lengthStart <= Self.maximumLengthBytes,
        count <= UInt64(bytes.count - position)
      else { return nil }
      method = UnsafeRawBufferPointer(rebasing: bytes[position..<position + Int(count)])
      // protobuf-c truncates text at a zero byte and checks non-ASCII text, so it has to read
      // these.
      guard method.allSatisfy({ $0 != 0 && $0 < 0x80 }) else { return nil }
      position += Int(count)
    }
    if position < bytes.count, bytes[position] == Self.timeoutTag {
      position += 1
      guard let timeout = Self.varint(bytes, &position) else { return nil }
      timeoutMicroseconds = timeout
    }
    guard position == bytes.count else { return nil }
  }

  private static func varint(_ bytes: UnsafeRawBufferPointer, _ position: inout Int) -> UInt64? {
    var value: UInt64 = 0
    var shift: UInt64 = 0
    while position < bytes.count, shift < 63 {
      let byte = bytes[position]
      position += 1
      value |= UInt64(byte & 0x7f) << shift
      if byte < 0x80 { return value }
      shift += 7
    }
    return nil
  }

  /// The size of a header with these two fields.
  static func encodedCount(_ method: String.UTF8View, _ timeoutMicroseconds: UInt64) -> Int {
    let count = method.count
    return (count == 0 ? 0 : 1 + varintCount(UInt64(count)) + count)
      + (timeoutMicroseconds == 0 ? 0 : 1 + varintCount(timeoutMicroseconds))
  }

  /// Writes the two fields. `room` must have exactly ``encodedCount(_:_:)`` bytes.
  static func encode(
    _ method: String.UTF8View, _ timeoutMicroseconds: UInt64,
    into room: UnsafeMutableRawBufferPointer
  ) {
    var position = 0
    func put(_ byte: UInt8) {
      room[position] = byte
      position += 1
    }
    func put(varint value: UInt64) {
      var value = value
      while value >= 0x80 {
        put(UInt8(truncatingIfNeeded: value) | 0x80)
        value >>= 7
      }
      put(UInt8(value))
    }
    if !method.isEmpty {
      put(methodTag)
      put(varint: UInt64(method.count))
      let copied: Void? = method.withContiguousStorageIfAvailable { source in
        UnsafeMutableRawBufferPointer(rebasing: room[position..<position + source.count])
          .copyMemory(from: UnsafeRawBufferPointer(source))
        position += source.count
      }
      if copied == nil { for byte in method { put(byte) } }
    }
    if timeoutMicroseconds != 0 {
      put(timeoutTag)
      put(varint: timeoutMicroseconds)
    }
  }

  private static func varintCount(_ value: UInt64) -> Int {
    max(1, (UInt64.bitWidth - value.leadingZeroBitCount + 6) / 7)
  }
}
