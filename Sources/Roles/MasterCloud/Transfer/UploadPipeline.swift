import Base
import Keys
import Logging
import MasterState
import Messages
import RPC
import Shadows

/// Stores a sealed object: s shadows on s slaves, then a committed placement record.
///
/// This is DynamicShadowsGen (paper, Algorithm 2), made durable.
struct UploadPipeline: Sendable {
  let placement: PlacementPolicy
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let keys: KeySource
  let active: ActiveSet<PendingUpload>
  let logger: Logger

  private let entropy = Runtime.entropy
  /// Limits the small objects of all owners, which come in large numbers. A connection to a slave
  /// refuses calls beyond its limit, and that would count as the slave's failure.
  private let smallObjects = AdmissionGate(
    name: "small objects", places: 128, bytes: 1, queueLimit: .max)
  private static let smallBytes = 1 << 20
  /// Limits the groups of all owners, so that their shadows fit a slave's queue of writes.
  let groups = AdmissionGate(name: "groups of objects", places: 8, bytes: 1, queueLimit: .max)

  /// The largest number of attempts of one upload. Each attempt avoids the slaves that failed
  /// before.
  private static let attempts = 4

  init(
    configuration: MasterConfiguration, state: ClusterState, log: any ReplicatedLog,
    slaves: SlaveDirectory, keys: KeySource, active: ActiveSet<PendingUpload>, logger: Logger
  ) {
    placement = configuration.placement
    self.state = state
    self.log = log
    self.slaves = slaves
    self.keys = keys
    self.active = active
    self.logger = logger
  }

  /// Stores the sealed object and returns once its placement is committed.
  /// Returns nil if another upload has stored an object with this id.
  func store(_ draft: CommitUpload, sealed: ArrivingObject, within context: CallContext)
    async throws -> PutObjectReply?
  {
    let id = try RecordRules.objectID(draft.record?.objectID ?? [])
    let place = sealed.byteCount <= Self.smallBytes ? try await smallObjects.enter() : nil
    defer { place?.leave() }
    var failed: Set<String> = []
    var lastError = RPCError(.unavailable, "no attempt was made")
    for _ in 0..<Self.attempts {
      do {
        return try await attempt(id, sealed, draft, avoiding: failed, within: context)
      } catch let failure as ShadowWriteFailure {
        failed.formUnion(failure.slaves)
        lastError = failure.rpcError
      } catch let error as RPCError where error.reason == .staleEpoch {
        lastError = error
      }
      // The owner sends a large object again.
      guard context.remaining > .zero, sealed.canRepeat else { break }
    }
    throw lastError
  }

  private func attempt(
    _ id: ObjectID, _ sealed: ArrivingObject, _ draft: CommitUpload, avoiding failed: Set<String>,
    within context: CallContext
  ) async throws -> PutObjectReply? {
    let places = try await placement.placesForUpload(on: slaves, avoiding: failed)
    let attempt = try await UploadAttempt(draft, epoch: state.lastEpoch(of: id) + 1, on: places)
    active.insert(attempt.upload)
    defer { active.remove(attempt.upload) }
    let begun = try await log.propose(attempt.begin)
    try begun.check()
    if begun.existed { return nil }
    do {
      let missing = try await write(sealed, attempt, avoiding: failed, within: context)
      let outcome = try await log.propose(attempt.commit(under: keys.ring))
      try outcome.check()
      for placement in missing { slaves.reportMissing(placement.name, on: placement.slave) }
      if outcome.existed { return nil }
      return PutObjectReply(
        commit: outcome.commit, shadows: UInt32(attempt.placements.count),
        shadowBytes: attempt.shadowBytes)
    } catch {
      await abort(attempt.upload)
      throw error
    }
  }

  // MARK: Writing shadows

  private static let gracePeriod = Duration.seconds(1)...Duration.seconds(10)
  static let writeTimeout = Duration.seconds(30)
  private static let gracePeriodFactor = 4

