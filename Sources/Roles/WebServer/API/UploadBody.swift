import Base
import HTTP

/// Reads a request's body in portions of chosen lengths.
struct UploadBody {
  private let body: HTTPBody
  private var buffered: ArraySlice<UInt8> = []

  private static let maximumLineBytes = 4 << 20
  private static let cutOff = Problem(
    400, "The body ends inside a file.", advice: "The files before it may be stored.")

  init(_ body: HTTPBody) { self.body = body }

  /// Reads the next line as JSON, or returns nil at the end of the body.
  mutating func line() async throws -> JSONValue? {
    if buffered.isEmpty, try await !fill() { return nil }
    var line: [UInt8] = []
    repeat {
      let text = buffered.prefix { $0 != UInt8(ascii: "\n") }
      line += text
      buffered = buffered.dropFirst(text.count)
      guard buffered.popFirst() == nil, line.count <= Self.maximumLineBytes else { break }
    } while try await fill()
    guard line.count <= Self.maximumLineBytes, let value = try? JSONValue(parsing: line) else {
      throw Problem(400, "Without 'name', a line of JSON must come before each file.")
    }
    return value
  }

  /// Returns the next `count` bytes, which stay unread.
  mutating func peek(count: Int) async throws -> [UInt8] {
    while buffered.count < count {
      guard try await fill() else { throw Self.cutOff }
    }
    return Array(buffered.prefix(count))
  }

  /// Reads 1 to `limit` bytes.
  mutating func read(limit: Int) async throws -> [UInt8] {
    if buffered.isEmpty, try await !fill() { throw Self.cutOff }
    defer { buffered = buffered.dropFirst(limit) }
    return Array(buffered.prefix(limit))
  }

  mutating func skip(count: UInt64) async throws {
    var left = count
    while left > 0 { left -= UInt64(try await read(limit: Int(clamping: left)).count) }
  }

  /// Adds the next piece to the buffer. Returns false at the end of the body.
  private mutating func fill() async throws -> Bool {
    guard let piece = try await body.next() else { return false }
    buffered = (buffered.isEmpty ? piece : Array(buffered) + piece)[...]
    return true
  }
}
