import Base
import Enrollment
import Logging
import Messages
import RPC

/// The daemons' reports, and the erasures that depend on them.
extension KeyControlService {
  private static let maximumVoters = 32

  func registerReportMethods(on router: inout Router) {
    router.unary(TrustMethods.report) { [self] in try await report($0, $1) }
    router.unary(TrustMethods.progress) { [self] _, context in progress(for: context.identity) }
    router.streaming(TrustMethods.orderErasure) { [self] call in
      var requests = [try await call.receiveMessage()]
      while case .message(let next) = try await call.receive() {
        // An order of a list has 18 bytes for each study.
        guard requests.count < DueList.maximumOrders,
          next.encodedByteCount < 20 * DueList.studiesInOrder
        else {
          throw RPCError(.invalidArgument, "a list has at most \(DueList.maximumStudies) studies")
        }
        requests.append(next)
      }
      try await call.send(
        requests.count == 1
          ? orderErasure(requests[0], call.context) : orderList(requests, call.context))
    }
    router.streaming(TrustMethods.listErasures) { [self] call in
      let request = try await call.receiveMessage()
      for erasure in try erasures(request, for: call.context.identity) {
        try await call.send(erasure)
      }
    }
  }

  private func erasures(_ request: ListErasuresRequest, for caller: Identity) throws -> [Erasure] {
    let number = request.number
    let contents = store.contents
    let reports = reports
    if contents.state.isStandby, number > contents.state.erasures.last?.order?.number ?? 0 {
      throw RPCError(.standbyBehind, "only a standby answers, and it lacks the erasure \(number)")
    }
    let found = contents.state.erasures.filter {
      [0, $0.shownNumber].contains(number)
        && [Identity.mainSite, $0.order?.site].contains(caller.site)
    }
    // Restored masters ask which erasures they lack.
    if caller.role == .master || request.asParts { return found.map(\.abridged) }
    let own = audit.holdsExpiry ? [configuration.common.node] : []
    func awaited(by erasure: Erasure) -> [String] {
      reports.awaitedAcknowledgement(for: erasure, contents, own: own)
        + reports.awaited(for: erasure, contents)
    }
    var shown = found.filter { $0.order?.part == nil }
    for at in shown.indices { shown[at].awaited = awaited(by: shown[at]) }
    for parts in found.lists {
      var whole = Erasure(joining: parts)
      let slowest = parts.filter { $0.stage == whole.stage }
      if whole.stage != .finished {
        whole.awaited = ["\(slowest.count) of \(parts.count) orders"] + awaited(by: slowest[0])
      }
      shown.append(whole)
    }
    return shown.sorted { $0.order?.number ?? 0 < $1.order?.number ?? 0 }
  }

  private func progress(for caller: Identity) -> ProgressReply {
    let contents = store.contents
    var reply = reports.progress(contents, sequence: bulletin.sequence)
    // A master needs only the daemons' levels, and must not learn their problems and addresses.
    guard caller.role != .master else {
      let nodes = reply.nodes.map {
        NodeProgress(
          node: $0.node, role: $0.role, reports: $0.reports, highestLevel: $0.highestLevel)
      }
      return ProgressReply(nodes: nodes, highestLevel: ClusterLevel.highest)
    }
    var erasures = contents.state.erasures.filter { $0.stage != .finished }
    if Set(caller.roles).isDisjoint(with: [.operator, .officer, .auditor]) {
      reply = ProgressReply(nodes: reply.nodes.filter { Identity.site(of: $0.node) == caller.site })
      erasures.removeAll { $0.order?.site != caller.site }
    }
    reply.highestLevel = ClusterLevel.highest
    reply.holding = reports.holding(contents)
    if audit.holdsExpiry { reply.holding.append(configuration.common.node) }
    if !reply.holding.isEmpty { reply.delayedErasures = Set(erasures.map(\.shownNumber)).sorted() }
    return reply
  }

  /// Publishes and stores which daemons have an open alarm about loss, which stops all expiry. It
  /// publishes first, so that the stop takes effect on a full disk too.
  private func followHolds() async throws {
    let holding = reports.holding(store.contents)
    if bulletin.holdsExpiry != (audit.holdsExpiry || !holding.isEmpty) { try publish() }
    guard holding != store.contents.state.holding else { return }
    try await change(nil) { [self] contents, _ in
      contents.state.holding = reports.holding(contents)
    }
  }

  private func report(_ report: NodeReport, _ context: CallContext) async throws -> ReportReply {
    let caller = context.identity
    var reply = ReportReply()
    if !caller.role.isPerson { withReports { $0.record(report, from: caller.node) } }
    do {
      try await yield(to: report.promotion)
      if !caller.role.isPerson { lease.renew(by: caller.node) }
      if caller.role == .coordinator { try publish() }
      try await followHolds()
      if store.contents.member(named: caller.node) == nil || !report.lostRevocations.isEmpty {
        try await restore(from: report, context)
      }
      try await storeAddress(in: report, of: caller)
      if !store.contents.state.isStandby {
        reply.erasure = try await followVoter(report, context)
      } else if store.contents.state.voters.contains(caller.node), report.lostRevocations.isEmpty,
        report.comparedSequence == bulletin.sequence
      {
        standby.confirm(by: caller.node, keysSerial: report.keysSerial)
      }
    } catch {
      // The caller needs the bulletin even if the store cannot be written.
      if limiter.isOpen(to: caller.uri) {
        logger.warning("report not taken", metadata: ["node": "\(caller)", "reason": "\(error)"])
      }
      limiter.recordFailure(from: caller.uri)
    }
    let bulletin = bulletin
    if bulletin.sequence != report.sequence { reply.bulletin = bulletin.narrowed(for: caller) }
    if caller.role == .gateway {
      reply.bulletin?.erasures = store.contents.pendingErasures(of: caller.site)
    }
    reply.yieldsJobs = caller.role == .imageOwner && reports.yieldsJobs(caller, store.contents)
    return reply
  }

