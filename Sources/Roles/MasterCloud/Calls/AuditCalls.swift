import MasterState
import Messages
import RPC

/// Gives auditors the sealed audit on the slaves.
struct AuditCalls: Sendable {
  let log: any ReplicatedLog
  let state: ClusterState
  let reader: AuditReader

  private static let page = 500

  func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.readAudit) { call in
      let request = try await call.receiveMessage()
      let auditor = call.context.identity
      guard request.node.isEmpty || Self.mayRead(request.node, auditor) else {
        throw RPCError(.otherSite, "auditors of that daemon's site read its audit")
      }
      call.context.audit(detail: request.node)
      try await log.readBarrier()
      try await call.context.commitAudit()
      if request.node.isEmpty {
        try await sendSpans(call)
      } else {
        try await sendPieces(request, call)
      }
    }
  }

  private static func mayRead(_ node: String, _ auditor: Identity) -> Bool {
    Identity(uri: node).map { !$0.role.servesOneSite || $0.site == auditor.site } ?? false
  }

  private func sendSpans(_ call: ServerCall<ReadAuditRequest, ReadAuditReply>) async throws {
    var last = AuditSpan()
    while true {
      let spans = try await state.read { [last] in
        try $0.auditTable.spans(after: last.node, piece: last.lastPiece, limit: Self.page)
      }
      guard let end = spans.last else { return }
      last = end
      try await call.send(
        ReadAuditReply(spans: spans.filter { Self.mayRead($0.node, call.context.identity) }))
    }
  }

  private func sendPieces(
    _ request: ReadAuditRequest, _ call: ServerCall<ReadAuditRequest, ReadAuditReply>
  ) async throws {
    var done: UInt64 = 0
    while true {
      let (places, next) = try await state.read { [done] machine in
        let spans = try machine.auditTable.spans(after: request.node, piece: done, limit: Self.page)
          .filter { $0.node == request.node && $0.firstPiece <= request.throughPiece }
        let places = try machine.auditTable.places(
          of: spans.filter { $0.untilMilliseconds >= request.sinceMilliseconds })
        return (places, (places.last?.span ?? spans.last)?.lastPiece)
      }
      guard let next else { return }
      var reply = ReadAuditReply()
      for fact in try await reader.read(places) {
        guard case .audit(let read) = fact.value else {
          reply.hasLost = true
          continue
        }
        // A checkpoint may have joined these pieces with those of the last reply.
        reply.pieces += read.pieces.filter { [done] in $0.statedSpan?.lastPiece ?? 0 > done }
      }
      if !places.isEmpty { try await call.send(reply) }
      done = next
    }
  }
}
