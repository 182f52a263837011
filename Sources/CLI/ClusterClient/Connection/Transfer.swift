import Base
import Messages
import RPC
import Terminal

/// The timeouts of a command's calls: fixed for small calls, and growing with size for transfers.
package struct CallTimeouts: Sendable, Equatable {
  /// The user's `--timeout`, which applies to every call.
  let chosenSeconds: Int?

  package static let smallSeconds = 30
  static let transferBaseSeconds = 120
  /// The lowest transfer rate, in bytes per second, that does not time out.
  static let slowestBytesPerSecond: UInt64 = 128 << 10
  static let longestSeconds = 3600

  package init(chosenSeconds: Int? = nil) { self.chosenSeconds = chosenSeconds }

  package var small: Duration { .seconds(chosenSeconds ?? Self.smallSeconds) }

  package func transfer(sizeBytes: UInt64) -> Duration {
    if let chosenSeconds { return .seconds(chosenSeconds) }
    let extra = min(sizeBytes / Self.slowestBytesPerSecond, UInt64(Self.longestSeconds))
    return .seconds(min(Self.longestSeconds, Self.transferBaseSeconds + Int(extra)))
  }
}

extension ClientCall {
  /// Sends the file at `path` as raw bytes on this RPC call, and then ends the call's sending side.
  /// `sizeBytes` is the size that the file must have.
  ///
  /// - Throws: `DiskError`, `RPCError`, or a `CommandFailure` if the size of the file changed.
  package func sendFile(
    _ path: String, sizeBytes: UInt64
  ) async throws {
    let reader = try FileReader(path)
    var sent: UInt64 = 0
    while true {
      try Task.checkCancellation()
      let piece = try reader.next(FileReader.pieceBytes)
      if piece.isEmpty { break }
      sent += UInt64(piece.count)
      guard sent <= sizeBytes else { break }
      try await send(bulk: piece)
    }
    guard sent == sizeBytes else {
      cancel()
      throw CommandFailure(
        .badInput, "\(printable(path)) changed while it was being sent",
        advice: "run the command again",
        code: "FILE_CHANGED")
    }
    try await finishSending()
  }

  /// Receives the header message that precedes a file's raw bytes. Throws if the reply is empty.
  package func receiveHeader() async throws -> Reply {
    guard let header = try await receiveMessage() else {
      throw RPCError(.dataLoss, "the reply is empty")
    }
    return header
  }

  /// Receives a file of `count` bytes on this RPC call, and passes each piece to `take`, so that
  /// the file need not fit into memory. Throws if the pieces do not add up to `count`.
  package func receiveFile(count: UInt64, _ take: ([UInt8]) async throws -> Void) async throws {
    var received: UInt64 = 0
    while received < count {
      guard let part = try await receive(), case .bulk(let piece) = part else {
        throw RPCError(.dataLoss, "got \(received) bytes instead of the announced \(count)")
      }
      received += UInt64(piece.count)
      guard received <= count else {
        throw RPCError(.dataLoss, "got more than the announced \(count) bytes")
      }
      try await take(piece)
    }
  }
}

/// Checks that the received bytes are those that the owner stored.
func checkDigest(
  _ digest: [UInt8], of metadata: FileMetadata, fileID: FileID
) throws(CommandFailure) {
  // Metadata that could not be decrypted have no digest. The file's own MAC was checked.
  guard !metadata.fileDigest.isEmpty else { return }
  guard digest == metadata.fileDigest else {
    throw CommandFailure(
      .inputOutput,
      "file \(fileID): the SHA-256 is \(digest.hex), but the owner stored "
        + "\(metadata.fileDigest.hex)",
      advice: "the file was changed in transit; check the daemons' logs", code: "DIGEST_MISMATCH"
    )
  }
}