  /// Records this daemon's own report. If the cluster has a standby, this daemon is in the
  /// register, so it reports like the others.
  func report(own report: NodeReport, as identity: Identity) async throws {
    withReports { $0.record(report, from: identity.node) }
    try await storeAddress(in: report, of: identity)
  }

  private func storeAddress(in report: NodeReport, of caller: Identity) async throws {
    guard let entry = store.contents.newAddress(in: report, of: caller),
      moves.isOpen(to: caller.uri)
    else { return }
    moves.recordFailure(from: caller.uri)
    try await change(nil) { contents, _ in
      let place = try contents.place(ofMember: caller.node)
      contents.state.members[place].address = entry
    }
  }

  /// Takes the voters and the leader's progress from a report. Returns the erasure that the caller
  /// must work on, if it is the leader.
  private func followVoter(_ report: NodeReport, _ context: CallContext) async throws -> Erasure? {
    let caller = context.identity
    if !store.contents.newVoters(in: report, of: caller).isEmpty {
      try await change(context) { contents, _ in
        contents.state.voters = contents.newVoters(in: report, of: caller)
          .union(contents.state.voters).sorted()
      }
    }
    guard let leader = report.leader, store.contents.mayLead(caller) else { return nil }
    try await follow(leader, context)
    return reports.nextErasure(store.contents)
  }

  private func restore(from report: NodeReport, _ context: CallContext) async throws {
    // Checking signatures holds up all other changes.
    let source = "restore \(context.identity)"
    guard limiter.isOpen(to: source) else { return }
    limiter.recordFailure(from: source)
    let isChanged = try await change(context) { contents, now in
      let before = contents
      try contents.restore(from: report, of: context.identity, at: now)
      return contents != before
    }
    guard isChanged else { return }
    // A standby lags whenever the primary stops just after a change.
    try await audit.record(
      AuditEvent(
        action: "repaired the register",
        detail: "it is an older copy, as \(context.identity.node) showed",
        isAlarm: !store.contents.state.isStandby))
  }

  private func follow(_ leader: LeaderReport, _ context: CallContext) async throws {
    guard leader.voters.count <= Self.maximumVoters, leader.voters.contains(context.identity.node),
      (leader.voters + (leader.erasure?.awaitedSlaves ?? [])).allSatisfy(Identity.isNodeName)
    else { throw RPCError(.invalidArgument, "the leader's report has invalid names") }
    withReports { $0.record(leader) }
    let (revoked, finished) = try await change(context) { [reports] contents, now in
      let revoked = try contents.revokeFormerVoters(of: leader, at: now)
      contents.follow(level: leader.level)
      if contents.auditKeyVersion == nil { contents.addAuditKey(at: now) }
      contents.follow(leader, at: now)
      return (revoked, try contents.signReceipts(reports, at: now))
    }
    for name in revoked {
      try await audit.record(AuditEvent(action: "revoked a replaced voter", detail: name))
    }
    for erasure in finished {
      let digest = sha256(Array((erasure.receipt?.text ?? "").utf8))
      try await audit.record(
        AuditEvent(
          action: "signed a receipt", files: erasure.order?.subjectIDs ?? [],
          detail: "erasure \(erasure.order?.number ?? 0), SHA-256 \(digest.hex)"))
    }
  }

  private func orderErasure(_ request: ErasureOrder, _ context: CallContext) async throws
    -> ErasureOrder
  {
    let state = store.contents.state
    let checked = try ErasureRequest(request, of: context.identity, format: state.format)
    let order = checked.order
    context.audit(files: order.subjectIDs + order.admittedStudies)
    if order.lifts != 0 { context.audit(detail: "lifts erasure \(order.lifts)") }
    if let same = checked.runningOrder(among: state.erasures) { return same }
    // The keys and the shadows go at once, so the list of held sites must be current.
    let mayBeHeld =
      (order.wholeSite || order.unknownShadows) && state.format >= 2 && reports.leader == nil
    return try await decide(Proposal(statement: checked.statement, site: order.site), context) {
      guard !mayBeHeld || !$1.isComplete else {
        throw RPCError(.unavailable, "no leading master says whether the site has a legal hold")
      }
      return try $0.order(order, $1, at: $2)
    }
  }

  private func orderList(_ requests: [ErasureOrder], _ context: CallContext) async throws
    -> ErasureOrder
  {
    let state = store.contents.state
    let list = try LongListRequest(requests, of: context.identity, format: state.format)
    if let same = list.runningOrder(among: state.erasures) { return same }
    let last = try await decide(Proposal(statement: list.statement, site: list.site), context) {
      try $0.order(list, $1, at: $2)
    }
    for order in list.orders {
      context.audit(files: order.subjectIDs)
      try await context.commitAudit()
    }
    return last
  }
}
