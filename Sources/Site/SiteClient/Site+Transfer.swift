import Base
import Messages
import RPC
import SiteMessages

/// Moving attachments and removed files to another cluster (docs/formats/export.md#attachmentscsv).
extension Site {
  /// Returns the attachments that no listing of files has.
  package func attachments() async throws -> [CarriedPart] {
    try await replies(
      to: ImageOwnerMethods.exportAttachments, Empty(), seconds: CallTimeouts.longestSeconds)
  }

  /// Passes the original of a removed file to the function that `begin` returns. `begin` is called
  /// again if the download starts again.
  package func download(removed id: [UInt8], _ begin: () throws -> ([UInt8]) throws -> Void)
    async throws
  {
    try await stream(
      ImageOwnerMethods.exportRemovedFile, RemovedFileRequest(fileID: id),
      seconds: CallTimeouts.longestSeconds
    ) { call in
      let count = try await call.header().fileBytes
      let write = try begin()
      try await call.copy(count: count) { try write($0) }
      guard try await call.receive() == nil else {
        throw RPCError(.internalError, "got more data than announced")
      }
    }
  }

  /// Imports attachments whose subjects are the SHA-256 digests of files.
  package func take(_ items: [Carried]) async throws -> [TargetOutcome] {
    var outcomes: [TargetOutcome] = []
    for part in items.calls(sizeBytes: { $0.encodedByteCount }) {
      let request = CarriedImport(command: command.bytes, items: part)
      outcomes += try await change(ImageOwnerMethods.importAttachments, request, count: part.count)
    }
    return outcomes
  }

  /// Says that the studies of these files have all their protections.
  package func finishImport(of digests: [[UInt8]]) async throws {
    for part in digests.calls() {
      let request = FinishedImport(command: command.bytes, fileDigests: part)
      _ = try await change(ImageOwnerMethods.finishImport, request, count: part.count)
    }
  }
}
