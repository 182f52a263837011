import Base
import Enrollment
import Messages
import RPC
import Terminal

/// Calls to the key control entity.
package struct TrustCalls: Sendable {
  package let remote: Remote
  private let output: Output
  private let channel: Channel
  /// The name of the key control entity that answered the last `call`.
  private let changedAt = Locked<String?>(nil)

  private static let pause = Duration.milliseconds(200)
  private static let maximumListed = 100_000
  private static let adviceIfHeld =
    "the change is made. Read the alarms in 'sfmedir status', and close them with"
    + " 'sfmedir admin acknowledge'; the purge then continues"

  package init(_ cluster: ClusterConnection, _ output: Output) {
    channel = cluster.keyControl()
    remote = cluster.remote(.keyControl, at: channel)
    self.output = output
  }

  package var cluster: ClusterConnection { remote.cluster }

  /// Calls the key control entity and returns its reply. `action`, such as "listing the keys",
  /// names the operation in an error.
  ///
  /// Some requests need the signatures of several officers. If the person who is logged in is an
  /// officer, this function signs for that person, and repeats the request if that completes the
  /// signatures. Otherwise it throws a failure that says how officers can sign.
  package func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String
  ) async throws -> Reply {
    try await deciding(during: action) { try await remote.call(method, request) }
  }

  /// Orders an erasure in the same way. Only a long list of due studies has several orders.
  package func order(_ orders: [ErasureOrder]) async throws -> ErasureOrder {
    try await deciding(during: "ordering the erasure") {
      let call = try await remote.open(
        TrustMethods.orderErasure, timeout: remote.timeouts.seconds(30 + orders.count))
      defer { call.cancel() }
      for order in orders.dropLast() { try await call.send(order) }
      try await call.sendLast(orders.last ?? ErasureOrder())
      return try await call.receiveOnly()
    }
  }

  private func deciding<Reply>(during action: String, _ call: () async throws -> Reply)
    async throws -> Reply
  {
    defer { changedAt.withLock { $0 = channel.lastNode } }
    let id: DecisionID
    do { return try await call() } catch {
      guard let pending = (error as? RPCError)?.detail(Decision.self),
        let pendingID = DecisionID(pending.id)
      else {
        throw CommandFailure(error, during: action)
      }
      id = pendingID
    }
    guard cluster.person.roles.contains(.officer) else {
      throw Self.unsigned(id, "waits for officers", by: "they run", during: action)
    }
    let decision = try await sign(decision(id))
    guard decision.isComplete else {
      throw Self.unsigned(
        id, "has \(decision.progress)", by: "another officer runs", during: action)
    }
    do { return try await call() } catch let error as RPCError {
      throw CommandFailure(error, during: action)
    }
  }

  private static func unsigned(
    _ id: DecisionID, _ state: String, by signers: String, during action: String
  ) -> CommandFailure {
    var failure = CommandFailure(
      .temporary, "\(action): not done yet, decision \(id) \(state)",
      advice: "\(signers) 'sfmedir admin decision --sign \(id)'; then run this command again")
    failure.reason = .signaturesNeeded
    return failure
  }

  /// Asks the leading master to take the voter or slave named `node` out of service, by calling
  /// `method` with `request`. If the leader needs the approval of officers for that, requests it at
  /// the key control entity, and throws if their signatures are still missing. `action` names the
  /// operation in an error.
  package func takeOutOfService<Request>(
    _ node: String, by method: Method<Request, Empty>, _ request: Request, during action: String
  ) async throws {
    var deadline: Instant?
    while true {
      do {
        _ = try await cluster.remote(.master).call(method, request)
        return
      } catch let error as RPCError {
        guard error.reason == .notReleased, deadline.map({ .now < $0 }) ?? true else {
          throw CommandFailure(error, during: action)
        }
      }
      if deadline == nil {
        _ = try await call(TrustMethods.releaseNode, MemberRequest(name: node), during: action)
        // The leader learns of the release with its next bulletin.
        deadline = .now + remote.timeouts.small
      }
      try await Runtime.clock.sleep(for: Self.pause)
    }
  }

  /// Makes a streaming call to the key control entity, and returns at most 100,000 replies.
  package func list<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String
  ) async throws -> [Reply] {
    try await remote.stream(method, request, during: action) { call in
      var replies: [Reply] = []
      while replies.count < Self.maximumListed, let reply = try await call.receiveMessage() {
        replies.append(reply)
      }
      return replies
    }
  }

  package func decision(_ id: DecisionID) async throws -> Decision {
    let open = try await list(TrustMethods.listDecisions, Empty(), during: "listing the decisions")
    guard let decision = open.first(where: { $0.id == id.bytes }) else {
      throw CommandFailure(
        .notFound, "there is no open decision \(id)",
        advice: "'sfmedir admin decision' lists them", code: "NOT_FOUND")
    }
    return decision
  }

  package func sign(_ decision: Decision) async throws -> Decision {
    let request = SignDecisionRequest(
      id: decision.id, signature: try cluster.enrollment.signature(for: decision))
    return try await remote.call(
      TrustMethods.signDecision, request, during: "signing decision \(decision.id.hex)")
  }

  /// Asks the key control entity which daemons have applied its last change.
  package func progress() async throws -> ProgressReply {
    try await remote.call(
      TrustMethods.progress, Empty(), during: "asking for the daemons' progress")
  }

  /// Waits up to ten seconds until the running daemons have applied the last change at the key
  /// control entity, and warns of daemons that have not.
  ///
  /// - Returns: the number of daemons that have applied it, including the key control entity.
  /// - Throws: a temporary failure if the daemons that `quorum` demands (by default any one) have
  ///   not confirmed the change, or if another key control entity, which may lack the change, has
  ///   become the primary.
  @discardableResult
  package func waitForDaemons(_ quorum: Quorum = .anyDaemon) async throws -> Int {
    let deadline = Instant.now + .seconds(10)
    var nodes = try await progress().nodes
    while nodes.contains(where: { $0.reports && !$0.isCurrent }) || !quorum.missing(nodes).isEmpty,
      Instant.now < deadline
    {
      try await Runtime.clock.sleep(for: Self.pause)
      nodes = try await progress().nodes
    }
    guard quorum.missing(nodes).isEmpty else {
      throw CommandFailure(
        .temporary,
        "the change is not confirmed by "
          + printable(quorum.missing(nodes).joined(separator: ", ")),
        advice: "they must reach the primary key control entity, and masters also the slaves;"
          + " revoke a lost one. Then repeat the command")
    }
    if let former = changedAt.withLock({ $0 }), former != channel.lastNode {
      throw CommandFailure(
        .temporary, "the change was made at \(former), which is not the primary any more",
        advice: "the new primary may lack it; repeat the command")
    }
    let late = nodes.filter { !$0.isCurrent }.map(\.node)
    if !late.isEmpty {
      output.remark(
        "not confirmed by \(printable(late.joined(separator: ", "))); they follow when "
          + "they reach the key control entity."
          + " A master confirms only when the slaves have the change"
      )
    }
    let listsPrimary = nodes.contains { $0.role == Role.keyControl.rawValue }
    return nodes.count - late.count + (listsPrimary ? 0 : 1)
  }

  /// Waits for a long operation, and shows its progress. Throws if the progress text stays the same
  /// for `--timeout`, by default 10 minutes.
  ///
  /// If the text says that an open alarm holds back a purge, the default is one minute, and advice
  /// on closing the alarm replaces `advice`.
  ///
  /// - Parameters:
  ///   - advice: what the failure tells the person to do.
  ///   - lastStep: a text to append to either advice, such as "repeat this command to wait".
  ///   - step: is polled, and returns the progress text, or nil when the operation has ended.
  package func wait(
    advice: String, lastStep: String? = nil, _ step: () async throws -> String?
  ) async throws {
    let line = ProgressLine(output)
    defer { line.end() }
    var last = ""
    var since = Instant.now
    while let state = try await step().map(printable) {
      if state != last {
        last = state
        since = .now
      }
      let isHeld = state.contains(NodeReport.heldPurge)
      guard .now < since + remote.timeouts.seconds(isHeld ? 60 : 600) else {
        let steps: [String?] = [isHeld ? Self.adviceIfHeld : advice, lastStep]
        throw CommandFailure(
          .temporary, "no progress: \(state)",
          advice: steps.compactMap { $0 }.joined(separator: "; "))
      }
      line.show(state)
      try await Runtime.clock.sleep(for: Self.pause)
    }
  }
}

extension Decision {
  /// How many officers have signed this request for their approval, as text such as "1 of 2
  /// signatures".
  package var progress: String {
    "\(signatures.count) of \(needed) signatures"
      + (awaitsSite ? ", none of the site '\(printable(site))'" : "")
  }
}
