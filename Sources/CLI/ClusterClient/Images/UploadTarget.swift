import Base
import Messages
import RPC
import Terminal

/// What an upload needs from an image owner.
package protocol UploadTarget: Sendable {
  /// For each file's SHA-256 the id under which the file is stored, or nil.
  func check(_ digests: [[UInt8]]) async throws -> [[UInt8]?]
  /// Returns when the file is durable. `progress` gets the size of each piece sent.
  func store(
    _ item: UploadItem, labels: [Label], progress: @escaping @Sendable (Int) -> Void
  ) async throws -> StoreImageReply

  /// Stores files of one series together. Returns the replies by the places of the files. Those
  /// without one must be stored alone.
  func store(
    series items: [UploadItem], labels: [Label], progress: @escaping @Sendable (Int) -> Void
  )
    async throws -> [Int: StoreImageReply]
}

package struct ImageOwnerTarget: UploadTarget {
  private let owner: Remote
  private let collection: String

  /// - Parameter collection: empty lets the owner's rules decide.
  package init(_ owner: Remote, collection: String = "") {
    (self.owner, self.collection) = (owner, collection)
  }

  package func check(_ digests: [[UInt8]]) async throws -> [[UInt8]?] {
    let request = CheckFilesRequest(fileDigests: digests)
    // The uploader has its own retries.
    let reply = try await owner.cluster.imageOwner().unary(
      ImageOwnerMethods.checkFiles, request, CallOptions(timeout: owner.timeouts.small))
    guard reply.stored.count == digests.count, reply.fileIDs.count == digests.count else {
      throw RPCError(
        .internalError, "expected \(digests.count) results, got \(reply.stored.count)")
    }
    return zip(reply.stored, reply.fileIDs).map { $0 ? $1 : nil }
  }

  package func store(
    _ item: UploadItem, labels: [Label], progress: @escaping @Sendable (Int) -> Void
  ) async throws -> StoreImageReply {
    let call = try await owner.open(
      ImageOwnerMethods.storeImage, timeout: owner.timeouts.transfer(sizeBytes: item.sizeBytes))
    let header = StoreImageHeader(
      fileName: item.path.lastPathPart, fileBytes: item.sizeBytes, labels: labels,
      collection: collection)
    try await call.send(header)
    try await call.sendFile(item.path, sizeBytes: item.sizeBytes, progress: progress)
    return try await call.receiveOnly()
  }

  package func store(
    series items: [UploadItem], labels: [Label], progress: @escaping @Sendable (Int) -> Void
  ) async throws -> [Int: StoreImageReply] {
    let call = try await owner.open(
      ImageOwnerMethods.storeSeries,
      timeout: owner.timeouts.transfer(sizeBytes: items.reduce(0) { $0 + $1.sizeBytes }))
    defer { call.cancel() }
    let files = items.map {
      SeriesFile(fileName: $0.path.lastPathPart, fileBytes: $0.sizeBytes)
    }
    try await call.send(StoreSeriesHeader(files: files, labels: labels, collection: collection))
    for item in items {
      try await call.sendContent(of: item.path, sizeBytes: item.sizeBytes, progress: progress)
    }
    try await call.finishSending()
    var replies: [Int: StoreImageReply] = [:]
    while let stored = try await call.receiveMessage() { replies[Int(stored.index)] = stored.reply }
    return replies
  }
}
