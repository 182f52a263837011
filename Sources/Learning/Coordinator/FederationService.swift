import Base
import Campaigns
import Federation
import LearningMessages
import Messages
import RPC

/// The calls of Protos/federation.proto. It bounds what each caller can make the ``Coordinator``
/// queue, hold and write.
final class FederationService: Sendable {
  /// The burst of consents and withdrawals of one participant. It gets one more each second.
  static let consentBurst = 20
  /// The number of concurrent transfers of each caller. The second lets it retry while a dead one
  /// times out.
  private static let maximumTransfers = 2
  private static let maximumCalls = 16
  private static let longestFollow = Duration.seconds(50)

  private let coordinator: Coordinator
  private let clock: any Clock
  private let uploads = AdmissionGate(
    name: "uploads of campaigns", places: 4, bytes: 64 << 20, queueLimit: 512)
  private let calls = Locked<[String: Int]>([:])
  private let transfers = Locked<[String: Int]>([:])
  private let consents = Locked<[String: TokenBucket]>([:])

  init(_ coordinator: Coordinator, clock: any Clock) {
    self.coordinator = coordinator
    self.clock = clock
  }

  func register(on router: inout Router) {
    unary(&router, FederationMethods.listCampaigns) { [self] _, _ in
      ListCampaignsReply(campaigns: try await coordinator.list())
    }
    unary(&router, FederationMethods.describeCampaign) { [self] request, context in
      try await coordinator.describe(request.name, for: context.identity)
    }
    registerParticipantMethods(on: &router)
    registerRoundMethods(on: &router)
    registerOfficerMethods(on: &router)
  }

  private func registerParticipantMethods(on router: inout Router) {
    unary(&router, FederationMethods.consent) { [self] request, context in
      try await changeConsent(
        .consent(from: context.identity.node, request), in: CampaignID(request.campaign), context)
    }
    unary(&router, FederationMethods.leave) { [self] request, context in
      try await changeConsent(
        .leave(context.identity.node), in: CampaignID(request.campaign), context)
    }
    unary(&router, FederationMethods.follow) { [self] request, context in
      let maximumWait = max(.zero, min(Self.longestFollow, context.remaining - .seconds(1)))
      return try await coordinator.follow(request, as: context.identity.node, atMost: maximumWait)
    }
  }

  private func registerRoundMethods(on router: inout Router) {
    transfer(&router, FederationMethods.getCommonModel) { [self] call in
      let request = try await call.receiveMessage()
      try await call.send(coordinator.commonModel(request, for: call.context.identity.node))
    }
    unary(&router, FederationMethods.judge) { [self] request, context in
      let summary = try await coordinator.step(
        .judge(from: context.identity.node, round: request.round, objects: request.objects),
        in: CampaignID(request.campaign))
      if request.objects { context.audit(detail: "\(summary.name), order \(request.round)") }
      return Empty()
    }
    unary(&router, FederationMethods.decline) { [self] request, context in
      try await coordinator.step(
        .decline(from: context.identity.node, round: request.round, reason: request.reason),
        in: CampaignID(request.campaign))
      return Empty()
    }
    unary(&router, FederationMethods.answer) { [self] request, context in
      try await coordinator.step(
        .message(from: context.identity.node, round: request.round, request.answer),
        in: CampaignID(request.campaign))
      return Empty()
    }
    transfer(&router, FederationMethods.upload) { [self] call in
      let header = try await call.receiveMessage()
      let name = call.context.identity.node
      let count = try await coordinator.admit(header, from: name)
      var upload = try await call.receiveBulk(
        count: header.sizeBytes, maximum: count, entering: uploads, workBytes: count)
      defer {
        zero(&upload.bytes)
        upload.pass.leave()
      }
      try await coordinator.step(
        .message(from: name, round: header.round, upload.bytes), in: CampaignID(header.campaign))
      try await call.send(Empty())
    }
  }

