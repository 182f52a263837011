import Base
import CWire
import Messages
import RPC

extension WireMessage {
  /// Variants of this message, each with an extreme value in one field, also in fields of inner
  /// messages.
  ///
  /// A variant is the encoded message with one more field at its end. If a field occurs twice,
  /// Protocol Buffers uses the last value and merges inner messages ("Last One Wins").
  ///
  /// protobuf-c does not merge inner messages of a oneof. There the added field also repeats the
  /// content of the original.
  ///
  /// - Parameter keepsCase: omits the other messages of this message's own oneof.
  public func extremes(depth: Int = 4, keepsCase: Bool = false) -> [Self] {
    let bytes = encoded()
    return ExtremeFields.suffixes(of: Self.descriptor, bytes, depth: depth, keepsCase: keepsCase)
      .compactMap { try? Self(decoding: bytes + $0) }
  }
}

private enum ExtremeFields {
  private static let numbers: [UInt64] = [
    0, 1, 1 << 31 - 1, 1 << 31, 1 << 32 - 1, 1 << 61, 1 << 62, 1 << 63 - 1, 1 << 63, .max - 1, .max,
  ]
  private static let texts: [[UInt8]] = [
    [], Array("../x".utf8), Array("a\nb".utf8), [UInt8](repeating: UInt8(ascii: "a"), count: 300),
  ]
  private static let blobs: [[UInt8]] = [
    [], [0], [UInt8](repeating: 255, count: 16), [UInt8](repeating: 1, count: 32),
    [UInt8](repeating: 0, count: 70_000),
  ]

  static func suffixes(
    of message: UnsafePointer<ProtobufCMessageDescriptor>, _ bytes: [UInt8], depth: Int,
    keepsCase: Bool = false
  ) -> [[UInt8]] {
    guard depth > 0 else { return [] }
    var suffixes: [[UInt8]] = []
    for index in 0..<Int(message.pointee.n_fields) {
      let field = message.pointee.fields[index]
      let number = UInt64(field.id)
      switch field.type {
      case PROTOBUF_C_TYPE_STRING: suffixes += texts.map { lengthDelimited(number, $0) }
      case PROTOBUF_C_TYPE_BYTES: suffixes += blobs.map { lengthDelimited(number, $0) }
      case PROTOBUF_C_TYPE_MESSAGE:
        let inner = field.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self)
        let isInOneof = field.flags & PROTOBUF_C_FIELD_FLAG_ONEOF.rawValue != 0
        let present = isInOneof ? content(of: field.id, in: bytes) : []
        if keepsCase, present == nil { continue }
        let own = present ?? []
        suffixes.append(lengthDelimited(number, []))
        suffixes += Self.suffixes(of: inner, own, depth: depth - 1).map {
          lengthDelimited(number, own + $0)
        }
      default: suffixes += numbers.map { varint(number << 3) + varint($0) }
      }
    }
    return suffixes
  }

  /// The content of the last inner message with this number; nil if there is none.
  private static func content(of number: UInt32, in bytes: [UInt8]) -> [UInt8]? {
    var rest = bytes[...]
    var content: [UInt8]?
    func next() -> UInt64 {
      let length = rest.prefix { $0 >= 0x80 }.count + 1
      defer { rest = rest.dropFirst(length) }
      return rest.prefix(length).reversed().reduce(0) { $0 << 7 | UInt64($1 & 0x7F) }
    }
    while !rest.isEmpty {
      let tag = next()
      if tag & 7 == 0 { _ = next() }
      let length = tag & 7 == 2 ? Int(next()) : tag & 7 == 1 ? 8 : tag & 7 == 5 ? 4 : 0
      if tag == UInt64(number) << 3 | 2 { content = Array(rest.prefix(length)) }
      rest = rest.dropFirst(length)
    }
    return content
  }

  private static func lengthDelimited(_ number: UInt64, _ content: [UInt8]) -> [UInt8] {
    varint(number << 3 | 2) + varint(UInt64(content.count)) + content
  }

  private static func varint(_ value: UInt64) -> [UInt8] {
    var rest = value
    var bytes = [UInt8]()
    while rest >= 0x80 {
      bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    return bytes + [UInt8(rest)]
  }
}

extension Channel {
  /// Makes a call with each extreme variant of a request and reads the whole answer.
  ///
  /// - Parameters:
  ///   - bulk: bytes that follow each request.
  ///   - limit: the most variants, evenly spread over all of them, for short runs.
  /// - Returns: the number of calls that succeeded.
  @discardableResult
  public func storm<Request, Reply>(
    _ method: Method<Request, Reply>, like request: Request, bulk: [UInt8] = [], limit: Int = .max
  ) async -> Int {
    let variants = request.extremes()
    let step = max(1, variants.count / limit)
    var successes = 0
    for index in stride(from: 0, to: variants.count, by: step) {
      do throws(RPCError) {
        let call = try await open(method, CallOptions(timeout: .seconds(5)))
        try await call.send(variants[index])
        if !bulk.isEmpty { try await call.send(bulk: bulk) }
        try await call.finishSending()
        while try await call.receive() != nil {}
        successes += 1
      } catch {}
    }
    return successes
  }
}
