import Base
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

extension Bulk {
  /// Returns the content of the file at `path`. Sending it throws a `DiskError`, or a
  /// `CommandFailure` unless the file has `sizeBytes`.
  package static func file(_ path: String, sizeBytes: UInt64) -> Bulk {
    Bulk { write in
      let reader = try FileReader(path)
      var sent: UInt64 = 0
      while true {
        try Task.checkCancellation()
        let piece = try reader.next(FileReader.pieceBytes)
        sent += UInt64(piece.count)
        if piece.isEmpty || sent > sizeBytes { break }
        try await write(piece)
      }
      guard sent == sizeBytes else {
        throw CommandFailure(
          .badInput, "\(printable(path)) changed while it was being sent",
          advice: "run the command again", code: "FILE_CHANGED")
      }
    }
  }
}

/// Runs `body`, and throws an `RPCError` as a `CommandFailure` that names the action, such as
/// "listing the series".
package func during<Value>(_ action: String, _ body: () async throws -> Value) async throws -> Value
{
  do { return try await body() } catch let error as RPCError {
    throw CommandFailure(error, during: action)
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
