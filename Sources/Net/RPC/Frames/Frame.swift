import Base

/// The type of a frame of the RPC protocol. docs/formats/wire.md lists the numbers.
package enum FrameType: UInt8, Sendable {
  case hello = 0
  case header = 1
  case message = 2
  case bulk = 3
  case trailer = 4
  case cancel = 5
  case window = 6
  case ping = 7
  case pong = 8
  case goAway = 9
  case memoryOffer = 16
  case memoryAnswer = 17
  case sharedBulk = 18
}

/// The twelve bytes before the payload of each RPC frame: its length, type, flags and stream.
package struct FrameHeader: Equatable, Sendable {
  package static let byteCount = 12
  /// The flag that ends the sender's side of the stream, in a header, message or bulk frame.
  static let endFlag: UInt8 = 1

  package var payloadBytes: Int
  package var type: FrameType
  var flags: UInt8
  /// The number of the call that the frame belongs to, or 0 for the connection itself.
  package var stream: UInt32

  var ends: Bool { flags & Self.endFlag != 0 }

  init(payloadBytes: Int, type: FrameType, flags: UInt8, stream: UInt32) {
    self.payloadBytes = payloadBytes
    self.type = type
    self.flags = flags
    self.stream = stream
  }

  /// Writes the twelve bytes to the beginning of `room`.
  func write(to room: UnsafeMutableRawBufferPointer) {
    room.storeBytes(of: UInt32(payloadBytes).bigEndian, toByteOffset: 0, as: UInt32.self)
    room.storeBytes(
      of: (UInt32(type.rawValue) << 24 | UInt32(flags) << 16).bigEndian, toByteOffset: 4,
      as: UInt32.self)
    room.storeBytes(of: stream.bigEndian, toByteOffset: 8, as: UInt32.self)
  }

  package init(
    reading bytes: UnsafeRawBufferPointer, maximumPayloadBytes: Int
  ) throws(ProtocolViolation) {
    let length = UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 0, as: UInt32.self))
    let reserved = UInt16(bigEndian: bytes.loadUnaligned(fromByteOffset: 6, as: UInt16.self))
    guard let type = FrameType(rawValue: bytes[4]) else {
      throw ProtocolViolation("unknown frame type \(bytes[4])")
    }
    guard reserved == 0 else { throw ProtocolViolation("reserved bytes are \(reserved)") }
    guard bytes[5] & ~Self.endFlag == 0 else {
      throw ProtocolViolation("unknown flags \(bytes[5])")
    }
    guard length <= maximumPayloadBytes else {
      throw ProtocolViolation("a frame of \(length) bytes, at most \(maximumPayloadBytes)")
    }
    self.init(
      payloadBytes: Int(length), type: type, flags: bytes[5],
      stream: UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt32.self)))
  }
}

/// A breach of the protocol by the peer. The connection is closed with this message.
package struct ProtocolViolation: Error, Equatable, Sendable, CustomStringConvertible {
  package let description: String

  init(_ description: String) { self.description = description }
}
