public import CWire

/// The reason why bytes could not be decoded as a protobuf message.
public enum WireError: Error, Equatable, Sendable, CustomStringConvertible {
  case malformed
  case notUTF8
  case tooLarge(limitBytes: Int)

  public var description: String {
    switch self {
    case .malformed: "the bytes are not a message of this type"
    case .notUTF8: "a text field is not UTF-8"
    case .tooLarge(let limit): "decoding would take more than \(limit) bytes of memory"
    }
  }
}

/// The memory for encoding or decoding one protobuf message. The C library protobuf-c allocates
/// from it, and it is released as a whole.
public struct Arena: ~Copyable {
  let storage: UnsafeMutablePointer<sfm_arena>
  /// Whether this memory serves to encode a protobuf message. Fields are then copied from the Swift
  /// value to protobuf-c's struct; for decoding they are copied the other way.
  package let encodes: Bool

  /// Creates an arena. `limitBytes` limits the memory that a hostile message can make the decoder
  /// allocate.
  init(limitBytes: Int, encodes: Bool) {
    storage = sfm_arena_begin(limitBytes)
    self.encodes = encodes
  }

  deinit { sfm_arena_end(storage) }

  func make<T>(_: T.Type, count: Int = 1) -> UnsafeMutablePointer<T> {
    // Encoding is limited by this program's own values, so running out is an error of this program.
    let size = MemoryLayout<T>.stride * (count > 1 ? count : 1)
    guard let memory = sfm_arena_allocate(storage, size) else {
      preconditionFailure("encoding \(T.self) needs more than \(storage.pointee.limit) bytes")
    }
    return memory.assumingMemoryBound(to: T.self)
  }

  func bytes(_ bytes: [UInt8]) -> ProtobufCBinaryData {
    let count = bytes.count
    let copy = make(UInt8.self, count: count)
    if count > 0 { UnsafeMutableRawPointer(copy).copyMemory(from: bytes, byteCount: count) }
    return ProtobufCBinaryData(len: count, data: copy)
  }
}

/// A protobuf message as a Swift value, which is encoded and decoded through its struct in the C
/// library protobuf-c. The tool wiregen generates the conforming types from the schemas.
public protocol WireMessage: WireValue, Sendable where Wire == UnsafeMutablePointer<CMessage>? {
  associatedtype CMessage
  init()
  /// Prepares an empty protobuf-c struct of this message type: sets its type information and the
  /// default values of its fields.
  static func initialize(_ c: UnsafeMutablePointer<CMessage>)
  /// Copies all fields between this Swift value and protobuf-c's struct `c`: to `c` if `arena` was
  /// made for encoding, and from `c` if it was made for decoding.
  mutating func copyFields(_ c: inout CMessage, _ arena: borrowing Arena) throws(WireError)
}

/// The default limit for the memory that decoding one protobuf message may take, in bytes.
public let messageMemoryLimitBytes = 16 << 20
/// The memory that encoding one message may take. Every decoded message can be encoded: an empty
/// text needs memory only for encoding, up to twice the size of its pointer.
private let encodingMemoryLimitBytes = 4 * messageMemoryLimitBytes

extension WireMessage {
  /// Decodes protobuf bytes. Skips unknown fields.
  public init(
    decoding bytes: [UInt8], memoryLimitBytes: Int = messageMemoryLimitBytes
  ) throws(WireError) {
    self = try bytes.withUnsafeBufferPointer { (view) throws(WireError) in
      try Self(decoding: UnsafeRawBufferPointer(view), memoryLimitBytes: memoryLimitBytes)
    }
  }

  /// Decodes protobuf bytes directly from a buffer. The result does not refer to the buffer.
  public init(
    decoding bytes: UnsafeRawBufferPointer, memoryLimitBytes: Int = messageMemoryLimitBytes
  ) throws(WireError) {
    let arena = Arena(limitBytes: memoryLimitBytes, encodes: false)
    let message = protobuf_c_message_unpack(
      Self.descriptor, &arena.storage.pointee.allocator, bytes.count,
      bytes.baseAddress?.assumingMemoryBound(to: UInt8.self))
    guard let message else {
      if arena.storage.pointee.exhausted != 0 { throw .tooLarge(limitBytes: memoryLimitBytes) }
      throw .malformed
    }
    try self.init(
      wire: UnsafeMutableRawPointer(message).assumingMemoryBound(to: CMessage.self), in: arena)
  }

  /// Returns the protobuf bytes of the message.
  public func encoded() -> [UInt8] {
    withCMessage { message, count in
      // protobuf-c would write to the empty array that the whole process shares.
      if count == 0 { return [] }
      return [UInt8](unsafeUninitializedCapacity: count) { buffer, written in
        written = protobuf_c_message_pack(message, buffer.baseAddress)
      }
    }
  }

  /// The number of bytes that ``encoded()`` would return.
  public var encodedByteCount: Int { withCMessage { $1 } }

  /// Encodes the message as protobuf bytes into memory that the caller provides.
  ///
  /// - Parameter room: gets the number of encoded bytes, and returns a buffer of exactly that size.
  ///   If it returns nil, nothing is encoded.
  public func encode(into room: (Int) -> UnsafeMutableRawBufferPointer?) {
    withCMessage { message, count in
      guard let bytes = room(count), count > 0 else { return }
      precondition(bytes.count == count, "room for \(bytes.count) bytes, not for \(count)")
      protobuf_c_message_pack(message, bytes.baseAddress?.assumingMemoryBound(to: UInt8.self))
    }
  }

  /// Calls `body` with the C message and the number of its encoded bytes.
  private func withCMessage<Result>(
    _ body: (UnsafePointer<ProtobufCMessage>, Int) -> Result
  ) -> Result {
    let arena = Arena(limitBytes: encodingMemoryLimitBytes, encodes: true)
    let message = UnsafeRawPointer(wire(in: arena)!).assumingMemoryBound(to: ProtobufCMessage.self)
    return body(message, protobuf_c_message_get_packed_size(message))
  }

  /// protobuf-c's description of the message type. It is read from an initialized message, because
  /// Swift cannot import that C global as a constant.
  public static var descriptor: UnsafePointer<ProtobufCMessageDescriptor> {
    withUnsafeTemporaryAllocation(of: CMessage.self, capacity: 1) { buffer in
      initialize(buffer.baseAddress!)
      return UnsafeRawPointer(buffer.baseAddress!).load(as: ProtobufCMessage.self).descriptor
    }
  }
}
