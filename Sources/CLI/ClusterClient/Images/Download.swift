import Messages
import RPC
import Terminal

extension ClusterConnection {
  /// The size is unknown before the reply: allow time for a large file.
  private static let expectedBytes: UInt64 = 256 << 20

  /// Fetches a file through the user's daemon, and verifies its digest.
  ///
  /// - Parameter relay: also gets each piece, before the digest is verified.
  package func download(
    _ request: GetImageRequest, to destination: OriginalSink.Destination, timeouts: CallTimeouts,
    relay: (GetImageHeader, [UInt8]) async throws -> Void = { _, _ in }
  ) async throws -> GetImageHeader {
    let (call, header) = try await RestartPatience.run(timeouts) {
      let call = try await imageUser().open(
        ImageUserMethods.getImage,
        CallOptions(timeout: timeouts.transfer(sizeBytes: Self.expectedBytes)))
      try await call.sendLast(request)
      guard let header = try await call.receiveMessage() else {
        throw RPCError(.internalError, "the reply is empty")
      }
      return (call, header)
    }
    let sink = try OriginalSink(
      destination, tags: header.tags ?? ImageTags(), imageID: request.imageID)
    try await call.receiveFile(count: header.fileBytes) {
      try sink.take($0)
      try await relay(header, $0)
    }
    // Wait for the end of the call: only then all shadows were valid.
    guard try await call.receive() == nil else {
      throw RPCError(.internalError, "got more data than announced")
    }
    try sink.finish()
    return header
  }
}
