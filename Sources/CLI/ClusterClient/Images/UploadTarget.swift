import Base
import Messages
import RPC
import SiteClient
import SiteMessages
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
  private let owner: Site
  private let collection: String
  private let bringsBack: Bool
  private let start = Instant.now
  /// When this upload has begun by the owner's clock, as the first check has shown.
  private let began = Locked<Timestamp?>(nil)

  /// Creates a target that uploads files to the owner's daemon, and puts new series into
  /// `collection`. If that is empty, rules in the daemon's configuration choose the collection.
  ///
  /// - Parameter bringsBack: whether to store also versions that a correction has replaced.
  package init(_ owner: Site, collection: String = "", bringsBack: Bool = false) {
    self.bringsBack = bringsBack
    self.owner = owner
    self.collection = collection
  }

  package func check(_ digests: [[UInt8]]) async throws -> [StoreReply] {
    let asked = Instant.now
    return try await owner.storedFiles(withDigests: digests) { now in
      // The delay of the answer must not date the upload before a removal that it has followed.
      let delay = min(Instant.now - asked, .seconds(1))
      began.withLock { $0 = $0 ?? now + delay - (Instant.now - start) }
    }
  }

  package func store(_ stream: UploadStream) async throws {
    let files = stream.unanswered
    let client: Upload<Int> = try await owner.upload(sizes: files.map(\.item.sizeBytes))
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
    _ item: UploadItem, at index: Int, of stream: UploadStream, over client: Upload<Int>
  ) async throws {
    let reader = try FileReader(item.path)
    let header = StoreHeader(
      fileName: item.name, fileBytes: item.sizeBytes, labels: item.labels, collection: collection,
      command: owner.command.bytes, namesFormerPatient: item.namesFormerPatient,
      bringsBack: bringsBack, beganAtMilliseconds: began.withLock { $0?.milliseconds ?? 0 },
      awaitsProtections: item.awaitsProtections)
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
