import Base
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Makes shadows of an object on other slaves. It copies a shadow that can be read and rebuilds the
/// others from r good ones.
///
/// A move has three steps: commit the intent, store the shadow on its new slave, commit the new
/// place. After a crash between the steps the object still has its old shadow, and the sweep finds
/// the name of the new one.
struct ShadowMover: Sendable {
  let placement: PlacementPolicy
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let keys: KeySource
  let reader: ShadowReader
  let bad: BadShadows
  let active: ActiveSet<PendingMove>
  let progress: RepairProgress
  private let entropy = Runtime.entropy
  private let clock = Runtime.clock

  init(
    placement: PlacementPolicy, state: ClusterState, log: any ReplicatedLog,
    slaves: SlaveDirectory, keys: KeySource, reader: ShadowReader, bad: BadShadows,
    active: ActiveSet<PendingMove>, progress: RepairProgress
  ) {
    self.placement = placement
    self.state = state
    self.log = log
    self.slaves = slaves
    self.keys = keys
    self.reader = reader
    self.bad = bad
    self.active = active
    self.progress = progress
  }

  /// The result for one object.
  struct Outcome: Sendable {
    /// Shadows that no slave could take.
    var waiting = 0
    /// Why shadows still need repair; nil if none does.
    var problem: String?
    /// Bytes written to other slaves.
    var bytes: UInt64 = 0
  }

  static let timeout = Duration.seconds(120)

  private struct Move: Sendable {
    var placement: ShadowPlacement
    var pending: PendingMove
    var mustRebuild: Bool
  }

  /// Repairs all faulty shadows of an object.
  func restore(_ id: ObjectID) async -> Outcome {
    do {
      guard let object = try await state.object(id) else { return Outcome() }
      let sharing = try await OpenedSharing(object, keys: keys)
      let health = ObjectHealth(
        object.places, threshold: sharing.threshold, slaves: slaves, bad: bad)
      let garbage = try await state.garbage(of: id, epoch: object.epoch)
      let shadows = health.repairOrder
      let targets = placement.places(
        for: shadows, taken: TakenPlace.all(object.places, garbage: garbage),
        on: slaves.snapshots(), purpose: .repair, entropy: entropy)
      let waiting = shadows.filter { targets[$0] == nil }
      var outcome = Outcome(waiting: waiting.count)
      if let first = waiting.first {
        outcome.problem =
          "shadow \(first): no slave without a shadow of this object accepts one"
      }
      guard !targets.isEmpty else { return outcome }
      let moved = await move(
        targets, of: object, sharing,
        // If too few shadows are good, try to read even those that were bad before.
        rebuilding: { health.faults[$0] != .leaving && !health.isLost })
      outcome.bytes = moved.bytes
      outcome.problem = moved.problem ?? outcome.problem
      return outcome
    } catch {
      return Outcome(problem: RPCError(answering: error).message)
    }
  }

  /// Copies one shadow to another slave, for balance.
  func move(_ id: ObjectID, index: UInt32, to slave: String) async -> Outcome {
    do {
      guard let object = try await state.object(id) else { return Outcome() }
      let sharing = try await OpenedSharing(object, keys: keys)
      return await move([index: slave], of: object, sharing, rebuilding: { _ in false })
    } catch {
      return Outcome(problem: RPCError(answering: error).message)
    }
  }

  // MARK: Moving

  /// Obtains the first window of the shadows, then commits the intents, then writes. A shadow that
  /// cannot be obtained leaves nothing in the log.
  private func move(
    _ targets: [UInt32: String], of object: StoredObject, _ sharing: OpenedSharing,
    rebuilding: (UInt32) -> Bool
  ) async -> Outcome {
    let moves = object.placements.sorted { $0.index < $1.index }.compactMap { placement in
      targets[placement.index].map { slave in
        Move(
          placement: placement,
          pending: PendingMove(
            objectID: object.id, epoch: object.epoch, index: placement.index,
            slave: slave,
            name: ShadowName(id: object.id, site: object.record.site, slave: slave).make()),
          mustRebuild: rebuilding(placement.index))
      }
    }
    // Allow one more second for each MiB of the object, within the limit of a call.
    let extra = Duration.seconds(min(3400, sharing.layout.secretByteCount >> 20))
    let context = CallContext(
      method: "", caller: nil,
      deadlineNanoseconds: clock.monotonicNanoseconds() + (Self.timeout + extra).wholeNanoseconds)
    let (bodies, failure) = await bodies(of: moves, object, sharing, within: context)
    let possible = moves.filter { bodies[$0.placement.index] != nil }
    for move in possible { active.insert(move.pending) }
    defer { for move in possible { active.remove(move.pending) } }
    let written = Locked<UInt64>(0)
    let unfinished = await all(possible) { (move) async throws(RPCError) in
      guard let body = bodies[move.placement.index] else { return }
      try await begin(move)
      do throws(RPCError) {
        try await finish(
          move, body, CallOptions(within: context, atMost: .seconds(60) + extra))
        written.withLock { $0 += UInt64(body.content.byteCount) }
      } catch {
        await abort(move)
        throw error
      }
    }
    return Outcome(
      problem: (failure ?? unfinished)?.message, bytes: written.withLock { $0 })
  }

