import Base
import Enrollment
import Logging
import MasterState
import Messages
import RPC

/// Whether the shadows on a slave can be counted on.
enum SlaveAvailability: Hashable, Sendable {
  case good
  /// The slave does not answer, but may come back.
  case away
  /// An operator is draining the slave.
  case leaving
  /// An operator has declared the slave lost, it was silent for too long, or it is not in the
  /// cluster.
  case lost
}

/// The slaves, a channel to each of them, and their health.
final class SlaveDirectory: Sendable {
  struct Slave: Sendable {
    var address: SlaveAddress
    var channel: Channel
  }

  private struct State {
    var roster = SlaveRoster()
    var slaves: [String: Slave] = [:]
    /// The health of each slave. Invariant: it has the same keys as `slaves`.
    var health: [String: SlaveObservation] = [:]
    var unknownShadows: [String: UInt64] = [:]
    /// When the last poll of all slaves ended; before the first poll, when the clock started.
    var lastPoll = Instant(nanoseconds: 0)
  }

  private let configured: [SlaveAddress]
  private let cluster: String
  private let dialer: Dialer
  private let state = Locked(State())
  private let repairAfter: Duration
  private let bad: BadShadows
  private let logger: Logger
  private let clock: any Clock

  static let statusTimeout = Duration.seconds(5)
  /// The number of consecutive status calls that may time out. A busy slave may miss one or two
  /// status calls. A dead one refuses them or misses every one.
  private static let toleratedMisses = 2
  private static let maximumReasonBytes = 200

  /// Creates a directory with the slaves of the configuration file.
  ///
  /// - Parameter repairAfter: A slave that is silent for longer counts as lost.
  init(
    _ configured: [SlaveAddress], cluster: String, dialer: Dialer, repairAfter: Duration,
    bad: BadShadows, clock: any Clock = Runtime.clock, logger: Logger
  ) {
    self.configured = configured
    self.cluster = cluster
    self.dialer = dialer
    self.logger = logger
    self.clock = clock
    self.repairAfter = repairAfter
    self.bad = bad
    set(SlaveRoster())
  }

  // MARK: Members

  var slaves: [String: Slave] { state.withLock { $0.slaves } }

  /// Takes over the slaves and the operators' decisions from the replicated state.
  func set(_ roster: SlaveRoster) {
    let members = roster.members(with: configured)
    let now = clock.now
    state.withLock { state in
      // A concurrent task may have read a later state.
      guard roster.index >= state.roster.index else { return }
      state.roster = roster
      for (node, slave) in state.slaves where members[node]?.address != slave.address.address {
        slave.channel.close()
        state.slaves[node] = nil
      }
      state.health = state.health.filter { members[$0.key] != nil }
      for (node, address) in members {
        state.slaves[node] = Slave(
          address: address, channel: state.slaves[node]?.channel ?? connect(to: address))
        state.health[node] = state.health[node] ?? SlaveObservation(silentSince: now)
      }
      assert(
        state.health.count == state.slaves.count,
        "the health of \(state.health.count) slaves, but \(state.slaves.count) are members")
    }
  }

  /// Makes a new channel, which the caller closes.
  func connect(to slave: SlaveAddress) -> Channel {
    dialer.channel(
      to: slave.address,
      expecting: PeerExpectation(cluster: cluster, role: .slave, node: slave.node))
  }

  func channel(to node: String) throws(RPCError) -> Channel {
    guard let slave = slaves[node] else {
      throw RPCError(.failedPrecondition, "the cluster has no slave '\(node)'")
    }
    return slave.channel
  }

  func location(of node: String) -> SlaveLocation {
    slaves[node]?.address.location ?? SlaveLocation(host: node)
  }

  // MARK: Health

  func decision(on node: String) -> SlaveDecision {
    state.withLock { $0.roster.decisions[node] ?? SlaveDecision() }
  }

  func isReachable(_ node: String) -> Bool {
    state.withLock { $0.health[node]?.reachable ?? false }
  }

  func availability(of node: String) -> SlaveAvailability {
    availability(of: [node])[node] ?? .lost
  }

  /// The availability of all members and of `others`.
  func availability(of others: some Sequence<String> = []) -> [String: SlaveAvailability] {
    let now = clock.now
    return state.withLock { state in
      var result: [String: SlaveAvailability] = [:]
      for node in others { result[node] = .lost }
      for (node, health) in state.health {
        let decision = state.roster.decisions[node] ?? SlaveDecision()
        result[node] =
          if decision.condition == .lost {
            .lost
          } else if let since = health.silentSince, !health.reachable {
            now - min(now, since) >= repairAfter ? .lost : .away
          } else {
            decision.condition == .draining ? .leaving : .good
          }
      }
      return result
    }
  }

