public import CWire

/// A message whose type this program does not know. It consists of its encoded fields.
///
/// For protobuf-c, it is a message without fields whose whole content is unknown. Other messages
/// discard unknown fields; this one keeps them.
public struct RawMessage: WireMessage, Equatable {
  /// Complete fields in their original order.
  public private(set) var bytes: [UInt8] = []

  public init() {}

  /// - Throws: `malformed` if the bytes are not fields; `tooLarge` if there are more fields than
  ///   can be encoded.
  public init(_ bytes: [UInt8]) throws(WireError) {
    var reader = WireFieldReader(bytes)
    var count = 0
    while try reader.next() != nil { count += 1 }
    // The memory that encoding needs from its arena.
    let memory = bytes.count + count * MemoryLayout<ProtobufCMessageUnknownField>.stride
    guard memory <= messageMemoryLimitBytes / 2 else {
      throw .tooLarge(limitBytes: messageMemoryLimitBytes / 2)
    }
    self.bytes = bytes
  }

  public static func initialize(_ c: UnsafeMutablePointer<Sfmedir__V1__Empty>) {
    sfmedir__v1__empty__init(c)
  }

  public mutating func copyFields(
    _ c: inout Sfmedir__V1__Empty, _ arena: borrowing Arena
  ) throws(WireError) {
    if arena.encodes {
      (c.base.unknown_fields, c.base.n_unknown_fields) = unknownFields(in: arena)
      return
    }
    var writer = WireFieldWriter()
    for index in 0..<Int(c.base.n_unknown_fields) { writer.unknown(c.base.unknown_fields[index]) }
    // protobuf-c accepts invalid field numbers, so the bytes are checked here.
    self = try RawMessage(writer.bytes)
  }

  private func unknownFields(
    in arena: borrowing Arena
  ) -> (UnsafeMutablePointer<ProtobufCMessageUnknownField>?, UInt32) {
    var reader = WireFieldReader(bytes)
    var fields: [ProtobufCMessageUnknownField] = []
    let copy = arena.bytes(bytes)
    do {
      while let field = try reader.next() {
        // protobuf-c writes the number and wire type itself, followed by the bytes that it
        // receives.
        var head = WireFieldReader(bytes, in: field.range)
        let tag = try head.varint()
        fields.append(
          ProtobufCMessageUnknownField(
            tag: field.number, wire_type: ProtobufCWireType(rawValue: UInt32(tag & 7)),
            len: field.range.upperBound - head.position, data: copy.data + head.position))
      }
    } catch {
      preconditionFailure("checked bytes of \(bytes.count) became malformed: \(error)")
    }
    let (pointer, count) = arena.array(fields) { $0 }
    return (pointer, UInt32(count))
  }
}

extension WireFieldWriter {
  fileprivate mutating func unknown(_ field: ProtobufCMessageUnknownField) {
    varint(UInt64(field.tag) << 3 | UInt64(field.wire_type.rawValue))
    append(UnsafeBufferPointer(start: field.data, count: field.len))
  }
}

/// A method of which only the name and the shape are known, for example from reflection.
public typealias UntypedMethod = Method<RawMessage, RawMessage>