  private func registerOfficerMethods(on router: inout Router) {
    transfer(&router, FederationMethods.startCampaign) { [self] call in
      let header = try await call.receiveMessage()
      let most = 4 * CampaignTerms.maximumParameters
      let (bytes, pass) = try await call.receiveBulk(
        count: header.sizeBytes, maximum: most, entering: uploads,
        workBytes: min(most, Int(clamping: header.sizeBytes)))
      defer { pass.leave() }
      let summary = try await coordinator.start(
        terms: header.terms, parameters: bytes, by: call.context.identity.node)
      call.context.audit(detail: "\(summary.name), terms \(sha256(header.terms).hex)")
      try await call.send(summary)
    }
    unary(&router, FederationMethods.pauseCampaign) { try await self.control(.pause, $0, $1) }
    unary(&router, FederationMethods.resumeCampaign) { try await self.control(.resume, $0, $1) }
    unary(&router, FederationMethods.stopCampaign) {
      try await self.control(.stop(by: $1.identity.node), $0, $1)
    }
    transfer(&router, FederationMethods.exportCampaign) { [self] call in
      let request = try await call.receiveMessage()
      let download = try await coordinator.export(request)
      call.context.audit(detail: "\(request.name), parameters \(download.digest.hex)")
      try await call.send(download)
    }
  }

  private func control(
    _ event: Campaign.Event, _ request: CampaignName, _ context: CallContext
  ) async throws -> CampaignSummary {
    context.audit(detail: request.name.shortened(toBytes: 63))
    return try await coordinator.step(event, named: request.name)
  }

  /// Applies a consent or a withdrawal, with a rate limit. Other calls of a participant need none,
  /// because a round bounds the writes that they cause.
  private func changeConsent(
    _ event: Campaign.Event, in id: CampaignID?, _ context: CallContext
  ) async throws -> Empty {
    let name = context.identity.node
    let now = clock.now
    let full = TokenBucket(capacity: Self.consentBurst, perSecond: 1, at: now)
    guard consents.withLock({ $0[name, default: full].take(at: now) }) else {
      throw RPCError(.resourceExhausted, "\(name) changes its consent too often; try again later")
    }
    context.audit(detail: try await coordinator.step(event, in: id).name)
    return Empty()
  }

  private func unary<Request, Reply>(
    _ router: inout Router, _ method: Method<Request, Reply>,
    _ body: @escaping @Sendable (Request, CallContext) async throws -> Reply
  ) {
    router.unary(method) { [calls] request, context in
      try await Self.count(context, in: calls, upTo: Self.maximumCalls) {
        try await body(request, context)
      }
    }
  }

  private func transfer<Request, Reply>(
    _ router: inout Router, _ method: Method<Request, Reply>,
    _ body: @escaping @Sendable (ServerCall<Request, Reply>) async throws -> Void
  ) {
    router.streaming(method) { [transfers] call in
      try await Self.count(call.context, in: transfers, upTo: Self.maximumTransfers) {
        try await body(call)
      }
    }
  }

  private static func count<Value: Sendable>(
    _ context: CallContext, in open: Locked<[String: Int]>, upTo limit: Int,
    _ body: @Sendable () async throws -> Value
  ) async throws -> Value {
    let name = context.identity.node
    try open.withLock { open in
      guard open[name, default: 0] < limit else {
        throw RPCError(.resourceExhausted, "\(name) has \(limit) such calls in progress")
      }
      open[name, default: 0] += 1
    }
    defer { open.withLock { $0[name] = $0[name].flatMap { $0 > 1 ? $0 - 1 : nil } } }
    return try await body()
  }
}

extension ServerCall where Reply == ParametersHeader {
  fileprivate func send(_ download: Coordinator.Download) async throws {
    try await send(
      ParametersHeader(sizeBytes: UInt64(download.bytes.count), digest: download.digest))
    try await send(bulk: download.bytes)
  }
}
