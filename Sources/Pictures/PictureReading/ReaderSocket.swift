import Base
import Glibc
import Messages

/// One end of the socket between a daemon and a reader. A frame has the lengths of message and bulk
/// (BE32 each), the message, and the bulk.
struct ReaderSocket {
  enum Failure: Error {
    case closed
    /// A frame is too large or cannot be decoded.
    case malformed
  }

  let descriptor: Int32
  /// A function that runs while a transfer is incomplete, also after a timeout of the socket. An
  /// error ends the transfer.
  var whileWaiting: () throws -> Void = {}

  /// The size limit of a message: more than 64 canvases with their outputs.
  private static let maximumMessageBytes = 2 << 20
  /// The size below which a bulk is copied behind its message, so that the other process wakes only
  /// once.
  private static let joinedBytes = 64 << 10

  func send(_ message: some WireMessage, bulk: [UInt8] = []) throws {
    let text = message.encoded()
    var lengths: [UInt8] = []
    lengths.append(bigEndian: UInt32(text.count))
    lengths.append(bigEndian: UInt32(bulk.count))
    for part in bulk.count < Self.joinedBytes ? [lengths + text + bulk] : [lengths + text, bulk] {
      try part.withUnsafeBytes { bytes in
        try transfer(bytes.count) {
          Glibc.send(descriptor, bytes.baseAddress! + $0, bytes.count - $0, Int32(MSG_NOSIGNAL))
        }
      }
    }
  }

  func receive<Message: WireMessage>(maximumBulkBytes: Int) throws -> (Message, bulk: [UInt8]) {
    let lengths = try next(8)
    guard let textBytes = UInt32(bigEndian: lengths, at: 0), textBytes <= Self.maximumMessageBytes,
      let bulkBytes = UInt32(bigEndian: lengths, at: 4), bulkBytes <= maximumBulkBytes,
      case let text = try next(Int(textBytes)), let message = try? Message(decoding: text)
    else { throw Failure.malformed }
    return (message, try next(Int(bulkBytes)))
  }

  /// Whether a frame or the end of the stream has arrived before the socket's timeout.
  var isReadable: Bool {
    var first: UInt8 = 0
    return recv(descriptor, &first, 1, Int32(MSG_PEEK)) >= 0 || ![EAGAIN, EINTR].contains(errno)
  }

  private func next(_ count: Int) throws -> [UInt8] {
    try [UInt8](unsafeUninitializedCapacity: count) { bytes, filled in
      try transfer(count) { read(descriptor, bytes.baseAddress! + $0, count - $0) }
      filled = count
    }
  }

  private func transfer(_ count: Int, _ call: (_ done: Int) -> Int) throws {
    var done = 0
    while done < count {
      let moved = call(done)
      guard moved > 0 || moved < 0 && [EAGAIN, EINTR].contains(errno) else { throw Failure.closed }
      done += max(0, moved)
      if done < count { try whileWaiting() }
    }
  }
}