  /// How long a master waits for the first answer of a slave, which may start later than it does.
  static let startAllowance = Duration.seconds(300)

  /// The slaves that have not answered since this master started, and may still be starting.
  func starting() -> Set<String> {
    let now = clock.now
    let health = state.withLock { $0.health }
    var nodes: Set<String> = []
    for (node, known) in health where known.lastSeen == nil {
      if let since = known.silentSince, now < since + Self.startAllowance { nodes.insert(node) }
    }
    return nodes
  }

  /// All slaves as ``PlacementPolicy`` sees them: the members and those about which an operator
  /// decided.
  func snapshots() -> [SlaveSnapshot] {
    let now = clock.now
    return state.withLock { state in
      Set(state.slaves.keys).union(state.roster.decisions.keys).map {
        snapshot(of: $0, in: state, at: now)
      }
    }
  }

  private func snapshot(of node: String, in state: State, at now: Instant) -> SlaveSnapshot {
    let health = state.health[node] ?? SlaveObservation()
    let status = health.status ?? SlaveStatusReply()
    return SlaveSnapshot(
      node: node, location: state.slaves[node]?.address.location ?? SlaveLocation(host: node),
      decision: state.roster.decisions[node] ?? SlaveDecision(), isReachable: health.reachable,
      isReadOnly: status.readOnly,
      isResting: health.isResting(at: now) || health.isOverdue(at: now),
      freeBytes: status.freeBytes, reserveBytes: status.reserveBytes,
      storedBytes: status.storedBytes, shadows: status.shadows,
      lostShadows: bad.suspiciousLosses(on: node), mayReturnSoon: health.mayReturnSoon(at: now),
      hasWrongStore: health.hasWrongStore)
  }

  /// Returns the slave's reply to the last poll.
  func status(of node: String) -> SlaveStatusReply? { state.withLock { $0.health[node]?.status } }

  func arrivals(of node: String) -> UInt64 { state.withLock { $0.health[node]?.arrivals ?? 0 } }

  /// A value that changes when the slave's disk may have changed, or when a scrub has read it.
  func diskStamp(of node: String) -> [UInt64] {
    let status = status(of: node) ?? SlaveStatusReply()
    return [arrivals(of: node), status.scrubFindings, status.lastFullScrubMilliseconds]
  }

  /// Makes the comparison of the slave's shadows with the placements due, as its return does.
  func requestReconciliation(of node: String) {
    state.withLock { $0.health[node]?.arrivals += 1 }
  }

  /// The number of unreadable shadows in the slave's last status reply.
  func ownBadShadows(of node: String) -> UInt64 {
    state.withLock { $0.health[node]?.status?.badShadows ?? 0 }
  }

  func setReconciled(_ node: String, arrivals: UInt64, unknownShadows: UInt64) {
    let now = clock.wallTime()
    if arrivals == self.arrivals(of: node) { bad.setReconciled(node) }
    state.withLock { state in
      state.unknownShadows[node] = unknownShadows
      state.health[node]?.lastAudit = now
      state.health[node]?.reconciledArrivals = arrivals
    }
  }

  /// Records that one of the slave's unknown shadows from the last reconciliation is known now.
  func adopted(on node: String) {
    state.withLock { state in
      let count = state.unknownShadows[node] ?? 0
      state.unknownShadows[node] = count - min(count, 1)
    }
  }

  /// The names that a slave has for these objects, also deleted ones.
  func find(_ objects: [ShadowName], on node: String) async throws -> [[UInt8]] {
    if objects.isEmpty { return [] }
    let names = try await channel(to: node).unary(
      SlaveCloudMethods.listShadows, ListShadowsRequest(prefixes: objects.map(\.prefix)),
      CallOptions(timeout: Self.statusTimeout)
    ).names
    return names.prefix(objects.count * ShadowName.maximumFound).filter { $0.count == 16 }
  }

  // MARK: Marks of the masters' state

  /// The marks that reachable slaves store, and the maximum age of their replies.
  func marks(withVoidOnes: Bool = false) -> (marks: [MasterMark], age: Duration) {
    let now = clock.now
    return state.withLock { state in
      let marks = state.health.values.filter(\.reachable).map { health in
        health.status?.mark.flatMap { withVoidOnes && $0.changeIndex > 0 ? $0 : nil } ?? health.mark
      }
      return (marks, now - min(now, state.lastPoll))
    }
  }

