import Base
import Enrollment
import Messages
import RPC

/// The calls that the gateway may make to the daemons of its site.
protocol Daemons: Sendable {
  /// Sends objects of one calling title in one stream. An object gets its answer when the masters
  /// have committed it, or when the owner drops or refuses it.
  func store(
    _ entries: [SpoolEntry], of spool: Spool,
    answered: @escaping @Sendable (SpoolEntry, StoreReply) -> Void
  ) async throws

  func states(of instanceUIDs: [String]) async throws -> [String: InstanceState]
  /// Returns whether a person has removed the study, or this series of it, as a whole.
  func isRemoved(study: String, series: String?) async throws -> Bool
  /// Returns how far the buckets lag. All that was stored longer ago survives the loss of the
  /// server that runs the slaves.
  func bucketLag() async throws -> Duration
  /// Searches for similar cases, and returns the summary picture as a DICOM file.
  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8]
}

/// The daemons of the site's owner and user.
struct SiteDaemons: Daemons {
  let owner: Channel
  let user: Channel

  private static let checkedAtOnce = 1000
  private static let maximumAnswerBytes = 16 << 20

  func store(
    _ entries: [SpoolEntry], of spool: Spool,
    answered: @escaping @Sendable (SpoolEntry, StoreReply) -> Void
  ) async throws {
    let options = Self.options(
      forSizes: entries.map(\.sizeBytes), purpose: "sent by \(entries[0].title)")
    let client = StoreClient<SpoolEntry>(try await owner.open(ImageOwnerMethods.store, options))
    try await client.run {
      for entry in entries {
        let content = try await blocking { try spool.open(entry) }
        let header = StoreHeader(fileName: "\(entry.instance).dcm", fileBytes: content.sizeBytes)
        var offset: UInt64 = 0
        try await client.send(entry, header) { limit in
          let piece = try await blocking { [offset] in
            try content.file.read(at: offset, count: min(limit, SpoolFile.pieceBytes))
          }
          offset += UInt64(piece.count)
          return piece
        }
      }
    } answered: {
      answered($0, $1)
    }
  }

  func states(of instanceUIDs: [String]) async throws -> [String: InstanceState] {
    var states: [String: InstanceState] = [:]
    for start in stride(from: 0, to: instanceUIDs.count, by: Self.checkedAtOnce) {
      let batch = Array(instanceUIDs[start...].prefix(Self.checkedAtOnce))
      let reply = try await owner.unary(
        ImageOwnerMethods.checkInstances, CheckInstancesRequest(instanceUids: batch),
        CallOptions(timeout: .seconds(60)))
      states.merge(zip(batch, reply.instances)) { $1 }
    }
    return states
  }

  func isRemoved(study: String, series: String?) async throws -> Bool {
    try await owner.unary(
      ImageOwnerMethods.checkInstances,
      CheckInstancesRequest(studyUid: study, seriesUid: series ?? ""),
      CallOptions(timeout: .seconds(60))
    ).removed
  }

  func bucketLag() async throws -> Duration {
    let reply = try await owner.unary(
      ImageOwnerMethods.checkInstances, CheckInstancesRequest(), CallOptions(timeout: .seconds(60)))
    return .milliseconds(reply.bucketLagMilliseconds)
  }

  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8] {
    let call = try await user.open(
      ImageUserMethods.similar, Self.options(forSizes: [file.sizeBytes], purpose: purpose))
    try await call.send(SimilarHeader(fileBytes: file.sizeBytes))
    try await file.forEachPiece { piece, _ in try await call.send(bulk: piece) }
    try await call.finishSending()
    guard let header = try await call.receiveMessage() else {
      throw RPCError(.internalError, "the answer is empty")
    }
    let answer = try await call.receiveBulk(
      count: header.fileBytes, maximum: Self.maximumAnswerBytes)
    _ = try await call.receive()
    return answer
  }

  private static func options(forSizes sizes: [UInt64], purpose: String) -> CallOptions {
    // Allows for 128 KiB each second.
    var options = CallOptions(timeout: .seconds(min(3600, 60 + sizes.reduce(0, +) >> 17)))
    options.metadata = [MetadataEntry(key: Attribution.purposeKey, value: Array(purpose.utf8))]
    return options
  }
}

extension RPCError {
  /// Whether the object itself is refused, so that a retry cannot succeed.
  var refusesObject: Bool { code == .invalidArgument || reason == .fileTooLarge }
}