  private enum WriteEvent: Sendable {
    case stored(offset: Int)
    case failed(offset: Int, RPCError)
    /// The time for slow slaves is over.
    case gracePeriodEnded
    /// The feed has given up on a slave; nil if the upload has ended.
    case dropped(offset: Int?)
    case timedOut
  }

  /// Sends all shadows concurrently. Each slave answers after fsync.
  ///
  /// All shadows have the same length, so slaves should take about the same time. The upload does
  /// not wait for a slave that takes much longer than the faster half.
  ///
  /// - Returns: Placements whose shadows are missing, for repair.
  private func write(
    _ sealed: ArrivingObject, _ attempt: UploadAttempt, avoiding failed: Set<String>,
    within context: CallContext
  ) async throws -> [ShadowPlacement] {
    let placements = attempt.placements
    let sharing = attempt.sharing
    let all = Set(placements.indices)
    let feed = ShadowFeed(attempt.codec, shadowCount: placements.count, read: sealed.bytes) {
      isEnough(all.subtracting($0), placements, sharing)
        || canAvoidOthers(than: all.subtracting($0), placements, failed)
    }
    // The writes of a large object take as long as the owner needs to send it.
    let options = CallOptions(
      within: context, atMost: sealed.isInMemory ? Self.writeTimeout : context.remaining)
    let writer = ShadowWriter(slaves: slaves, mark: try await state.mark())
    let began = Instant.now
    var stored: Set<Int> = []
    var failures: [Int: RPCError] = [:]
    var isGracePeriodOver = false
    var isQuorumLost = false
    await withTaskGroup(of: WriteEvent.self) { group in
      @Sendable func nextDrop() async -> WriteEvent {
        .dropped(offset: await feed.dropped.first { _ in true })
      }
      if !sealed.isInMemory { group.addTask(operation: nextDrop) }
      for (offset, placement) in placements.enumerated() {
        group.addTask {
          await Self.send(offset, of: feed, placement, writer, options)
        }
      }
      waiting: for await event in group {
        switch event {
        case .stored(let offset):
          stored.insert(offset)
          guard stored.count == (placements.count + 1) / 2 else { break }
          let gracePeriod = Self.gracePeriod(since: began)
          group.addTask { await Self.event(.gracePeriodEnded, after: gracePeriod) }
        case .failed(let offset, let error): failures[offset] = failures[offset] ?? error
        case .dropped(let offset):
          guard let offset else { break waiting }
          failures[offset] = .slowSlave
          slaves.reportWrite(to: placements[offset].slave, failure: RPCError.slowSlave.message)
          group.addTask(operation: nextDrop)
        case .gracePeriodEnded:
          isGracePeriodOver = true
          group.addTask { await Self.event(.timedOut, after: Self.writeTimeout) }
        case .timedOut: break waiting
        }
        // Do not receive the rest of a large object in vain.
        isQuorumLost =
          !sealed.isInMemory && !isEnough(all.subtracting(failures.keys), placements, sharing)
        if isQuorumLost { break }
        if stored.count + failures.count == placements.count { break }
        if isGracePeriodOver, canLeave(attempt, stored: stored, avoiding: failed) { break }
      }
      group.cancelAll()
      await feed.closeAll()
    }
    if let failure = await feed.failure { throw failure }
    return try missing(
      of: attempt, stored: stored, failures: failures, blamesOthers: !isQuorumLost, context)
  }

