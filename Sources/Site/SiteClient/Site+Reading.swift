import Base
import Cases
import Messages
import RPC
import SiteMessages

/// Reading files and frames, and searching by a picture.
extension Site {
  package typealias FileCall = ResumingCall<GetFileRequest, GetFileHeader>
  package typealias FrameCall = ResumingCall<GetFrameRequest, FrameReply>
  package typealias PixelsCall = ResumingCall<GetPixelsRequest, PixelsHeader>
  package typealias SearchCall = ClientCall<QueryImagesHeader, QueryReply>

  private static let maximumSummaryBytes = 16 << 20

  private func stated(_ request: GetFileRequest) -> GetFileRequest {
    var request = request
    request.purpose = purpose
    request.recent = isServer
    request.frozen = readsFrozen
    return request
  }

  /// Starts to fetch files, and returns the call and the first header. That file's bytes follow.
  package func file(_ request: GetFileRequest) async throws -> (FileCall, GetFileHeader) {
    let all = stated(request)
    let call = try await FileCall(
      isSameItem: { $0.announcesSameBytes(as: $1) },
      open: { item in
        var rest = all
        if item > 0 {
          rest.fileID = all.furtherIDs.dropFirst(item - 1).first ?? []
          rest.furtherIDs = Array(all.furtherIDs.dropFirst(item))
        }
        let id = rest.fileID
        return try await stream(
          ImageUserMethods.getFile, rest, seconds: CallTimeouts.longestSeconds
        ) { ($0, try await $0.header(of: id)) }
      })
    return (call, call.header)
  }

  /// Fetches one file, and passes each of its pieces to `write` once, also if `write` is slow or
  /// another daemon takes over.
  package func download(
    _ request: GetFileRequest, _ write: (GetFileHeader, [UInt8]) async throws -> Void
  ) async throws -> GetFileHeader {
    let (call, header) = try await file(request)
    defer { call.cancel() }
    try await call.copy(count: header.fileBytes) { try await write(header, $0) }
    // Wait for the end of the call: only then all shadows were valid.
    try await call.finish()
    return header
  }

  /// Starts to fetch a rendered frame, and returns the call and the header. The bytes follow.
  package func frame(_ request: GetFrameRequest) async throws -> (FrameCall, FrameReply) {
    let call = try await FrameCall(
      isSameItem: { $0.encoded() == $1.encoded() },
      open: { _ in
        var stated = request
        stated.purpose = purpose
        return try await stream(ImageUserMethods.getFrame, stated, seconds: 600) {
          ($0, try await $0.header())
        }
      })
    return (call, call.header)
  }

  /// Starts to fetch the pixel data of frames, and returns the call and the first header.
  package func pixels(_ request: GetPixelsRequest) async throws -> (PixelsCall, PixelsHeader) {
    let call = try await PixelsCall(
      isSameItem: { $0.encoded() == $1.encoded() },
      open: { item in
        var rest = request
        rest.frameNumbers = Array(request.frameNumbers.dropFirst(item))
        return try await stream(ImageUserMethods.getPixels, rest, seconds: 600) {
          ($0, try await $0.header())
        }
      })
    return (call, call.header)
  }

  // MARK: Searches

  /// Searches for similar cases, and passes each result to `handle` once, in the order of the
  /// ranking. If a result's `fileBytes` is not 0, `handle` must read that many bytes from the call.
  ///
  /// - Parameters:
  ///   - query: the query's file, unless the header names a stored one.
  ///   - prepare: runs before the search is repeated, perhaps at a daemon that lacks the examples.
  @discardableResult package func search(
    _ header: QueryImagesHeader, query: Bulk?,
    beforeRepeating prepare: () async throws -> Void = {},
    _ handle: (QueryResult, SearchCall) async throws -> Void
  ) async throws -> QuerySummary {
    var request = header
    request.purpose = purpose
    // The sizes of the originals are not known yet: allow 16 MiB for each.
    let originals = header.withFiles || header.withPreviews ? UInt64(header.count) : 0
    let seconds = CallTimeouts.seconds(for: header.fileBytes.addingClamped(originals << 24))
    var handled: [[UInt8]] = []
    return try await stream(
      ImageUserMethods.queryImages, request, bulk: query, seconds: seconds, beforeRepeating: prepare
    ) { call in
      // A daemon that takes over sends all results again.
      var repeated = handled[...]
      var summary = QuerySummary()
      while let reply = try await call.receiveMessage() {
        if case .summary(let received) = reply.content { summary = received }
        guard case .result(let result) = reply.content else { continue }
        guard let expected = repeated.popFirst() else {
          guard handled.count < header.count else {
            throw RPCError(.internalError, "the user's daemon has sent too many results")
          }
          try await handle(result, call)
          handled.append(result.fileID)
          continue
        }
        guard result.fileID == expected else {
          throw RPCError(.aborted, "the user's daemon was lost, and the ranking has changed since")
        }
        try await call.copy(count: result.fileBytes) { _ in }
      }
      noteOutage(asOf: Timestamp(nonzero: summary.asOfMilliseconds))
      return summary
    }
  }

  /// Has the user's daemon keep the file of a query, and returns the id that searches can name.
  package func keep(query: Bulk, sizeBytes: UInt64) async throws -> [UInt8] {
    try await stream(
      ImageUserMethods.keepQuery, KeepQueryHeader(fileBytes: sizeBytes), bulk: query,
      seconds: CallTimeouts.seconds(for: sizeBytes)
    ) { try await $0.receiveOnly().queryID }
  }

  /// Searches with a DICOM file, and returns a picture of the similar cases as a DICOM file.
  package func summaryPicture(for query: Bulk, sizeBytes: UInt64) async throws -> [UInt8] {
    try await stream(
      ImageUserMethods.similar, SimilarHeader(fileBytes: sizeBytes), bulk: query,
      seconds: CallTimeouts.seconds(for: sizeBytes)
    ) { call in
      let header = try await call.header()
      let file = try await call.receiveBulk(
        count: header.fileBytes, maximum: Self.maximumSummaryBytes)
      _ = try await call.receive()
      return file
    }
  }
}

extension ClientCall where Reply == GetFileHeader {
  /// Receives the header of the file with this id. Throws if another file is announced.
  fileprivate func header(of id: [UInt8]) async throws -> GetFileHeader {
    let header = try await header()
    guard header.fileID == id else {
      throw RPCError(.dataLoss, "the user's daemon has sent another file than \(id.hex)")
    }
    return header
  }
}

extension GetFileHeader {
  /// Whether both headers announce the same content. A painted copy changes with its boxes.
  fileprivate func announcesSameBytes(as other: GetFileHeader) -> Bool {
    fileBytes == other.fileBytes && metadata?.fileDigest == other.metadata?.fileDigest
  }
}
