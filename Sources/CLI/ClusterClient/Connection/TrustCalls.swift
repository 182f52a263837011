import Base
import Enrollment
import Messages
import RPC
import Terminal

/// Calls to the key control entity.
package struct TrustCalls: Sendable {
  package let cluster: ClusterConnection
  private let options: CallOptions
  private let patience: Duration
  private let output: Output

  private static let pause = Duration.milliseconds(200)
  private static let maximumListed = 100_000

  /// - Parameter patience: how long to wait for daemons that make no progress.
  package init(
    _ cluster: ClusterConnection, _ timeouts: CallTimeouts, patience: Duration, _ output: Output
  ) {
    self.cluster = cluster
    options = CallOptions(timeout: timeouts.small)
    self.patience = patience
    self.output = output
  }

  /// If the call takes the signatures of officers, adds this person's. Throws while others are
  /// missing.
  package func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String
  ) async throws -> Reply {
    let id: [UInt8]
    do { return try await cluster.keyControl().unary(method, request, options) } catch {
      guard let pending = error.detail(Decision.self) else {
        throw CommandFailure(error, during: action)
      }
      id = pending.id
    }
    let decision = try await sign(decision(id))
    guard decision.isComplete else {
      var failure = CommandFailure(
        .temporary, "\(action): not done yet, decision \(id.hex) has \(decision.progress)",
        advice:
          "another officer runs 'sfmedir admin decision sign \(id.hex)'; then run this "
          + "command again"
      )
      failure.reason = .signaturesNeeded
      throw failure
    }
    return try await once(method, request, action)
  }

  private func once<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ action: String
  ) async throws -> Reply {
    do { return try await cluster.keyControl().unary(method, request, options) } catch {
      throw CommandFailure(error, during: action)
    }
  }

  package func list<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String
  ) async throws -> [Reply] {
    do {
      let call = try await cluster.keyControl().open(method, options)
      try await call.sendLast(request)
      var replies: [Reply] = []
      while replies.count < Self.maximumListed, let reply = try await call.receiveMessage() {
        replies.append(reply)
      }
      return replies
    } catch { throw CommandFailure(error, during: action) }
  }

  package func decision(_ id: [UInt8]) async throws -> Decision {
    let open = try await list(TrustMethods.listDecisions, Empty(), during: "listing the decisions")
    guard let decision = open.first(where: { $0.id == id }) else {
      throw CommandFailure(
        .notFound, "there is no open decision \(id.hex)",
        advice: "'sfmedir admin decision list' lists them", code: "NOT_FOUND")
    }
    return decision
  }

  package func sign(_ decision: Decision) async throws -> Decision {
    let request = SignDecisionRequest(
      id: decision.id, signature: try cluster.enrollment.signature(for: decision))
    return try await once(TrustMethods.signDecision, request, "signing decision \(decision.id.hex)")
  }

  package func progress() async throws -> ProgressReply {
    try await once(TrustMethods.progress, Empty(), "asking for the daemons' progress")
  }

  /// Waits up to ten seconds until the running daemons have applied the last change, and warns of
  /// those that have not.
  ///
  /// - Returns: the number of daemons that have, with the key control entity.
  @discardableResult
  package func waitForDaemons() async throws -> Int {
    let deadline = ContinuousClock.now + .seconds(10)
    var nodes = try await progress().nodes
    while nodes.contains(where: { $0.reports && !$0.isCurrent }), ContinuousClock.now < deadline {
      try await Task.sleep(for: Self.pause)
      nodes = try await progress().nodes
    }
    let late = nodes.filter { !$0.isCurrent }.map(\.node)
    if !late.isEmpty {
      output.remark(
        "not confirmed by \(printable(late.joined(separator: ", "))); they follow when "
          + "they reach the key control entity"
      )
    }
    return nodes.count - late.count + 1
  }

  /// Shows what `step` returns until that is nil. Throws if it stays the same for too long.
  package func wait(advice: String, _ step: () async throws -> String?) async throws {
    defer { if output.errorIsTerminal { output.eraseProgress() } }
    var (last, since, shown) = ("", ContinuousClock.now, ContinuousClock.now)
    while let state = try await step().map(printable) {
      if state != last { (last, since) = (state, .now) }
      guard .now < since + patience else {
        throw CommandFailure(.temporary, "no progress: \(state)", advice: advice)
      }
      if output.errorIsTerminal {
        output.drawProgress(state)
      } else if .now > shown + .seconds(5) {
        output.remark(state)
        shown = .now
      }
      try await Task.sleep(for: Self.pause)
    }
  }
}

extension Decision {
  /// "1 of 2 signatures"
  package var progress: String {
    "\(signatures.count) of \(needed) signatures"
      + (awaitsSite ? ", none of the site '\(printable(site))'" : "")
  }
}