  /// The placements without a shadow. Throws if they are too many.
  ///
  /// - Parameter blamesOthers: slaves that have neither stored their shadow nor failed count as
  ///   slow.
  func missing(
    of attempt: UploadAttempt, stored: Set<Int>, failures: [Int: RPCError], blamesOthers: Bool,
    _ context: CallContext
  ) throws -> [ShadowPlacement] {
    let placements = attempt.placements
    // The caller's deadline or cancellation says nothing about the slaves.
    guard stored.count == placements.count || (context.remaining > .zero && !Task.isCancelled)
    else {
      throw RPCError(.deadlineExceeded, "the deadline passed while shadows were written")
    }
    var failures = failures
    for offset in placements.indices
    where blamesOthers && !stored.contains(offset) && failures[offset] == nil {
      failures[offset] = .slowSlave
      slaves.reportWrite(to: placements[offset].slave, failure: RPCError.slowSlave.message)
    }
    guard isEnough(stored, placements, attempt.sharing) else {
      throw ShadowWriteFailure(failures: failures.map { (placements[$0].slave, $1) })
    }
    return failures.keys.sorted().map { placements[$0] }
  }

  /// How long to wait for the slower half of the slaves.
  static func gracePeriod(since began: Instant) -> Duration {
    let elapsed = Instant.now - began
    return min(max(gracePeriod.lowerBound, elapsed * gracePeriodFactor), gracePeriod.upperBound)
  }

  private static func event(_ event: WriteEvent, after time: Duration) async -> WriteEvent {
    try? await Runtime.clock.sleep(for: time)
    return event
  }

  private static func send(
    _ offset: Int, of feed: ShadowFeed,
    _ placement: ShadowPlacement, _ writer: ShadowWriter, _ options: CallOptions
  ) async -> WriteEvent {
    do throws(RPCError) {
      try await writer.write(
        feed.body(offset), named: placement.name, to: placement.slave, options)
      return .stored(offset: offset)
    } catch {
      await feed.close(offset)
      return .failed(offset: offset, error)
    }
  }

  /// Whether an attempt may stop waiting for slow slaves: the object is safe without them, or
  /// another attempt can use other slaves. Otherwise they have until the calls time out.
  func canLeave(_ attempt: UploadAttempt, stored: Set<Int>, avoiding failed: Set<String> = [])
    -> Bool
  {
    isEnough(stored, attempt.placements, attempt.sharing)
      || canAvoidOthers(than: stored, attempt.placements, failed)
  }

  /// Whether another attempt finds enough slaves without those that have not stored their shadow.
  private func canAvoidOthers(
    than stored: Set<Int>, _ placements: [ShadowPlacement], _ failed: Set<String>
  ) -> Bool {
    let late = placements.indices.filter { !stored.contains($0) }.map { placements[$0].slave }
    let avoided = failed.union(late)
    return placement.canPlaceNewObject(
      on: slaves.snapshots().filter { !avoided.contains($0.node) }, entropy: entropy)
  }

  private func isEnough(
    _ stored: Set<Int>, _ placements: [ShadowPlacement], _ sharing: Sharing
  ) -> Bool {
    placement.isEnough(stored.map { slaves.location(of: placements[$0].slave) }, of: sharing)
  }

  // MARK: Ending the upload

  /// Tries to abort an upload; the sweep aborts those for which this fails.
  func abort(_ upload: PendingUpload) async {
    let abort = AbortUpload(objectID: upload.objectID.bytes, epoch: upload.epoch)
    do {
      _ = try await log.propose(.abortUpload(abort))
    } catch {
      logger.warning(
        "upload not aborted; the sweep does it later", metadata: ["reason": "\(error)"])
    }
  }
}

/// Some slaves did not store their shadow. The upload can be retried on other slaves.
struct ShadowWriteFailure: Error, RPCErrorConvertible {
  let failures: [(slave: String, error: RPCError)]

  init(failures: [(String, RPCError)]) {
    self.failures = failures.map { ($0.0, $0.1) }
  }

  var slaves: [String] { failures.map(\.slave) }

  var rpcError: RPCError {
    let list = failures.map { "\($0.slave): \($0.error.message)" }.joined(separator: "; ")
    return RPCError(.slavesFailed, "shadows could not be written: \(list)")
  }
}
