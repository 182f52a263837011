/// An error that says that bytes are malformed, and that can be created from a text. Each user of a
/// ``ByteReader`` chooses such a type for the reader's errors.
public protocol MalformedBytesError: Error {
  init(malformed text: String)
}

/// Reads big-endian numbers and strings from an array of bytes. A read beyond the end throws.
public struct ByteReader<Failure: MalformedBytesError> {
  @usableFromInline let source: [UInt8]
  @usableFromInline var position = 0

  public init(_ source: [UInt8]) { self.source = source }

  public var remaining: Int { source.count - position }

  /// Returns the next `count` bytes without copying them. Throws if fewer remain.
  public mutating func slice(_ count: Int) throws(Failure) -> ArraySlice<UInt8> {
    guard count >= 0, count <= remaining else {
      throw Failure(malformed: "\(count) bytes expected, \(remaining) left")
    }
    defer { position += count }
    return source[position..<position + count]
  }

  public mutating func bytes(_ count: Int) throws(Failure) -> [UInt8] { Array(try slice(count)) }

  public mutating func byte() throws(Failure) -> UInt8 { try integer(UInt8.self) }

  @inlinable public mutating func integer<Integer: FixedWidthInteger>(
    _: Integer.Type
  ) throws(Failure) -> Integer {
    guard let value = Integer(bigEndian: source, at: position) else {
      throw Failure(malformed: "\(Integer.bitWidth / 8) bytes expected, \(remaining) left")
    }
    position += Integer.bitWidth / 8
    return value
  }

  /// Reads a string: its length in one byte, then UTF-8.
  public mutating func short() throws(Failure) -> String {
    let content = try bytes(Int(try byte()))
    guard let text = String(validating: content, as: UTF8.self) else {
      throw Failure(malformed: "a name that is not UTF-8")
    }
    return text
  }
}

extension [UInt8] {
  /// Appends a string as ``ByteReader/short()`` reads it: its length in one byte, then at most 255
  /// bytes of UTF-8.
  public mutating func append(short text: String) {
    let content = Array(text.utf8)
    precondition(content.count <= 255, "a name of \(content.count) bytes")
    append(UInt8(content.count))
    self += content
  }
}
