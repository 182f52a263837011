import Base
import Dicom
import Messages
import RPC
import SiteClient
import SiteMessages

/// The calls that the gateway may make to the daemons of its site.
protocol Daemons: Sendable {
  /// Sends objects of one calling title in one stream. An object gets its answer when the masters
  /// have committed it, or when the owner drops or refuses it.
  func store(
    _ entries: [SpoolEntry], of spool: Spool,
    answered: @escaping @Sendable (SpoolEntry, StoreReply) -> Void
  ) async throws

  /// Applies HL7 messages of one sender in their order, and returns an outcome for each.
  func forward(_ messages: [HL7Message], from sender: String) async -> [MessageOutcome]

  func states(of instanceUIDs: [String]) async throws -> [String: InstanceState]
  /// Returns what the archive has of up to 1000 studies that a PACS lists.
  func compare(_ request: CompareStudiesRequest) async throws -> [StoredStudy]
  /// Tells the owner what a PACS still has of some studies. Returns the UIDs of those that this
  /// puts in doubt.
  func doubtRefiled(among studies: [ListedStudy]) async throws -> [String]
  /// Returns the owner's answers for those of up to 1000 studies that an erasure keeps out.
  func barred(among studies: [ListedStudy]) async throws -> [StoreReply]
  /// Asks the owner for the keys of the spool, or which of its instances are erased.
  func ask(_ question: SpoolQuestion) async throws -> SpoolAnswer
  /// Returns how far the buckets lag. All that was stored longer ago survives the loss of the
  /// server that runs the slaves.
  func bucketLag() async throws -> Duration
  /// Searches for similar cases, and returns the summary picture as a DICOM file.
  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8]
}

extension Site: Daemons {
  func store(
    _ entries: [SpoolEntry], of spool: Spool,
    answered: @escaping @Sendable (SpoolEntry, StoreReply) -> Void
  ) async throws {
    let client: Upload<SpoolEntry> = try await with(reason: "sent by \(entries[0].title)")
      .upload(sizes: entries.map(\.sizeBytes))
    try await client.run {
      for entry in entries {
        let content = try await blocking { try spool.open(entry) }
        var header = StoreHeader(fileName: "\(entry.instance).dcm", fileBytes: content.sizeBytes)
        header.callingTitle = entry.title
        header.isFetched = entry.isFetched
        var offset: UInt64 = 0
        try await client.send(entry, header) { limit in
          let piece = try await blocking { [offset] in
            try content.read(at: offset, count: min(limit, SpoolFile.pieceBytes))
          }
          offset += UInt64(piece.count)
          return piece
        }
      }
    } answered: {
      answered($0, $1)
    }
  }

  func forward(_ messages: [HL7Message], from sender: String) async -> [MessageOutcome] {
    await with(command: CommandID(marking: Runtime.entropy.bytes(CommandID.byteCount)))
      .with(sender: sender).apply(messages)
  }

  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8] {
    let query = Bulk { write in try await file.forEachPiece { piece, _ in try await write(piece) } }
    return try await with(reason: purpose).summaryPicture(for: query, sizeBytes: file.sizeBytes)
  }
}

extension RPCError {
  /// Whether the object itself is refused, so that a retry cannot succeed.
  var refusesObject: Bool { code == .invalidArgument || reason == .fileTooLarge }
}
