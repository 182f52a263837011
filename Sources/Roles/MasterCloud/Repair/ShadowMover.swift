import Base
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Makes shadows of an object on other slaves. It copies a shadow that can be read and rebuilds the
/// others, each stripe from r shadows that are good in it.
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
  /// If a slave has no more bad shadows than this, their repairs may be its last ones.
  private static let lastRepairs = 16

  /// The additional time for a large object: a second for each MiB, within the limit of a call.
  private static func extraTime(for sharing: OpenedSharing) -> Duration {
    .seconds(min(3400, sharing.layout.secretByteCount >> 20))
  }

  /// Returns a context whose deadline allows reading and writing the shadows of an object.
  static func context(for sharing: OpenedSharing) -> CallContext {
    let time = timeout + extraTime(for: sharing)
    return CallContext(
      method: "", caller: nil,
      deadlineNanoseconds: Runtime.clock.monotonicNanoseconds() + time.wholeNanoseconds)
  }

  private struct Move: Sendable {
    var placement: ShadowPlacement
    var pending: PendingMove
    var mustRebuild: Bool
    /// The lost stripes, which the new shadow may lack.
    var holes: [Range<Int>]
  }

  /// Repairs all faulty shadows of an object.
  func restore(_ id: ObjectID) async -> Outcome {
    do {
      guard let object = try await state.object(id) else { return Outcome() }
      let sharing = try await OpenedSharing(object, keys: keys)
      let health = try await DamageJudge(reader: reader, keys: keys).health(
        of: id, object.places, threshold: sharing.threshold, examining: false)
      let garbage = try await state.garbage(of: id, epoch: object.epoch)
      let shadows = health.repairOrder.filter { health.holes(of: $0) != nil }
      let held = health.repairOrder.filter { !shadows.contains($0) }
      let places = placement.places(
        for: shadows + held, taken: TakenPlace.all(object.places, garbage: garbage),
        on: slaves.snapshots(), purpose: .repair, entropy: entropy)
      let waiting = (shadows + held).filter { places[$0] == nil }
      var outcome = Outcome(waiting: waiting.count)
      if let first = waiting.first {
        outcome.problem =
          "shadow \(first): no slave without a shadow of this object accepts one"
      } else if let first = held.first {
        outcome.problem = "shadow \(first) stays as it is, because too few others are good"
      }
      let targets = places.filter { shadows.contains($0.key) }
      guard !targets.isEmpty else { return outcome }
      let moved = await move(
        targets, of: object, sharing, rebuilding: { health.faults[$0] != .leaving },
        holes: { health.holes(of: $0) ?? [] })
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
    rebuilding: (UInt32) -> Bool, holes: (UInt32) -> [Range<Int>] = { _ in [] }
  ) async -> Outcome {
    var moves: [Move] = []
    for placement in object.placements.sorted(by: { $0.index < $1.index }) {
      guard let slave = targets[placement.index] else { continue }
      let name = ShadowName(id: object.id, site: object.record.site, slave: slave)
      let lost = holes(placement.index)
      let pending = PendingMove(
        objectID: object.id, epoch: object.epoch, index: placement.index, slave: slave,
        name: lost.isEmpty ? name.make() : name.makeWithHoles())
      moves.append(
        Move(
          placement: placement, pending: pending, mustRebuild: rebuilding(placement.index),
          holes: lost))
    }
    let extra = Self.extraTime(for: sharing)
    let context = Self.context(for: sharing)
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
  /// of shares.
  private func obtain(
    _ stripes: Range<Int>, of moves: [Move], _ object: StoredObject, _ sharing: OpenedSharing,
    within context: CallContext
  ) async -> ([UInt32: (piece: [UInt8], isRebuilt: Bool)], RPCError?) {
    var pieces: [UInt32: (piece: [UInt8], isRebuilt: Bool)] = [:]
    for move in moves where !move.mustRebuild {
      let read = ShadowReader.Read(placement: move.placement, sharing: sharing, stripes: stripes)
      if case .shadow(let shadow) = await reader.read(read, within: context) {
        pieces[move.placement.index] = (shadow.body, false)
      }
    }
    let missing = moves.filter { pieces[$0.placement.index] == nil }
    if missing.isEmpty { return (pieces, nil) }
    // The faulty shadows come last. Their good stripes may be needed for each other.
    let order = reader.order([object.placements.filter { slaves.isReachable($0.slave) }])[0]
    let faulty = missing.map(\.placement)
    let collection = await reader.gather(
      stripes, sharing, of: object,
      from: order.filter { !faulty.contains($0) } + order.filter(faulty.contains), within: context)
    var failure: RPCError?
    for move in missing {
      let index = move.placement.index
      do {
        let piece = try await compute {
          try sharing.codec.mend(Int(index), from: collection.shares) { stripe in
            move.holes.contains { $0.contains(stripe) }
          }
        }
        pieces[index] = (piece, true)
      } catch let error as ShadowError {
        failure =
          collection.isComplete
          ? RPCError(.dataLoss, "object \(sharing.id): \(error)") : collection.failure
      } catch {
        failure = RPCError(answering: error)
      }
    }
    return (pieces, failure)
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
    if !move.holes.isEmpty { bad.insert(move.pending.name, on: move.pending.slave, .holes) }
    // `check` reads the journal, which must have the new places when the status becomes healthy.
    if (1...Self.lastRepairs).contains(bad.count(on: move.placement.slave)) {
      try? await log.flushJournal()
    }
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
