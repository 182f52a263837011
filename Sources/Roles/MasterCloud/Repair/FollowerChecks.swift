import Base
import MasterState
import Messages
import RPC
import Shadows

/// What a follower checks, because the leader may be a thief who deletes or overwrites slowly and
/// reports that all is well.
struct FollowerChecks: Sendable {
  let audit: SlaveAudit
  let fetches: FetchPipeline
  let leadership: LeadershipWatch

  func start(on workers: Workers) {
    let (pause, day) = (Duration.seconds(30), Duration.seconds(86_400))
    workers.start(Worker("sample", every: pause, after: pause, priority: .utility)) {
      if leadership.period == nil { try await fetchRandomObject() }
      return .idle
    }
    workers.start(Worker("second audit", every: day, after: day / 24, priority: .utility)) {
      if leadership.period == nil { await auditSlaves() }
      return .idle
    }
  }

  func auditSlaves() async {
    var audit = audit
    audit.isReadOnly = true
    for (slave, availability) in audit.slaves.availability() where availability == .good {
      // The leader reports slaves that fail.
      _ = try? await audit.run(slave)
    }
  }

  func fetchRandomObject() async throws {
    let state = audit.state
    let ids =
      try await state.objectIDs(after: ObjectID(marking: Runtime.entropy.bytes(16)).bytes, limit: 1)
      + state.objectIDs(after: [], limit: 1)
    guard let id = ids.first, let object = try await state.object(id) else { return }
    let deadline = Runtime.clock.monotonicNanoseconds() + Duration.seconds(120).wholeNanoseconds
    do {
      // Of a large object, one window.
      let (count, window) = (Int(clamping: object.record.sealedBytes), StripeLayout.windowBytes)
      let start = Int.random(in: 0...max(0, count - window), using: &Runtime.random)
      try await fetches.fetch(
        object, range: start..<min(count, start + window), mayBeOld: true,
        within: CallContext(method: "", caller: nil, deadlineNanoseconds: deadline)
      ) { _ in }
    } catch {
      let failure = RPCError(answering: error)
      guard failure.code == .dataLoss, (try? await audit.log.readBarrier(noOlderThan: 200)) != nil,
        try await state.object(id) == object
      else { return }
      let files = try await state.read { try $0.objectTable.entry(id).map($0.fileTable.files) }
      try await audit.trail?.record(
        AuditEvent(
          action: "files unreadable", files: (files ?? []).filter(\.isKept).map(\.fileID),
          detail: failure.message, isAlarm: true))
    }
  }
}
