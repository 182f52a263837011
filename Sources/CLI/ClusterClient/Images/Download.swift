import Base
import Cases
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

extension Site {
  /// Fetches a file, writes it to `destination`, and verifies its SHA-256. Returns the header with
  /// the file's size and metadata.
  ///
  /// `relay` also gets each piece of the file as it arrives, before the SHA-256 is verified.
  package func download(
    _ request: GetFileRequest, to destination: OriginalSink.Destination,
    relay: (GetFileHeader, [UInt8]) async throws -> Void = { _, _ in }
  ) async throws -> GetFileHeader {
    let id = try FileID(received: request.fileID)
    var opened: OriginalSink?
    func sink(_ header: GetFileHeader) throws -> OriginalSink {
      let sink =
        try opened
        ?? OriginalSink(destination, metadata: header.metadata ?? FileMetadata(), fileID: id)
      opened = sink
      return sink
    }
    let header = try await download(request) { header, piece in
      try sink(header).append(piece)
      do { try await relay(header, piece) } catch {
        throw CommandFailure(error, during: "sending \(id)")
      }
    }
    try sink(header).finish()
    return header
  }

  /// Downloads files in order to their paths, with few calls. Calls `report` with each file's index
  /// and its header or its failure. A file without an id, which a damaged listing can have,
  /// fails alone. Throws if the cluster does not answer, because each further file would also time
  /// out.
  package func download(
    _ files: [(id: FileID?, path: String)], replacing: Bool = false,
    maximumAgeMilliseconds: UInt64 = 0,
    _ report: (Int, Result<GetFileHeader, CommandFailure>) -> Void
  ) async throws {
    let stream = FileStream(
      files.compactMap(\.id).map { ($0, false) }, from: self,
      maximumAgeMilliseconds: maximumAgeMilliseconds)
    for (index, file) in files.enumerated() {
      try Task.checkCancellation()
      do {
        guard let id = file.id else { throw RPCError(.notStored, "the file has no valid id") }
        let destination = OriginalSink.Destination.file(file.path, replacing: replacing)
        var header = try await stream.next()
        let metadata = header.metadata ?? FileMetadata()
        do {
          let sink = try OriginalSink(destination, metadata: metadata, fileID: id)
          try await stream.copyWhole { try sink.append($0) }
          try sink.finish()
        } catch is RPCError {
          // The call has broken off inside the file. Alone, it gets its own error or a new daemon.
          header = try await download(
            GetFileRequest(fileID: id.bytes, maximumAgeMilliseconds: maximumAgeMilliseconds),
            to: destination)
        }
        report(index, .success(header))
      } catch {
        let failure = CommandFailure(error, during: "downloading \(file.id?.shortID ?? "a file")")
        if failure.status == .interrupted
          || failure.isUnanswered && failure.reason != .notEnoughShadows
        {
          throw failure
        }
        report(index, .failure(failure))
      }
    }
    await stream.finish()
  }
}
