import Base
import ImagePipeline
import Messages
import RPC
import Terminal

extension Remote {
  /// The file size assumed for the timeout, because the real size is unknown before the reply.
  private static let expectedBytes: UInt64 = 256 << 20

  /// Fetches a file through the user's daemon, writes it to `destination`, and verifies its
  /// SHA-256. Returns the header with the file's size and metadata.
  ///
  /// `relay` also gets each piece of the file as it arrives, before the SHA-256 is verified.
  package func download(
    _ request: GetFileRequest, to destination: OriginalSink.Destination,
    relay: (GetFileHeader, [UInt8]) async throws -> Void = { _, _ in }
  ) async throws -> GetFileHeader {
    let id = try FileID(received: request.fileID)
    // A retry with another daemon reuses the sink, because standard output cannot be rewound.
    var openSink: OriginalSink?
    var writtenBytes = 0
    return try await stream(
      ImageUserMethods.getFile, request, timeout: timeouts.transfer(sizeBytes: Self.expectedBytes)
    ) { call in
      let header = try await call.receiveHeader()
      let sink =
        try openSink
        ?? OriginalSink(
          destination, metadata: header.metadata ?? FileMetadata(), fileID: id)
      openSink = sink
      var receivedBytes = 0
      try await call.receiveFile(count: header.fileBytes) { piece in
        receivedBytes += piece.count
        guard receivedBytes > writtenBytes else { return }
        let new = Array(piece.suffix(receivedBytes - writtenBytes))
        writtenBytes = receivedBytes
        try sink.append(new)
        // A refusal by the next receiver must not make this call start again.
        do { try await relay(header, new) } catch {
          throw CommandFailure(error, during: "sending \(id)")
        }
      }
      // Wait for the end of the call: only then all shadows were valid.
      guard try await call.receive() == nil else {
        throw RPCError(.internalError, "got more data than announced")
      }
      try sink.finish()
      return header
    }
  }
}

/// Downloads many files with few calls.
package struct Downloads {
  private let user: Remote
  private var waiting: ArraySlice<(id: FileID?, path: String)>
  private var done: Set<String> = []
  private let replacing: Bool
  /// Whether to fetch the pseudonymised form of the files, which researchers get.
  package var isPseudonymised = false
  private let maximumAgeMilliseconds: UInt64

  private static let filesAtOnce = 200

  /// Plans the downloads. A file without an id, which a damaged listing can have, fails alone.
  package init(
    _ files: [(id: FileID?, path: String)], from user: Remote, replacing: Bool = false,
    maximumAgeMilliseconds: UInt64 = 0
  ) {
    waiting = files[...]
    self.user = user
    self.replacing = replacing
    self.maximumAgeMilliseconds = maximumAgeMilliseconds
  }

  /// Downloads the files in order to their paths. Calls `report` with each file's index and its
  /// failure, or nil for a success. Throws if the cluster does not answer, because each further
  /// file would also time out.
  package mutating func run(on output: Output, _ report: (Int, CommandFailure?) -> Void)
    async throws
  {
    let files = waiting
    let progress = ProgressLine(output)
    defer { progress.end() }
    for (index, file) in files.enumerated() {
      try Task.checkCancellation()
      if index > 0, done.isEmpty { progress.show("\(index) of \(files.count) files") }
      do {
        guard let id = file.id else { throw RPCError(.notStored, "the file has no valid id") }
        try await fetch(id, to: file.path)
        report(index, nil)
      } catch {
        let failure = CommandFailure(error, during: "downloading \(file.id?.shortID ?? "a file")")
        if failure.status == .interrupted
          || failure.isUnanswered && failure.reason != .notEnoughShadows
        {
          throw failure
        }
        report(index, failure)
      }
    }
  }

  /// Downloads one file, unless that is done already. Also fetches the next files in the same call.
  private mutating func fetch(_ id: FileID, to path: String) async throws {
    waiting = waiting.drop { $0.path != path }
    if !done.contains(path), waiting.count > 1 { await fetchAhead() }
    if done.remove(path) != nil { return }
    _ = try await user.download(
      GetFileRequest(
        fileID: id.bytes, maximumAgeMilliseconds: maximumAgeMilliseconds,
        pseudonymised: isPseudonymised),
      to: .file(path, replacing: replacing))
  }

  /// Downloads the next waiting files in one call, and stops silently at the first failure. The
  /// caller then requests the failed file alone, which gives its error.
  private mutating func fetchAhead() async {
    let files = waiting.prefix(Self.filesAtOnce).compactMap { id, path in id.map { (id: $0, path) }
    }
    let ids = files.map(\.id.bytes)
    guard
      let call = try? await user.open(
        ImageUserMethods.getFile, timeout: user.timeouts.transfer(sizeBytes: 256 << 20))
    else { return }
    defer { call.cancel() }
    do {
      try await call.sendLast(
        GetFileRequest(
          fileID: ids[0], maximumAgeMilliseconds: maximumAgeMilliseconds,
          furtherIDs: Array(ids.dropFirst()), pseudonymised: isPseudonymised))
      for (id, path) in files {
        guard let header = try await call.receiveMessage(), header.fileID == id.bytes else {
          return
        }
        let sink = try OriginalSink(
          .file(path, replacing: replacing), metadata: header.metadata ?? FileMetadata(), fileID: id
        )
        try await call.receiveFile(count: header.fileBytes) { try sink.append($0) }
        try sink.finish()
        done.insert(path)
      }
    } catch {}
  }
}