  /// Sends the mark to every reachable slave that has an older one. The next call retries.
  func send(_ mark: MasterMark) async {
    let behind = state.withLock { state in
      state.health.filter { $1.reachable && mark.isNewer(than: $1.mark) }.compactMap {
        state.slaves[$0.key]?.channel
      }
    }
    // A slow slave must not delay the next mark for the others.
    let options = CallOptions(timeout: .milliseconds(500))
    await withTaskGroup(of: Void.self) { group in
      for channel in behind {
        group.addTask { _ = try? await channel.unary(SlaveCloudMethods.keepMark, mark, options) }
      }
    }
  }

  // MARK: Polling

  /// Requests the status of all slaves concurrently.
  func poll(timeout: Duration = SlaveDirectory.statusTimeout) async {
    await withTaskGroup(of: Void.self) { group in
      for (node, slave) in slaves { group.addTask { await self.poll(node, slave, timeout) } }
    }
    let now = clock.now
    state.withLock { $0.lastPoll = now }
  }

  private func poll(_ node: String, _ slave: Slave, _ timeout: Duration) async {
    let askedAt = clock.now
    state.withLock { state in
      guard state.health[node]?.unansweredSince == nil else { return }
      state.health[node]?.unansweredSince = askedAt
    }
    do {
      var status = try await slave.channel.unary(
        SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: timeout))
      // The reason becomes part of every cluster status reply, which must fit a message.
      status.readOnlyReason = status.readOnlyReason.shortened(toBytes: Self.maximumReasonBytes)
      if let bucket = status.bucket {
        status.bucket?.name = bucket.name.shortened(toBytes: Self.maximumReasonBytes)
        status.bucket?.problem = bucket.problem.shortened(toBytes: 2 * Self.maximumReasonBytes)
        status.bucket?.lockProblem = bucket.lockProblem.shortened(
          toBytes: 2 * Self.maximumReasonBytes)
      }
      let wasReachable = state.withLock { [status] state in
        // The slave may have been removed during the call.
        guard var health = state.health[node] else { return true }
        let wasReachable = health.reachable
        health.reachable = true
        health.silentSince = nil
        health.unansweredSince = nil
        health.misses = 0
        health.hasWrongStore = false
        health.lastSeen = clock.wallTime()
        health.message = Self.problem(in: status)
        if !wasReachable || health.status?.instance != status.instance { health.arrivals += 1 }
        health.status = status
        health.askedAt = askedAt
        state.health[node] = health
        return wasReachable
      }
      if !wasReachable { logger.info("slave is reachable", metadata: ["slave": "\(node)"]) }
    } catch {
      // The caller of a status call may give up. That says nothing about the slave.
      if !Task.isCancelled { reportFailure(of: node, error) }
    }
  }

  /// What an operator has to know about a slave that answers; empty if there is no problem.
  private static func problem(in status: SlaveStatusReply) -> String {
    if status.readOnly { return status.readOnlyReason }
    if status.reserveBytes > 0, status.freeBytes <= status.reserveBytes {
      return "nearly full: it gets no new objects"
    }
    if status.badShadows > 0 { return "\(status.badShadows) unreadable shadows; see its log" }
    return status.damages > 0 ? "\(status.damages) damaged records; see its log" : ""
  }

  /// Records a failed call that tells something about the slave, not only about that call.
  func reportFailure(of node: String, _ error: RPCError) {
    let now = clock.now
    let isNew = state.withLock { state in
      guard var health = state.health[node] else { return false }
      defer { state.health[node] = health }
      health.message = error.message.shortened(toBytes: Self.maximumReasonBytes)
      if error.code == .deadlineExceeded {
        health.misses += 1
        if health.misses <= Self.toleratedMisses { return false }
      }
      let wasReachable = health.reachable
      health.reachable = false
      health.hasWrongStore = error.reason == .wrongStore
      health.silentSince = health.silentSince ?? now
      return wasReachable
    }
    if isNew {
      logger.warning(
        "slave does not answer", metadata: ["slave": "\(node)", "reason": "\(error)"])
    }
  }

  // MARK: Reads of shadows

  /// How long reads avoid a late slave. It is longer than the three status calls that it takes to
  /// declare a silent slave unreachable.
  private static let lateDuration = Duration.seconds(20)

  /// Records that these slaves were overtaken by slaves that a read asked later. Reads then prefer
  /// other slaves for a while.
  func reportLate(_ nodes: [String]) {
    for node in nodes {
      let until = clock.now + Self.lateDuration
      state.withLock { $0.health[node]?.lateUntil = until }
    }
  }

  func bucket(of node: String) -> SlaveBucket? {
    state.withLock { $0.health[node]?.status?.bucket }
  }

  func isLate(_ node: String) -> Bool {
    let now = clock.now
    return state.withLock { state in
      state.health[node].map { $0.isLate(at: now) || $0.isOverdue(at: now) } ?? false
    }
  }

  // MARK: Writes of shadows

  private static let firstRest = Duration.seconds(1)
  /// How often the pause after a failed write doubles. The longest pause is 2^6 s, about a minute.
  private static let maximumRestDoublings = 6
  private static let goodWritesToRecover = 20

  /// Records whether a slave stored a shadow.
  ///
  /// A slave that answers status calls may still refuse some or all shadows. After each failure it
  /// gets no shadows for a while, and this rest doubles until many writes in a row succeed.
  func reportWrite(to node: String, failure: String?) {
    let now = clock.now
    let isNew = state.withLock { state in
      guard var health = state.health[node] else { return false }
      defer { state.health[node] = health }
      guard let failure else {
        health.goodWrites += 1
        if health.goodWrites >= Self.goodWritesToRecover { health.failedWrites = 0 }
        return false
      }
      // Concurrent writes that fail together count as one failure.
      guard !health.isResting(at: now) else { return false }
      let factor: Int = 1 << min(health.failedWrites, Self.maximumRestDoublings)
      health.restsUntil = now + Self.firstRest * factor
      health.failedWrites += 1
      health.goodWrites = 0
      health.writeFailure = failure.shortened(toBytes: Self.maximumReasonBytes)
      return health.failedWrites == 1
    }
    if isNew, let failure {
      logger.warning(
        "slave does not store shadows", metadata: ["slave": "\(node)", "reason": "\(failure)"])
    }
  }

  /// Records that the slave lacks a shadow of a stored object, so that repair makes it.
  func reportMissing(_ name: [UInt8], on node: String) {
    bad.insert(name, on: node, .unwritten)
  }

  // MARK: Status for operators

  /// Returns the health of all slaves for a status reply, ordered by name.
  ///
  /// - Parameter counts: Placed shadows and garbage of the slaves for which they were counted.
  func summary(_ counts: [String: (placed: Int, garbage: Int)]) -> [SlaveHealth] {
    let now = clock.now
    let availability = self.availability()
    let state = self.state.withLock { $0 }
    return state.slaves.sorted { $0.key.compareNumerically(to: $1.key) }.map { node, slave in
      let known = state.health[node] ?? SlaveObservation()
      let decision = state.roster.decisions[node] ?? SlaveDecision()
      let location = slave.address.location
      var summary = SlaveHealth(
        node: node, address: slave.address.address.description, reachable: known.reachable,
        lastSeenMilliseconds: known.lastSeen?.milliseconds ?? 0,
        corruptShadows: bad.losses(on: node),
        message: known.message.isEmpty && known.failedWrites > 0 && known.goodWrites == 0
          ? "the last write failed: \(known.writeFailure)" : known.message,
        condition: decision.condition, replacement: decision.replacement, host: location.host,
        rack: location.rack, zone: location.zone, badShadows: UInt64(bad.count(on: node)),
        placedShadows: UInt64(counts[node]?.placed ?? 0),
        unknownShadows: state.unknownShadows[node] ?? 0, givenUp: availability[node] == .lost,
        garbageShadows: UInt64(counts[node]?.garbage ?? 0),
        lastAuditMilliseconds: known.lastAudit?.milliseconds ?? 0,
        awaitsAudit: known.reconciledArrivals != known.arrivals)
      summary.wrongStore = known.hasWrongStore
      if let status = known.status {
        summary.update(status)
        let age = (known.askedAt ?? now).duration(to: now).wholeMilliseconds
        summary.bucket?.lagMilliseconds = age.addingClamped(status.bucket?.lagMilliseconds ?? 0)
        summary.distrusted = PlacementPolicy.isDistrusted(snapshot(of: node, in: state, at: now))
        if summary.distrusted, summary.message.isEmpty || status.badShadows > 0 {
          summary.message = "lost \(summary.corruptShadows) shadows, so it gets no new ones"
        }
      }
      return summary
    }
  }
}

extension SlaveHealth {
  fileprivate mutating func update(_ status: SlaveStatusReply) {
    bucket = status.bucket
    shadows = status.shadows
    deletedShadows = status.deletedShadows
    storedBytes = status.storedBytes
    freeBytes = status.freeBytes
    readOnly = status.readOnly
    reserveBytes = status.reserveBytes
    lastFullScrubMilliseconds = status.lastFullScrubMilliseconds
    scrubbedBytes = status.scrubbedBytes
    scrubFindings = status.scrubFindings
    version = status.version.shortened(toBytes: 40)
  }
}

extension String {
  /// Orders "scs-9" before "scs-10": the shorter name first, because numbers have no leading zeros.
  func compareNumerically(to other: String) -> Bool {
    (utf8.count, self) < (other.utf8.count, other)
  }
}
