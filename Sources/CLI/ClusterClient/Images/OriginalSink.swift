import Base
import Glibc
import Messages
import SiteMessages
import Terminal

/// Receives a downloaded file in pieces, writes it to its destination, and verifies its SHA-256.
/// Only the receiving task may use it.
package final class OriginalSink {
  package enum Destination: Equatable {
    case nowhere
    case standardOutput
    /// A file at this path. Unless `replacing`, an existing file is kept, and different content in
    /// it is an error.
    case file(String, replacing: Bool)
  }

  private let destination: Destination
  private let metadata: FileMetadata
  private let fileID: FileID
  private let file: AtomicFile?
  private let running = RunningDigest()

  package init(
    _ destination: Destination, metadata: FileMetadata, fileID: FileID
  ) throws(DiskError) {
    self.destination = destination
    self.metadata = metadata
    self.fileID = fileID
    if case .file(let path, _) = destination {
      file = try AtomicFile(path)
    } else {
      file = nil
    }
  }

  package func append(_ piece: [UInt8]) throws(DiskError) {
    running.update(piece)
    try file?.write(piece)
    if destination == .standardOutput {
      do {
        try writeAll(piece, to: STDOUT_FILENO, path: "standard output")
      } catch {
        // The reader may close the pipe early: 'sfmedir get ... -o - | head'.
        if error.code == EPIPE { exit(128 + SIGPIPE) }
        throw error
      }
    }
  }

  /// Ends a download: throws unless the received bytes have the SHA-256 in the file's metadata, if
  /// that has one. If the destination is a path, then gives the temporary file that name.
  ///
  /// With `replacing`, an existing file at the path is overwritten. Otherwise it stays, and the
  /// function throws if its content differs.
  package func finish() throws {
    let digest = running.finish()
    try checkDigest(digest, of: metadata, fileID: fileID)
    if case .file(let path, let replacing) = destination, let file {
      try Self.name(file, path, digest: digest, replacing: replacing)
    }
  }

  private static func name(
    _ file: AtomicFile, _ path: String, digest: [UInt8], replacing: Bool
  ) throws {
    do {
      try file.commit(replacing: replacing)
    } catch {
      guard error.code == EEXIST else { throw error }
      if let there = try? Runtime.disk.digest(of: path).digest, there == digest { return }
      throw CommandFailure(
        .inputOutput, "\(printable(path)) exists with different content and was not overwritten",
        advice: "move it, or choose another destination", code: "FILE_EXISTS")
    }
  }
}
