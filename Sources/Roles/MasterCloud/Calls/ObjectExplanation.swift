import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Explains to an operator where the shadows of an object are and what repair will do.
struct ObjectExplanation: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let bad: BadShadows
  let keys: KeySource
  let reader: ShadowReader
  let survey: RepairSurvey
  let repair: ClusterRepair

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.explainObject) { try await explainObject($0, $1) }
  }

  private func explainObject(
    _ request: ExplainObjectRequest, _ context: CallContext
  ) async throws -> ExplainObjectReply {
    try CallLimits.check(ids: [request.id])
    try await log.readBarrier()
    let ids = try await state.read { try $0.reader(for: .person).objectIDs(coveredBy: request.id) }
    guard let id = try await mostAtRisk(ids), let object = try await state.object(id) else {
      throw RPCError(.notStored, "\(request.id.hex) is not stored")
    }
    let record = try await state.read {
      try $0.reader(for: .person).record(id, withPictures: false)
    }
    let sharing = try await OpenedSharing(object, keys: keys)
    var problems: [UInt32: String] = [:]
    if request.verify {
      problems = await verify(object, sharing, within: context)
      guard context.remaining > .zero else {
        throw RPCError(.deadlineExceeded, "the deadline passed while shadows were read")
      }
    }
    let health = try await survey.judge.health(
      of: id, object.places, threshold: sharing.threshold, examining: true)
    let moves = try await state.pendingMoves().filter { $0.objectID == id }
    var reply = ExplainObjectReply(record: record, epoch: object.epoch, objects: UInt32(ids.count))
    for placement in object.placements.sorted(by: { $0.index < $1.index }) {
      var shadow = explain(placement, health)
      shadow.movingTo = moves.first { $0.index == placement.index }?.slave ?? ""
      if let problem = problems[placement.index] {
        shadow.remark = problem
        if shadow.state == .good || shadow.state == .leaving { shadow.state = .unread }
      }
      reply.shadows.append(shadow)
    }
    let unread = reply.shadows.count { $0.state == .unread }
    let margin = health.margin - unread
    reply.good = UInt32(health.good - unread)
    reply.lossesSurvived = UInt32(max(0, margin))
    reply.missing = UInt32(max(0, -margin))
    reply.lostFileIDs = health.lostFiles
    let good = reply.shadows.filter { $0.state == .good || $0.state == .leaving }.map {
      slaves.location(of: $0.slave)
    }
    reply.mostOnAHost = UInt32(FailureDomain.host.mostTogether(good))
    reply.mostInARack = UInt32(FailureDomain.rack.mostTogether(good))
    reply.mostInAZone = UInt32(FailureDomain.zone.mostTogether(good))
    reply.lastProblem = repair.progress.problem(of: id) ?? ""
    reply.plan = plan(health, isMoving: !moves.isEmpty, problem: reply.lastProblem)
    if reply.plan.isEmpty, unread > 0 {
      reply.plan = "waiting until the unread shadows can be read or their slaves are lost"
    }
    reply.verified = request.verify
    return reply
  }

  private func mostAtRisk(_ ids: [ObjectID]) async throws -> ObjectID? {
    if ids.count == 1 { return ids[0] }
    var worst: (id: ObjectID, margin: Int)?
    for id in ids {
      guard let sharing = try await state.sharings(of: [id]).first else { continue }
      let margin = (try? await survey.check(sharing, examining: false).0.margin) ?? .min
      if margin < worst?.margin ?? .max { worst = (id, margin) }
    }
    return worst?.id
  }

  /// Reads every shadow. Returns the reasons by shadow index for those that failed.
  private func verify(
    _ object: StoredObject, _ sharing: OpenedSharing, within context: CallContext
  ) async -> [UInt32: String] {
    await withTaskGroup(of: (UInt32, String?).self) { group in
      for placement in object.placements {
        group.addTask { [reader] in
          switch await reader.examine(placement, sharing, within: context) {
          case .failure(let error): return (placement.index, error.message)
          // The stripes of the others decide whether holes are a fault.
          case .success where ShadowName.hasHoles(placement.name): return (placement.index, nil)
          case .success(false): return (placement.index, "corrupt or missing")
          case .success(true):
            reader.bad.remove(placement.name, on: placement.slave)
            return (placement.index, nil)
          }
        }
      }
      return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
    }
  }

  private func explain(
    _ placement: ShadowPlacement, _ health: ObjectHealth
  ) -> ExplainedShadow {
    let location = slaves.location(of: placement.slave)
    var shadow = ExplainedShadow(
      index: placement.index, slave: placement.slave, host: location.host, rack: location.rack,
      zone: location.zone)
    shadow.state =
      switch health.faults[placement.index] {
      case .bad: .bad
      case .lost: .lost
      case .leaving: .leaving
      case nil: health.awayIndices.contains(placement.index) ? .away : .good
      }
    shadow.remark =
      switch shadow.state {
      case .away: "its slave does not answer; repair begins if it stays away"
      case .lost:
        slaves.slaves[placement.slave] == nil
          ? "its slave is not in the cluster"
          : slaves.decision(on: placement.slave).condition == .lost
            ? "its slave was declared lost" : "its slave has not answered for too long"
      case .leaving: "its slave is being drained"
      case .bad: "unreadable, missing or corrupt"
      default: health.accepted.contains(placement.index) ? "it lacks only the lost stripes" : ""
      }
    return shadow
  }

  /// What repair will do; empty if the object needs none.
  private func plan(_ health: ObjectHealth, isMoving: Bool, problem: String) -> String {
    if case let lost = health.filesLostForGood.count, lost > 0 {
      return "nothing can be done for \(SubjectLevel.file.text(count: lost)); upload the series"
        + " again, and until then keep every slave that may still have a shadow"
    }
    if health.isLost { return "waiting for slaves that do not answer" }
    if isMoving { return "repair is running" }
    if health.faults.isEmpty {
      return health.away > 0 ? "waiting for slaves that do not answer" : ""
    }
    if !problem.isEmpty { return "repair failed and will be retried" }
    return health.hasLosses
      ? "missing shadows will be rebuilt from the others" : "shadows will move to other slaves"
  }
}
