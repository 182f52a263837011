/// Why a text is not valid JSON.
public enum JSONError: Error, Equatable, Sendable, CustomStringConvertible {
  case malformed(offset: Int, reason: String)
  case repeatedKey(String, offset: Int)

  public var description: String {
    switch self {
    case .malformed(let offset, let reason): "\(reason) at byte \(offset)"
    case .repeatedKey(let key, let offset): "the key '\(key)' is repeated at byte \(offset)"
    }
  }
}

extension JSONValue {
  /// Reads one JSON value (RFC 8259), nested at most 32 levels deep.
  ///
  /// The text may come from outside. A repeated key is an error, because two readers could choose
  /// different values.
  public init(parsing bytes: [UInt8]) throws(JSONError) {
    var parser = JSONParser(bytes: bytes)
    self = try parser.document()
  }

  public init(parsing text: String) throws(JSONError) { try self.init(parsing: Array(text.utf8)) }
}

private struct JSONParser {
  /// The limit for the nesting of values. Deeper nesting could exhaust the stack.
  static let maximumDepth = 32
  let bytes: [UInt8]
  var offset = 0

  init(bytes: [UInt8]) { self.bytes = bytes }

  mutating func document() throws(JSONError) -> JSONValue {
    let value = try value(depth: 0)
    skipSpace()
    guard offset == bytes.count else { throw error("unexpected text after the value") }
    return value
  }

  private func error(_ reason: String) -> JSONError { .malformed(offset: offset, reason: reason) }

  private var next: UInt8? { offset < bytes.count ? bytes[offset] : nil }

  private mutating func skipSpace() {
    while let byte = next, byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 {
      offset += 1
    }
  }

  private mutating func take(_ character: Unicode.Scalar) -> Bool {
    guard next == UInt8(ascii: character) else { return false }
    offset += 1
    return true
  }

  private mutating func takeAfterSpace(_ character: Unicode.Scalar) -> Bool {
    skipSpace()
    return take(character)
  }

  private mutating func value(depth: Int) throws(JSONError) -> JSONValue {
    guard depth < Self.maximumDepth else { throw error("too many nested values") }
    skipSpace()
    switch next {
    case UInt8(ascii: "{"): return try object(depth)
    case UInt8(ascii: "["): return try array(depth)
    case UInt8(ascii: "\""): return .string(try string())
    case UInt8(ascii: "t"): return try word("true", .bool(true))
    case UInt8(ascii: "f"): return try word("false", .bool(false))
    case UInt8(ascii: "n"): return try word("null", .null)
    default: return try number()
    }
  }

  private mutating func word(_ word: String, _ value: JSONValue) throws(JSONError) -> JSONValue {
    guard bytes[offset...].starts(with: word.utf8) else { throw error("missing value") }
    offset += word.utf8.count
    return value
  }

  private mutating func object(_ depth: Int) throws(JSONError) -> JSONValue {
    var object = JSONObject()
    var keys: Set<String> = []
    offset += 1
    if takeAfterSpace("}") { return .object(object) }
    repeat {
      skipSpace()
      guard next == UInt8(ascii: "\"") else { throw error("missing key") }
      let key = try string()
      guard keys.insert(key).inserted else { throw .repeatedKey(key, offset: offset) }
      guard takeAfterSpace(":") else { throw error("missing colon") }
      object.append(new: key, try value(depth: depth + 1))
    } while takeAfterSpace(",")
    guard takeAfterSpace("}") else { throw error("unterminated object") }
    return .object(object)
  }

  private mutating func array(_ depth: Int) throws(JSONError) -> JSONValue {
    var values: [JSONValue] = []
    offset += 1
    if takeAfterSpace("]") { return .array(values) }
    repeat { values.append(try value(depth: depth + 1)) } while takeAfterSpace(",")
    guard takeAfterSpace("]") else { throw error("unterminated array") }
    return .array(values)
  }

  private mutating func digits() throws(JSONError) -> Range<Int> {
    let start = offset
    while let byte = next, (0x30...0x39).contains(byte) { offset += 1 }
    if offset == start { throw error("missing value") }
    return start..<offset
  }

  private mutating func number() throws(JSONError) -> JSONValue {
    let start = offset
    var isWhole = true
    _ = take("-")
    let whole = try digits()
    if whole.count > 1 && bytes[whole.lowerBound] == 0x30 {
      throw error("number with a leading zero")
    }
    if take(".") {
      isWhole = false
      _ = try digits()
    }
    if take("e") || take("E") {
      isWhole = false
      _ = take("+") || take("-")
      _ = try digits()
    }
    let text = String(decoding: bytes[start..<offset], as: UTF8.self)
    if isWhole {
      if let value = Int64(text) { return .integer(value) }
      if let value = UInt64(text) { return .unsigned(value) }
    }
    guard let value = Double(text), value.isFinite else { throw error("number out of range") }
    return .number(value)
  }

  private mutating func string() throws(JSONError) -> String {
    offset += 1
    var text: [UInt8] = []
    while let byte = next {
      offset += 1
      switch byte {
      case UInt8(ascii: "\""):
        guard let string = String(validating: text, as: UTF8.self) else {
          throw error("string with invalid UTF-8")
        }
        return string
      case UInt8(ascii: "\\"): text += String(try escaped()).utf8
      case 0..<0x20: throw error("control character in a string")
      default: text.append(byte)
      }
    }
    throw error("unterminated string")
  }

  private mutating func escaped() throws(JSONError) -> Unicode.Scalar {
    guard let byte = next else { throw error("unterminated string") }
    offset += 1
    switch byte {
    case UInt8(ascii: "\""): return "\""
    case UInt8(ascii: "\\"): return "\\"
    case UInt8(ascii: "/"): return "/"
    case UInt8(ascii: "b"): return "\u{8}"
    case UInt8(ascii: "f"): return "\u{C}"
    case UInt8(ascii: "n"): return "\n"
    case UInt8(ascii: "r"): return "\r"
    case UInt8(ascii: "t"): return "\t"
    case UInt8(ascii: "u"):
      let first = try codeUnit()
      if let scalar = Unicode.Scalar(first) { return scalar }
      // A scalar above U+FFFF is written as a surrogate pair.
      if UTF16.isLeadSurrogate(first), take("\\"), take("u") {
        let second = try codeUnit()
        if UTF16.isTrailSurrogate(second) {
          return UTF16.decode(UTF16.EncodedScalar([first, second]))
        }
      }
      throw error("incomplete surrogate pair")
    default: throw error("unknown escape sequence")
    }
  }

  private mutating func codeUnit() throws(JSONError) -> UInt16 {
    var unit: UInt16 = 0
    for _ in 0..<4 {
      guard let byte = next, let digit = Character(Unicode.Scalar(byte)).hexDigitValue else {
        throw error("escape sequence without four hexadecimal digits")
      }
      offset += 1
      unit = unit << 4 | UInt16(digit)
    }
    return unit
  }
}

extension JSONObject {
  /// Parses a JSON object. Returns nil unless the bytes are exactly one valid object.
  public init?(parsing bytes: [UInt8]) {
    guard case .object(let object) = try? JSONValue(parsing: bytes) else { return nil }
    self = object
  }
}
