import Base
import Enrollment
import Messages
import RPC
import Terminal

/// What an upload needs from an owner.
package protocol UploadTarget: Sendable {
  /// An answer for each SHA-256. `existed` is false if the file must be sent.
  func check(_ digests: [[UInt8]]) async throws -> [StoreReply]

  /// Sends the files of a stream in one call, and gives it the answers.
  func store(_ stream: UploadStream) async throws
}

package struct ImageOwnerTarget: UploadTarget {
  private let owner: Remote
  private let collection: String

  /// - Parameter collection: empty lets the owner's rules decide.
  package init(_ owner: Remote, collection: String = "") {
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
    }
    return files
  }

  package func store(_ stream: UploadStream) async throws {
    let files = stream.unanswered
    // A small file takes longer than its bytes do.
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
      command: owner.cluster.command.bytes, namesFormerPatient: item.namesFormerPatient)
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
