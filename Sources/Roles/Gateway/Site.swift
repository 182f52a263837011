import Messages
import RPC

/// All that the gateway may ask of its site.
protocol Site: Sendable {
  /// Returns when the masters have committed the object.
  func store(_ file: SpoolFile, named name: String, from title: String) async throws
  /// The instances among these that the masters have committed.
  func stored(among instanceUIDs: [String]) async throws -> Set<String>
  /// Returns the DICOM file of the answer.
  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8]
}

/// The daemons of the site's owner and user.
struct SiteDaemons: Site {
  let owner: Channel
  let user: Channel

  private static let checkedAtOnce = 1000
  private static let maximumAnswerBytes = 16 << 20

  func store(_ file: SpoolFile, named name: String, from title: String) async throws {
    let header = StoreImageHeader(fileName: name, fileBytes: file.sizeBytes)
    _ = try await send(file, header, ImageOwnerMethods.storeImage, owner, "sent by \(title)")
      .receiveOnly()
  }

  func stored(among instanceUIDs: [String]) async throws -> Set<String> {
    var stored: Set<String> = []
    for start in stride(from: 0, to: instanceUIDs.count, by: Self.checkedAtOnce) {
      let batch = Array(instanceUIDs[start...].prefix(Self.checkedAtOnce))
      let reply = try await owner.unary(
        ImageOwnerMethods.checkInstances, CheckInstancesRequest(instanceUids: batch),
        CallOptions(timeout: .seconds(10)))
      stored.formUnion(zip(batch, reply.stored).filter(\.1).map(\.0))
    }
    return stored
  }

  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8] {
    let call = try await send(
      file, SimilarHeader(fileBytes: file.sizeBytes), ImageUserMethods.similar, user, purpose)
    guard let header = try await call.receiveMessage() else {
      throw RPCError(.internalError, "the answer is empty")
    }
    let answer = try await call.receiveBulk(
      count: header.fileBytes, maximum: Self.maximumAnswerBytes)
    _ = try await call.receive()
    return answer
  }

  private func send<Header, Reply>(
    _ file: SpoolFile, _ header: Header, _ method: Method<Header, Reply>, _ channel: Channel,
    _ purpose: String
  ) async throws -> ClientCall<Header, Reply> {
    // Allows for 128 KiB each second.
    var options = CallOptions(timeout: .seconds(min(3600, 60 + file.sizeBytes >> 17)))
    options.metadata = [MetadataEntry(key: Attribution.purposeKey, value: Array(purpose.utf8))]
    let call = try await channel.open(method, options)
    try await call.send(header)
    try await file.forEachPiece { piece, _ in try await call.send(bulk: piece) }
    try await call.finishSending()
    return call
  }
}

extension RPCError {
  /// The object itself is refused, so a retry cannot succeed.
  var refusesObject: Bool { code == .invalidArgument || reason == .imageTooLarge }
}
