import Messages
import RPC
import Terminal

extension Remote {
  /// The size is unknown before the reply: allow time for a large file.
  private static let expectedBytes: UInt64 = 256 << 20

  /// Fetches a file through the user's daemon, and verifies its digest.
  ///
  /// - Parameter relay: also gets each piece, before the digest is verified.
  package func download(
    _ request: GetImageRequest, to destination: OriginalSink.Destination,
    relay: (GetImageHeader, [UInt8]) async throws -> Void = { _, _ in }
  ) async throws -> GetImageHeader {
    try await stream(
      ImageUserMethods.getImage, request, timeout: timeouts.transfer(sizeBytes: Self.expectedBytes)
    ) { call in
      let header = try await call.receiveHeader()
      let sink = try OriginalSink(
        destination, tags: header.tags ?? ImageTags(), imageID: request.imageID)
      try await call.receiveFile(count: header.fileBytes) {
        try sink.append($0)
        // A refusal by the next receiver must not make this call start again.
        do { try await relay(header, $0) } catch {
          throw CommandFailure(error, during: "sending \(request.imageID.hex)")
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
