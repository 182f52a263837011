import Base
import RPC

/// The images that gateways have removed or replaced in one day.
struct GatewayRemovals {
  private var start: Instant?
  /// A retry names the same image, and counts once.
  private var images: Set<[UInt8]> = []
  var hasRaisedAlarm = false

  mutating func admit(_ id: [UInt8], limit: Int, at now: Instant) -> Bool {
    if let start, now - start >= .seconds(86_400) { self = GatewayRemovals() }
    start = start ?? now
    if images.count < limit { images.insert(id) }
    return images.contains(id)
  }
}

extension CallContext {
  var isFromGateway: Bool { caller?.role == .gateway }
}

extension ImageOwner {
  /// Keeps a hijacked PACS from emptying the archive.
  func admitRemoval(of id: [UInt8], _ context: CallContext) async throws {
    let limit = limits.gatewayRemovalsPerDay
    guard context.isFromGateway, !gatewayRemovals.withLock({ $0.admit(id, limit: limit, at: .now) })
    else { return }
    let problem = "gateways may remove or replace \(limit) images a day (gateway_removals_per_day)"
    if !gatewayRemovals.withLock({ $0.hasRaisedAlarm }) {
      try await audit?.record(
        AuditEvent(
          action: "too many removals", images: [id],
          detail: "\(context.identity.node) was refused: \(problem)", isAlarm: true))
      gatewayRemovals.withLock { $0.hasRaisedAlarm = true }
    }
    // With this code the gateway keeps the object until a person decides.
    throw RPCError(.tooManyRemovals, problem)
  }
}