  /// Runs `body` for all moves concurrently. Returns one of the errors.
  private func all(
    _ moves: [Move], _ body: @escaping @Sendable (Move) async throws(RPCError) -> Void
  ) async -> RPCError? {
    await withTaskGroup(of: RPCError?.self) { group in
      for move in moves {
        group.addTask {
          do throws(RPCError) {
            try await body(move)
            return nil
          } catch { return error }
        }
      }
      return await group.reduce(nil) { $0 ?? $1 }
    }
  }

  private func begin(_ move: Move) async throws(RPCError) {
    let begin = BeginMove(
      objectID: move.pending.objectID.bytes, epoch: move.pending.epoch, index: move.pending.index,
      oldName: move.placement.name, slave: move.pending.slave, name: move.pending.name)
    try await log.propose(.beginMove(begin)).check()
  }

  private struct Body: Sendable {
    var content: ShadowBody
    var isRebuilt: Bool
  }

  private func bodies(
    of moves: [Move], _ object: StoredObject, _ sharing: OpenedSharing, within context: CallContext
  ) async -> ([UInt32: Body], RPCError?) {
    let first = sharing.layout.firstWindow
    let (pieces, failure) = await obtain(first, of: moves, object, sharing, within: context)
    var bodies: [UInt32: Body] = [:]
    for move in moves {
      guard let (piece, isRebuilt) = pieces[move.placement.index] else { continue }
      let ready = Locked<[UInt8]?>(piece)
      let rest = Locked(sharing.layout.stripes[first.upperBound...])
      let content = ShadowBody(byteCount: sharing.layout.bodyByteCount) {
        if let piece = ready.withLock({ $0.take() }) { return piece }
        let stripes = rest.withLock { sharing.layout.window(in: $0) }
        rest.withLock { $0 = $0.dropFirst(stripes.count) }
        let (next, failure) = await obtain(stripes, of: [move], object, sharing, within: context)
        if let failure { throw failure }
        return next[move.placement.index]?.piece ?? []
      }
      bodies[move.placement.index] = Body(content: content, isRebuilt: isRebuilt)
    }
    return (bodies, failure)
  }

  /// Copies a window of the shadows that can be read, and rebuilds it for the others from one set
  /// of r shadows.
  private func obtain(
    _ stripes: Range<Int>, of moves: [Move], _ object: StoredObject, _ sharing: OpenedSharing,
    within context: CallContext
  ) async -> ([UInt32: (piece: [UInt8], isRebuilt: Bool)], RPCError?) {
    var pieces: [UInt32: (piece: [UInt8], isRebuilt: Bool)] = [:]
    // Shadows that are damaged at different places may be needed for each other.
    let isLong = stripes != sharing.layout.stripes
    for move in moves where !move.mustRebuild {
      let read = ShadowReader.Read(placement: move.placement, sharing: sharing, stripes: stripes)
      if case .shadow(let shadow) = await reader.read(read, within: context) {
        pieces[move.placement.index] = (shadow.body, false)
      }
    }
    let missing = moves.map(\.placement.index).filter { pieces[$0] == nil }
    if missing.isEmpty { return (pieces, nil) }
    do {
      let shadows = try await reader.collect(
        stripes, sharing, of: object, excluding: isLong ? [] : Set(missing), within: context)
      for index in missing {
        let shadow = try await compute {
          try shadows.first { $0.index == index } ?? sharing.codec.repair(Int(index), from: shadows)
        }
        pieces[index] = (shadow.body, true)
      }
      return (pieces, nil)
    } catch let error as ShadowError {
      return (pieces, RPCError(.dataLoss, "object \(sharing.id): \(error)"))
    } catch {
      return (pieces, RPCError(answering: error))
    }
  }

  private func finish(
    _ move: Move, _ body: Body, _ options: CallOptions
  ) async throws(RPCError) {
    try await ShadowWriter(slaves: slaves).write(
      body.content, named: move.pending.name, to: move.pending.slave, options)
    let commit = CommitMove(
      objectID: move.pending.objectID.bytes, epoch: move.pending.epoch, index: move.pending.index,
      name: move.pending.name)
    try await log.propose(.commitMove(commit)).check()
    bad.remove(move.placement.name, on: move.placement.slave)
    progress.wrote(bytes: body.content.byteCount, rebuilt: body.isRebuilt)
  }

  /// Tries to abort a move; the sweep aborts those for which this fails. It has no effect on a move
  /// that has committed.
  private func abort(_ move: Move) async {
    let abort = AbortMove(
      objectID: move.pending.objectID.bytes, epoch: move.pending.epoch, index: move.pending.index,
      name: move.pending.name)
    try? await log.propose(.abortMove(abort)).check()
  }
}

extension TakenPlace {
  static func all(
    _ places: [ObjectSharing.Place], garbage: [ObjectSharing.Place] = []
  ) -> [TakenPlace] {
    places.map { TakenPlace(shadow: $0.index, slave: $0.slave) }
      + garbage.map { TakenPlace(shadow: $0.index, slave: $0.slave, isGarbage: true) }
  }
}
