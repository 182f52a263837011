import Base
import Foundation

/// A message between a participant's daemon and `sfmedir-trainer`, the confined process that trains
/// for it.
///
/// On the pipe, a message has the lengths of its two parts (32 bits each, big-endian), then its
/// fields as JSON, and then any raw bytes, such as a network's parameters.
public protocol TrainerMessage: Codable, Sendable, Equatable {
  static var maximumHeaderBytes: Int { get }
}

/// A failure to send or receive a message between a participant and its trainer process.
public enum TrainerPipeError: Error, Sendable, Equatable, CustomStringConvertible {
  case closed
  case tooLarge
  case malformed
  /// A read or write has failed with this `errno` value.
  case failed(code: Int32)

  public var description: String {
    switch self {
    case .closed: "the trainer's pipe is closed"
    case .tooLarge: "a message in the trainer's pipe is too large"
    case .malformed: "a message in the trainer's pipe is malformed"
    case .failed(let code): "the trainer's pipe failed: \(String(cString: strerror(code)))"
    }
  }
}

extension TrainerMessage {
  /// Writes this message to the pipe `descriptor`, followed by the raw bytes `bulk`, such as a
  /// network's parameters. Blocks until the other process takes them or ends. The caller must
  /// ignore SIGPIPE.
  public func write(bulk: [UInt8] = [], to descriptor: Int32) throws(TrainerPipeError) {
    guard let header = try? JSONEncoder().encode(self) else { throw .malformed }
    guard header.count <= Self.maximumHeaderBytes, let bulkBytes = UInt32(exactly: bulk.count)
    else { throw .tooLarge }
    var head: [UInt8] = []
    head.append(bigEndian: UInt32(header.count))
    head.append(bigEndian: bulkBytes)
    head += header
    for part in [head, bulk] {
      try transfer(part.count) { done in
        part[done...].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
      }
    }
  }

  /// Reads one message from the pipe `descriptor`, and the raw bytes that follow it (`bulk`), such
  /// as a network's parameters. Blocks until the other process sends a message or ends. Throws if
  /// there are more raw bytes than `maximumBulkBytes`.
  public static func read(
    from descriptor: Int32, maximumBulkBytes: Int
  ) throws(TrainerPipeError) -> (message: Self, bulk: [UInt8]) {
    func next(_ count: Int) throws(TrainerPipeError) -> [UInt8] {
      var bytes = [UInt8](repeating: 0, count: count)
      try transfer(count) { done in
        bytes.withUnsafeMutableBytes {
          Glibc.read(descriptor, $0.baseAddress! + done, count - done)
        }
      }
      return bytes
    }
    let lengths = try next(8)
    guard let headerBytes = UInt32(bigEndian: lengths, at: 0), headerBytes <= maximumHeaderBytes,
      let bulkBytes = UInt32(bigEndian: lengths, at: 4), bulkBytes <= maximumBulkBytes
    else { throw .tooLarge }
    let header = Data(try next(Int(headerBytes)))
    guard let message = try? JSONDecoder().decode(Self.self, from: header) else { throw .malformed }
    return (message, try next(Int(bulkBytes)))
  }
}

/// Repeats a system call until it has moved `count` bytes.
private func transfer(_ count: Int, _ call: (_ done: Int) -> Int) throws(TrainerPipeError) {
  var done = 0
  while done < count {
    let moved = call(done)
    if moved < 0 && errno == EINTR { continue }
    guard moved > 0 else { throw moved == 0 || errno == EPIPE ? .closed : .failed(code: errno) }
    done += moved
  }
}
