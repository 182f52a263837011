import Base
import LearningMessages
import Messages
import RPC

/// The calls of a participant to the coordinator. Counts their bytes.
final class CoordinatorLink: Sendable {
  private let route: CoordinatorRoute
  private var channel: Channel { get throws { try route.channel() } }
  private let counts = Locked<(sent: UInt64, received: UInt64)>((0, 0))

  init(_ route: CoordinatorRoute) { self.route = route }

  /// All bytes of messages and bulk so far.
  var traffic: (sent: UInt64, received: UInt64) { counts.withLock { $0 } }

  /// Calls the coordinator. The default timeout is above the 50 s for which `Follow` waits.
  @discardableResult func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, timeout: Duration = .seconds(60)
  ) async throws -> Reply {
    let reply = try await channel.unary(method, request, CallOptions(timeout: timeout))
    count(sent: request.encodedByteCount, received: reply.encodedByteCount)
    return reply
  }

  func model(_ request: CommonModelRequest, sizeBytes: Int) async throws -> [UInt8] {
    let call = try await channel.open(FederationMethods.getCommonModel, Self.options(sizeBytes))
    try await call.sendLast(request)
    guard let header = try await call.receiveMessage(), header.sizeBytes == sizeBytes else {
      call.cancel()
      throw TrainingError.badOrder("the model does not have \(sizeBytes) bytes")
    }
    let bytes = try await call.receiveBulk(count: header.sizeBytes, maximum: sizeBytes)
    _ = try await call.receive()
    count(sent: request.encodedByteCount, received: header.encodedByteCount + bytes.count)
    return bytes
  }

  func upload(_ bytes: [UInt8], campaign: CampaignID, round: UInt32) async throws {
    let header = UpdateHeader(
      campaign: campaign.bytes, round: round, sizeBytes: UInt64(bytes.count))
    let call = try await channel.open(FederationMethods.upload, Self.options(bytes.count))
    try await call.send(header)
    try await call.send(bulk: bytes)
    count(sent: header.encodedByteCount + bytes.count, received: 0)
    try await call.finishSending()
    _ = try await call.receiveOnly()
  }

  /// Returns the options for a transfer. The timeout allows for a queue at the coordinator, and for
  /// a rate of 32 KiB per second.
  private static func options(_ sizeBytes: Int) -> CallOptions {
    CallOptions(timeout: .seconds(600 + sizeBytes >> 15))
  }

  private func count(sent: Int, received: Int) {
    counts.withLock { $0 = ($0.sent + UInt64(sent), $0.received + UInt64(received)) }
  }
}

/// The channel to the coordinator that the bulletins name.
final class CoordinatorRoute: Sendable {
  private let dial: @Sendable (Address) -> Channel
  private let current = Locked<Channel?>(nil)

  init(dial: @escaping @Sendable (Address) -> Channel) { self.dial = dial }

  /// Switches the channel to another address, or closes it for nil.
  func change(to address: Address?) {
    current.withLock { channel in
      guard channel?.address != address else { return }
      channel?.close()
      channel = address.map(dial)
    }
  }

  func channel() throws -> Channel {
    guard let channel = current.withLock({ $0 }) else {
      throw RPCError(.noCoordinator, "this cluster has no coordinator of campaigns")
    }
    return channel
  }
}
