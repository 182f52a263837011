public import CWire

/// A Swift type that a field of a protobuf message can have. It converts itself from and to the
/// type that the C library protobuf-c uses for that field.
public protocol WireValue {
  associatedtype Wire
  init(wire: Wire, in arena: borrowing Arena) throws(WireError)
  func wire(in arena: borrowing Arena) -> Wire
}

extension Arena {
  /// Copies one field between a Swift message and protobuf-c's struct: from `value` to `field` when
  /// encoding, and from `field` to `value` when decoding.
  package func copy<Value: WireValue>(_ value: inout Value, _ field: inout Value.Wire)
    throws(WireError)
  {
    if encodes {
      field = value.wire(in: self)
    } else {
      value = try Value(wire: field, in: self)
    }
  }

  /// Copies a repeated field between a Swift message and protobuf-c's struct: from `values` to
  /// `fields` and `count` when encoding, and the other way when decoding.
  package func copy<Value: WireValue>(
    _ values: inout [Value], _ fields: inout UnsafeMutablePointer<Value.Wire>?, _ count: inout Int
  ) throws(WireError) {
    // Without optimization, ranges and `map` cost more than the copies, even for an empty field.
    var index = 0
    if encodes {
      count = values.count
      fields = count == 0 ? nil : make(Value.Wire.self, count: count)
      while index < count {
        (fields! + index).initialize(to: values[index].wire(in: self))
        index += 1
      }
    } else if count > 0 || values.count > 0 {
      values = []
      values.reserveCapacity(count)
      while index < count {
        values.append(try Value(wire: fields![index], in: self))
        index += 1
      }
    }
  }
}

extension UInt32: WireValue {
  public init(wire: UInt32, in _: borrowing Arena) { self = wire }
  public func wire(in _: borrowing Arena) -> UInt32 { self }
}

extension UInt64: WireValue {
  public init(wire: UInt64, in _: borrowing Arena) { self = wire }
  public func wire(in _: borrowing Arena) -> UInt64 { self }
}

extension Bool: WireValue {
  public init(wire: protobuf_c_boolean, in _: borrowing Arena) { self = wire != 0 }
  public func wire(in _: borrowing Arena) -> protobuf_c_boolean { self ? 1 : 0 }
}

extension String: WireValue {
  /// Converts a string field that the C library protobuf-c has decoded. Throws unless it is UTF-8,
  /// which protobuf-c does not check.
  ///
  /// A text that contains a zero byte is silently cut there. So schemas should declare important
  /// keys and names as `bytes`, not as `string`.
  public init(wire: UnsafeMutablePointer<CChar>?, in _: borrowing Arena) throws(WireError) {
    guard let wire, let text = String(validatingCString: wire) else { throw .notUTF8 }
    self = text
  }

  public func wire(in arena: borrowing Arena) -> UnsafeMutablePointer<CChar>? {
    var text = self
    return text.withUTF8 { source in
      let copy = arena.make(CChar.self, count: source.count + 1)
      if let start = source.baseAddress {
        UnsafeMutableRawPointer(copy).copyMemory(from: start, byteCount: source.count)
      }
      copy[source.count] = 0
      return copy
    }
  }
}

extension [UInt8]: WireValue {
  public init(wire: ProtobufCBinaryData, in _: borrowing Arena) {
    self = wire.len == 0 ? [] : Array(UnsafeBufferPointer(start: wire.data, count: wire.len))
  }

  public func wire(in arena: borrowing Arena) -> ProtobufCBinaryData { arena.bytes(self) }
}

/// An enumeration of the protobuf schemas. It can have values that this version does not know.
public protocol WireEnum: WireValue, RawRepresentable, Hashable, Sendable
where RawValue == UInt32, Wire: RawRepresentable<UInt32> {}

extension WireEnum {
  public init(wire: Wire, in _: borrowing Arena) { self.init(rawValue: wire.rawValue)! }
  public func wire(in _: borrowing Arena) -> Wire { Wire(rawValue: rawValue)! }
}

extension WireMessage {
  public init(
    wire: UnsafeMutablePointer<CMessage>?, in arena: borrowing Arena
  ) throws(WireError) {
    self.init()
    try copyFields(&wire!.pointee, arena)
  }

  public func wire(in arena: borrowing Arena) -> UnsafeMutablePointer<CMessage>? {
    let message = arena.make(CMessage.self)
    Self.initialize(message)
    var copy = self
    do {
      try copy.copyFields(&message.pointee, arena)
    } catch {
      preconditionFailure("encoding \(Self.self): \(error)")
    }
    return message
  }
}

/// A field with a message, which can be missing.
extension Optional: WireValue where Wrapped: WireMessage {
  public init(wire: Wrapped.Wire, in arena: borrowing Arena) throws(WireError) {
    self = try wire == nil ? nil : Wrapped(wire: wire, in: arena)
  }

  public func wire(in arena: borrowing Arena) -> Wrapped.Wire {
    if let message = self { message.wire(in: arena) } else { nil }
  }
}
