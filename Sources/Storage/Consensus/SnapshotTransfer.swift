import Base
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

  /// Sends the snapshot file.
  ///
  /// - Returns: the installed index, or nil if the receiver did not need the snapshot.
  func send(_ path: String, base: LogBase, term: Term) async throws -> Index? {
    let (digest, size) = try await blocking { try Runtime.disk.digest(of: path) }
    let header = RaftSnapshotHeader(
      from: from.name, to: to.name, term: term, logBase: MessageCodec.encode(base), sizeBytes: size,
      digest: digest)
    let call = try await channel.open(
      ConsensusMethods.installSnapshot, CallOptions(timeout: Self.timeout))
    try await call.send(header)
    let file = try await blocking { try FileReader(path) }
    while case let piece = try await blocking({ try file.next(Self.pieceBytes) }), !piece.isEmpty {
      try await call.send(bulk: piece)
    }
    try await call.finishSending()
    let reply = try await call.receiveOnly()
    return reply.installed ? reply.index : nil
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
    try? await blocking { try Runtime.disk.remove(path) }
    do {
      let file = try await blocking { try Runtime.disk.open(path, mode: .createNew) }
      var digest = SHA256Hasher()
      var size: UInt64 = 0
      while let bytes = try await call.receivePiece() {
        guard size + UInt64(bytes.count) <= header.sizeBytes else {
          throw RPCError(.invalidArgument, "the snapshot is longer than announced")
        }
        let position = size
        try await blocking {
          try bytes.withUnsafeBytes { try file.write($0, at: position) }
        }
        digest.update(bytes)
        size += UInt64(bytes.count)
      }
      guard size == header.sizeBytes, digest.finalize() == header.digest else {
        throw RPCError(.digestMismatch, "the snapshot does not match its announced size and digest")
      }
      try await blocking { try file.synchronize() }
    } catch {
      try? await blocking { try Runtime.disk.remove(path) }
      throw error
    }
  }
}
