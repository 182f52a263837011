import Messages
import RPC

/// All that the gateway may ask of its site.
protocol Site: Sendable {
  /// Returns when the masters have committed the object, or when the owner drops it.
  func store(_ file: SpoolFile, named name: String, from title: String) async throws
    -> StoreImageReply
  /// Stores objects of one series together. Returns the places of those that are committed.
  func store(series files: [(file: SpoolFile, name: String)], from title: String) async throws
    -> Set<Int>

  func states(of instanceUIDs: [String]) async throws -> [String: InstanceState]
  /// Returns the DICOM file of the answer.
  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8]
}

/// The daemons of the site's owner and user.
struct SiteDaemons: Site {
  let owner: Channel
  let user: Channel

  private static let checkedAtOnce = 1000
  private static let maximumAnswerBytes = 16 << 20

  func store(_ file: SpoolFile, named name: String, from title: String) async throws
    -> StoreImageReply
  {
    let header = StoreImageHeader(fileName: name, fileBytes: file.sizeBytes)
    return try await send([file], header, ImageOwnerMethods.storeImage, owner, "sent by \(title)")
      .receiveOnly()
  }

  func store(series files: [(file: SpoolFile, name: String)], from title: String) async throws
    -> Set<Int>
  {
    let header = StoreSeriesHeader(
      files: files.map { SeriesFile(fileName: $0.name, fileBytes: $0.file.sizeBytes) })
    let call = try await send(
      files.map(\.file), header, ImageOwnerMethods.storeSeries, owner, "sent by \(title)")
    var stored: Set<Int> = []
    while let reply = try await call.receiveMessage() { stored.insert(Int(reply.index)) }
    return stored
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

  func similar(to file: SpoolFile, purpose: String) async throws -> [UInt8] {
    let call = try await send(
      [file], SimilarHeader(fileBytes: file.sizeBytes), ImageUserMethods.similar, user, purpose)
    guard let header = try await call.receiveMessage() else {
      throw RPCError(.internalError, "the answer is empty")
    }
    let answer = try await call.receiveBulk(
      count: header.fileBytes, maximum: Self.maximumAnswerBytes)
    _ = try await call.receive()
    return answer
  }

  private func send<Header, Reply>(
    _ files: [SpoolFile], _ header: Header, _ method: Method<Header, Reply>, _ channel: Channel,
    _ purpose: String
  ) async throws -> ClientCall<Header, Reply> {
    // Allows for 128 KiB each second.
    let sizeBytes = files.reduce(0) { $0 + $1.sizeBytes }
    var options = CallOptions(timeout: .seconds(min(3600, 60 + sizeBytes >> 17)))
    options.metadata = [MetadataEntry(key: Attribution.purposeKey, value: Array(purpose.utf8))]
    let call = try await channel.open(method, options)
    try await call.send(header)
    for file in files {
      try await file.forEachPiece { piece, _ in try await call.send(bulk: piece) }
    }
    try await call.finishSending()
    return call
  }
}

extension RPCError {
  /// The object itself is refused, so a retry cannot succeed.
  var refusesObject: Bool { code == .invalidArgument || reason == .fileTooLarge }
}
