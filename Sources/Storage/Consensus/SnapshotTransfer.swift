import Base
import Glibc
import Messages
import RPC
import Raft

/// Sends a snapshot to a node that needs compacted log entries.
struct SnapshotSender {
  let from: NodeID
  let to: NodeID
  let channel: Channel

  private static let pieceBytes = 512 << 10
  private static let timeout = Duration.seconds(3600)

  /// - Returns: the installed index, or nil if the receiver did not need the snapshot.
  func send(_ path: String, base: LogBase, term: Term) async throws -> Index? {
    let (size, digest) = try await offload { try SnapshotFile.digest(of: path) }
    let header = RaftSnapshotHeader(
      from: from.name, to: to.name, term: term, logBase: MessageCodec.encode(base), sizeBytes: size,
      digest: digest)
    let call = try await channel.open(
      ConsensusMethods.installSnapshot, CallOptions(timeout: Self.timeout))
    try await call.send(header)
    let file = try SystemDisk().open(path, mode: .readOnly)
    var offset: UInt64 = 0
    while offset < size {
      let position = offset
      let piece = try await offload {
        try SnapshotFile.read(file, at: position, count: Self.pieceBytes)
      }
      guard !piece.isEmpty else { break }
      try await call.send(bulk: piece)
      offset += UInt64(piece.count)
    }
    try await call.finishSending()
    let reply = try await call.receiveOnly()
    return reply.installed ? reply.index : nil
  }
}

/// Reads the file of a state in pieces.
public enum SnapshotFile {
  /// Returns fewer bytes at the end of the file.
  public static func read(_ file: any DiskFile, at offset: UInt64, count: Int) throws -> [UInt8] {
    var buffer = [UInt8](repeating: 0, count: count)
    let found = try buffer.withUnsafeMutableBytes { try file.read(into: $0, at: offset) }
    return Array(buffer.prefix(found))
  }

  /// The digest is SHA-256.
  public static func digest(of path: String) throws -> (sizeBytes: UInt64, digest: [UInt8]) {
    let file = try SystemDisk().open(path, mode: .readOnly)
    let size = try file.sizeBytes()
    var digest = SHA256Hasher()
    var offset: UInt64 = 0
    while offset < size {
      let piece = try read(file, at: offset, count: 1 << 20)
      guard !piece.isEmpty else { break }
      digest.update(piece)
      offset += UInt64(piece.count)
    }
    return (size, digest.finalize())
  }
}

/// Receives a snapshot into a durable file, and verifies its size and digest.
struct SnapshotReceiver {
  let path: String

  func receive(
    _ call: ServerCall<RaftSnapshotHeader, RaftSnapshotReply>, _ header: RaftSnapshotHeader,
    maximumBytes: UInt64
  ) async throws {
    guard header.sizeBytes <= maximumBytes else {
      throw RPCError(
        .invalidArgument, "the snapshot has \(header.sizeBytes) bytes, the limit is \(maximumBytes)"
      )
    }
    let path = path
    unlink(path)
    do {
      let file = try await offload { try SystemDisk().open(path, mode: .createNew) }
      var digest = SHA256Hasher()
      var size: UInt64 = 0
      while let bytes = try await call.receivePiece() {
        guard size + UInt64(bytes.count) <= header.sizeBytes else {
          throw RPCError(.invalidArgument, "the snapshot is longer than announced")
        }
        let position = size
        try await offload {
          try bytes.withUnsafeBytes { try file.write($0, at: position) }
        }
        digest.update(bytes)
        size += UInt64(bytes.count)
      }
      guard size == header.sizeBytes, digest.finalize() == header.digest else {
        throw RPCError(.digestMismatch, "the snapshot does not match its announced size and digest")
      }
      try await offload { try file.synchronize() }
    } catch {
      unlink(path)
      throw error
    }
  }
}
