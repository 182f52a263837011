import Base
import CWire
import Messages
import Terminal

extension JSONObject {
  /// Converts a protobuf message to JSON, with the field names of its schema as keys. Bytes become
  /// hexadecimal digits, and enumeration values become words. Absent inner messages are left out.
  ///
  /// If `type` is given, it becomes the value of a first member "type".
  package init<Message: WireMessage>(_ type: String? = nil, of message: Message) {
    self.init()
    self["type"] = type.map(JSONValue.string)
    let bytes = message.encoded()
    guard let unpacked = protobuf_c_message_unpack(Message.descriptor, nil, bytes.count, bytes)
    else { preconditionFailure("an encoded \(Message.self) cannot be decoded") }
    defer { protobuf_c_message_free_unpacked(unpacked, nil) }
    add(unpacked)
  }

  private mutating func add(_ message: UnsafePointer<ProtobufCMessage>) {
    let base = UnsafeRawPointer(message)
    for field in MessageField.all(of: message.pointee.descriptor) {
      let place = base + field.offset
      let quantifier = base + field.quantifierOffset
      let kind = field.kind
      if field.isRepeated {
        let values = place.load(as: UnsafeRawPointer?.self)
        self[field.name] = .array(
          (0..<quantifier.load(as: Int.self)).compactMap {
            Self.value(kind, at: values! + $0 * kind.stride)
          })
      } else if !field.isInOneof || quantifier.load(as: UInt32.self) == field.descriptor.id {
        self[field.name] = Self.value(kind, at: place)
      }
    }
  }

  private static func value(_ kind: MessageField.Kind, at place: UnsafeRawPointer) -> JSONValue? {
    switch kind {
    case .uint32: return JSONValue(place.load(as: UInt32.self))
    case .uint64:
      let number = place.load(as: UInt64.self)
      return Int64(exactly: number).map(JSONValue.integer) ?? .unsigned(number)
    case .bool: return .bool(place.load(as: Int32.self) != 0)
    case .string: return .string(String(cString: place.load(as: UnsafePointer<CChar>.self)))
    case .bytes:
      let bytes = place.load(as: ProtobufCBinaryData.self)
      return .string(Array(UnsafeBufferPointer(start: bytes.data, count: bytes.len)).hex)
    case .enumeration(let values):
      let number = place.load(as: UInt32.self)
      return values.first { $0.number == number }.map { .string($0.name) } ?? JSONValue(number)
    case .message:
      guard let inner = place.load(as: UnsafePointer<ProtobufCMessage>?.self) else { return nil }
      var object = JSONObject()
      object.add(inner)
      return .object(object)
    }
  }
}

extension Output {
  /// Prints a message as a JSON line; does nothing without `--json`.
  package func emit(_ type: String, _ message: some WireMessage) {
    emit(JSONObject(type, of: message))
  }
}

extension WireMessage {
  /// Creates a message from JSON in the form that ``JSONObject/init(_:of:)`` writes. Missing
  /// members are zero or empty. Throws for an unknown member or a value of the wrong type.
  package init(json: JSONValue) throws {
    let builder = MessageBuilder()
    defer { withExtendedLifetime(builder) {} }
    let message = try builder.message(Self.descriptor, json, named: "the request")
    var bytes = [UInt8](repeating: 0, count: protobuf_c_message_get_packed_size(message) + 1)
    let count = protobuf_c_message_pack(message, &bytes)
    try self.init(decoding: Array(bytes[..<count]))
  }
}

/// Fills C messages from JSON, and owns their memory.
private final class MessageBuilder {
  private var blocks: [UnsafeMutableRawPointer] = []

  deinit { for block in blocks { block.deallocate() } }

  private func allocate(_ count: Int, _ start: [UInt8] = []) -> UnsafeMutableRawPointer {
    let block = UnsafeMutableRawPointer.allocate(byteCount: count + 1, alignment: 8)
    block.initializeMemory(as: UInt8.self, repeating: 0, count: count + 1)
    if !start.isEmpty { block.copyMemory(from: start, byteCount: start.count) }
    blocks.append(block)
    return block
  }

  func message(
    _ descriptor: UnsafePointer<ProtobufCMessageDescriptor>, _ json: JSONValue, named name: String
  ) throws -> UnsafeMutablePointer<ProtobufCMessage> {
    guard case .object(let object) = json else { throw invalid(name, "must be an object") }
    let base = allocate(descriptor.pointee.sizeof_message)
    protobuf_c_message_init(descriptor, base)
    let fields = MessageField.all(of: descriptor)
    for member in object.members {
      guard let field = fields.first(where: { $0.name == member.key }) else {
        throw invalid(name, "has no field '\(member.key)'")
      }
      let place = base + field.offset
      let quantifier = base + field.quantifierOffset
      if field.isRepeated {
        guard case .array(let items) = member.value else {
          throw invalid(field.name, "must be an array")
        }
        let values = allocate(items.count * field.kind.stride)
        for (index, item) in items.enumerated() {
          try store(item, of: field, at: values + index * field.kind.stride)
        }
        place.storeBytes(of: values, as: UnsafeMutableRawPointer.self)
        quantifier.storeBytes(of: items.count, as: Int.self)
        continue
      }
      if field.isInOneof {
        guard quantifier.load(as: UInt32.self) == 0 else {
          throw invalid(field.name, "excludes another field")
        }
        quantifier.storeBytes(of: field.descriptor.id, as: UInt32.self)
      }
      try store(member.value, of: field, at: place)
    }
    return base.assumingMemoryBound(to: ProtobufCMessage.self)
  }

  private func store(_ json: JSONValue, of field: MessageField, at place: UnsafeMutableRawPointer)
    throws
  {
    func put<Value: BitwiseCopyable>(_ value: Value?, _ expected: String) throws {
      guard let value else { throw invalid(field.name, "must be \(expected)") }
      place.storeBytes(of: value, as: Value.self)
    }
    var text: String?
    if case .string(let string) = json { text = string }
    switch field.kind {
    case .uint32: try put(UInt32(json.text), "a number of 32 bits")
    case .uint64: try put(UInt64(json.text), "a number of 64 bits")
    case .bool: try put(Bool(json.text).map { Int32($0 ? 1 : 0) }, "true or false")
    case .string:
      let bytes = text.flatMap { $0.utf8.contains(0) ? nil : Array($0.utf8) }
      try put(bytes.map { allocate($0.count, $0) }, "a text")
    case .bytes:
      let data = text.flatMap { [UInt8](hex: $0) }.map {
        ProtobufCBinaryData(
          len: $0.count, data: allocate($0.count, $0).assumingMemoryBound(to: UInt8.self))
      }
      try put(data, "hexadecimal digits")
    case .enumeration(let values):
      try put(
        values.first { $0.name == text }?.number ?? UInt32(json.text),
        "one of \(values.map(\.name).joined(separator: ", "))")
    case .message(let inner): try put(message(inner, json, named: field.name), "an object")
    }
  }

  private func invalid(_ name: String, _ problem: String) -> CommandFailure {
    CommandFailure(.badInput, "\(name) \(problem)")
  }
}
