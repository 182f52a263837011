import Base
import Enrollment
import Messages
import RPC
import Terminal

/// The calls that an upload makes to an owner's daemon.
package protocol UploadTarget: Sendable {
  /// Asks which files are stored, and returns a reply for each SHA-256. A reply's `existed` is
  /// false if the file must be sent.
  func check(_ digests: [[UInt8]]) async throws -> [StoreReply]

  /// Sends the files of `stream` in one call, and passes the owner's replies to `stream`.
  func store(_ stream: UploadStream) async throws
}

/// The target of an upload that calls an owner's daemon over the network.
package struct ImageOwnerTarget: UploadTarget {
  private let owner: Remote
  private let collection: String
  private let bringsBack: Bool
  private let start = Instant.now
  /// When this upload has begun by the owner's clock, as the first check has shown.
  private let began = Locked<Timestamp?>(nil)

  /// Creates a target that uploads files to the owner's daemon, and puts new series into
  /// `collection`. If that is empty, rules in the daemon's configuration choose the collection.
  ///
  /// - Parameter bringsBack: whether to store also versions that a correction has replaced.
  package init(_ owner: Remote, collection: String = "", bringsBack: Bool = false) {
    self.bringsBack = bringsBack
    self.owner = owner
    self.collection = collection
  }

  package func check(_ digests: [[UInt8]]) async throws -> [StoreReply] {
    var files: [StoreReply] = []
    for part in digests.calls() {
      let reply = try await owner.call(
        ImageOwnerMethods.checkFiles, CheckFilesRequest(fileDigests: part))
      guard reply.files.count == part.count else {
        throw RPCError(.internalError, "expected \(part.count) results, got \(reply.files.count)")
      }
      files += reply.files
      let time = Timestamp(nonzero: reply.timeMilliseconds).map { $0 - (.now - start) }
      began.withLock { $0 = $0 ?? time }
    }
    return files
  }

  package func store(_ stream: UploadStream) async throws {
    let files = stream.unanswered
    // Count at least 128 KiB for each file, because a file also has a fixed cost.
    let bytes = files.reduce(UInt64(0)) { $0.addingClamped(max($1.item.sizeBytes, 128 << 10)) }
    let call = try await owner.open(
      ImageOwnerMethods.store, timeout: owner.timeouts.transfer(sizeBytes: bytes))
    defer { call.cancel() }
    let client = StoreClient<Int>(call)
    try await client.run {
      for (index, item) in files where stream.begins(index) {
        do { try await send(item, at: index, of: stream, over: client) } catch {
          if error is DiskError || error is CommandFailure { stream.fail(index, error) }
          throw error
        }
      }
    } answered: {
      stream.answer($0, $1)
    }
  }

  private func send(
    _ item: UploadItem, at index: Int, of stream: UploadStream, over client: StoreClient<Int>
  ) async throws {
    let reader = try FileReader(item.path)
    let header = StoreHeader(
      fileName: item.name, fileBytes: item.sizeBytes, labels: item.labels, collection: collection,
      command: owner.cluster.command.bytes, namesFormerPatient: item.namesFormerPatient,
      bringsBack: bringsBack, beganAtMilliseconds: began.withLock { $0?.milliseconds ?? 0 })
    var remaining = item.sizeBytes
    try await client.send(index, header) { limit in
      try Task.checkCancellation()
      let piece = try reader.next(min(limit, FileReader.pieceBytes))
      remaining -= UInt64(piece.count)
      // The owner must not get the end of a file that has grown.
      guard !piece.isEmpty, try remaining > 0 || reader.next(1).isEmpty else {
        throw CommandFailure(
          .badInput, "\(printable(item.path)) changed while it was being sent",
          advice: "run the command again", code: "FILE_CHANGED")
      }
      stream.sent(piece.count, of: index)
      return piece
    }
  }
}
