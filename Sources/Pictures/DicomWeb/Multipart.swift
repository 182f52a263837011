import Base
import Dicom

/// Writes the boundaries and part headers of a multipart/related body (RFC 2387).
public struct MultipartWriter: Sendable {
  private let boundary = Runtime.entropy.bytes(16).hex

  public init() {}

  public func contentType(of parts: String) -> String {
    "multipart/related; type=\"\(parts)\"; boundary=\(boundary)"
  }

  /// Returns the boundary and the header fields that precede the bytes of a part.
  ///
  /// - Parameters:
  ///   - type: the part's Content-Type.
  ///   - location: the part's URL, for Content-Location.
  ///   - sizeBytes: the part's Content-Length, or nil to omit that field.
  public func start(type: String, location: String, sizeBytes: UInt64?) -> [UInt8] {
    let length = sizeBytes.map { "Content-Length: \($0)\r\n" } ?? ""
    let fields = "Content-Type: \(type)\r\nContent-Location: \(location)\r\n"
    return Array("--\(boundary)\r\n\(fields)\(length)\r\n".utf8)
  }

  /// The line break that follows the bytes of a part.
  public var separator: [UInt8] { [13, 10] }
  public var end: [UInt8] { Array("--\(boundary)--\r\n".utf8) }
}

/// Splits a multipart body into its parts while it arrives (RFC 2046, section 5.1). It passes the
/// content on in pieces, and buffers at most the header fields of one part.
public struct MultipartReader: Sendable {
  public enum Event: Equatable, Sendable {
    /// A part begins. Its media type is nil if the part states none.
    case start(type: MediaType?)
    case bytes(ArraySlice<UInt8>)
    case end
  }

  /// The error that a multipart body is malformed.
  public struct Defect: Error, Equatable {
    public let rule: String

    public init(rule: String) { self.rule = rule }
  }

  private enum State { case preamble, delimiter, fields, content, epilogue }

  private let delimiter: [UInt8]
  private var state = State.preamble
  /// The unparsed bytes. They begin with a line break, because the first delimiter has none before
  /// it.
  private var rest: ArraySlice<UInt8> = [13, 10]

  private static let maximumFieldBytes = 16 << 10

  /// Creates a reader for a body with this boundary, or returns nil unless the boundary has 1 to
  /// 256 bytes. Some clients exceed the 70 characters of the RFC.
  public init?(boundary: String) {
    guard (1...256).contains(boundary.utf8.count) else { return nil }
    delimiter = Array("\r\n--\(boundary)".utf8)
  }

  public mutating func add(_ piece: [UInt8]) {
    if state != .epilogue { rest = rest.isEmpty ? piece[...] : (Array(rest) + piece)[...] }
  }

  /// Parses the bytes that were added so far, and returns the next event: the start of a part, a
  /// piece of its content, or its end. Returns nil if the reader needs more bytes or the multipart
  /// body has ended.
  public mutating func next() throws(Defect) -> Event? {
    while true {
      switch state {
      case .epilogue: return nil
      case .preamble, .content:
        let offset = rest.firstOffset(of: delimiter)
        let bytes = rest.prefix(offset ?? max(0, rest.count - delimiter.count))
        rest = rest.dropFirst(bytes.count)
        if state == .content, !bytes.isEmpty { return .bytes(bytes) }
        // The next two bytes show whether the part has really ended.
        guard offset != nil, rest.count >= delimiter.count + 2 else { return nil }
        rest = rest.dropFirst(delimiter.count)
        guard rest.starts(with: "--".utf8) || [9, 13, 32].contains(rest.first) else {
          throw Defect(rule: "a boundary is followed by other text")
        }
        if exchange(&state, with: .delimiter) == .content { return .end }
      case .delimiter: state = rest.starts(with: "--".utf8) ? .epilogue : .fields
      case .fields:
        guard let length = rest.prefix(Self.maximumFieldBytes).firstOffset(of: [13, 10, 13, 10])
        else {
          if rest.count < Self.maximumFieldBytes { return nil }
          throw Defect(rule: "the fields of a part have no end")
        }
        let lines = rest.prefix(length).split(separator: 10).map {
          String(decoding: $0, as: UTF8.self).lowercased()
        }
        rest = rest.dropFirst(length + 4)
        state = .content
        let name = "content-type:"
        return .start(
          type: lines.first { $0.hasPrefix(name) }.map { MediaType($0.dropFirst(name.count)) })
      }
    }
  }

  /// Throws if the body has ended before its last boundary. Call it after the last event.
  public func finish() throws(Defect) {
    guard state == .epilogue else { throw Defect(rule: "the body ends before its last boundary") }
  }
}
