import Messages
import SiteMessages

/// A confined reader's connection to its daemon while it unpacks one archive or compressed file.
package struct UnpackChannel {
  package static let pieceBytes = 128 << 10

  package let job: UnpackJob
  let socket: ReaderSocket

  /// Fetches at most ``pieceBytes`` of the packed input from the daemon. Returns no bytes at its
  /// end.
  package func read(at offset: UInt64) throws -> [UInt8] {
    guard offset < job.inputBytes else { return [] }
    try socket.send(UnpackEvent(step: .read, offset: offset))
    let (_, bytes): (Empty, [UInt8]) = try socket.receive(maximumBulkBytes: Self.pieceBytes)
    return bytes
  }

  /// Sends the next piece of an unpacked file to the daemon, at most ``pieceBytes``.
  package func write(_ bytes: ArraySlice<UInt8>) throws {
    try socket.send(UnpackEvent(step: .content), bulk: Array(bytes))
  }

  package func endEntry(_ step: UnpackStep, path: [UInt8], linkTarget: [UInt8] = []) throws {
    try socket.send(UnpackEvent(step: step, path: path, linkTarget: linkTarget))
  }
}
