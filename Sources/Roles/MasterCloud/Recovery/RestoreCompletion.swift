import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Gives restored masters the erasures and objections that the sources of the restore lacked, and
/// that the key control entity or the running slaves know (docs/design/archive.md, section 6).
final class RestoreCompletion: Sendable {
  let sender: BlockSender
  let log: any ReplicatedLog
  private let keys: KeySource
  private let keyControl: Channel?
  private let bulletin: Locked<Bulletin?>
  private let isDone = Locked(false)
  /// The keys of the later blocks whose decisions are taken. Most slaves have the same blocks.
  private let taken = Locked<Set<[UInt8]>>([])

  /// How long the leader waits for silent slaves. It takes their decisions when they answer.
  private static let patience = Duration.seconds(10)
  private static let maximumListed = 2_000_000

  private var state: ClusterState { sender.state }

  init(
    _ sender: BlockSender, log: any ReplicatedLog, keys: KeySource, keyControl: Channel?,
    bulletin: Locked<Bulletin?>
  ) {
    self.sender = sender
    self.log = log
    self.keys = keys
    self.keyControl = keyControl
    self.bulletin = bulletin
  }

  private func isComplete() async throws -> Bool {
    if isDone.withLock({ $0 }) { return true }
    // A master that joins has an empty state until it gets the restored one.
    let (awaits, index) = try await state.read {
      (try $0.erasureTable.awaitsDecisions(), try $0.appliedIndex())
    }
    if !awaits, index > 0 { isDone.withLock { $0 = true } }
    return !awaits
  }

  /// Returns when the state has all decisions. Throws UNAVAILABLE if that takes some seconds.
  func require() async throws(RPCError) {
    if isDone.withLock({ $0 }) { return }
    let deadline = Instant.now + .seconds(3)
    do {
      while try await !isComplete() {
        guard Instant.now < deadline else {
          throw RPCError(
            .unavailable,
            "the restored masters serve no files until they have asked the key control entity and"
              + " the slaves for later erasures")
        }
        try await Runtime.clock.sleep(for: .milliseconds(50))
      }
    } catch { throw RPCError(answering: error) }
  }

  /// Starts the leader's worker.
  func start(on workers: Workers, if isSound: @escaping @Sendable () -> Bool) {
    var firstAttempt: Instant?
    let backoff = Backoff(first: .milliseconds(200), longest: .seconds(2))
    workers.start(Worker("later erasures", every: .milliseconds(200), backoff: backoff)) { [self] in
      if try await isComplete() { return .done }
      guard isSound() else { return .idle }
      let since = firstAttempt ?? .now
      firstAttempt = since
      let isPatient = Instant.now < since + Self.patience
      for slave in sender.holders {
        if isPatient, !sender.slaves.isReachable(slave.node) { return .idle }
      }
      try await takeDecisions(of: sender.holders, toleratesFailures: !isPatient)
      try await log.propose(.eraseFiles(EraseFiles(endsRestore: true))).check()
      return .done
    }
  }

  private func takeDecisions(of slaves: [SlaveJournal], toleratesFailures: Bool) async throws {
    try await carryOut(orderedErasures())
    for slave in slaves where sender.slaves.isReachable(slave.node) {
      do { try await takeDecisions(from: blocks(on: slave), on: slave) } catch {
        // One slave must not keep the archive closed.
        guard toleratesFailures, !Task.isCancelled else { throw error }
      }
    }
  }

  private func orderedErasures() async throws -> [Erasure] {
    guard let keyControl else { return [] }
    var erasures: [Erasure] = []
    do throws(RPCError) {
      let call = try await keyControl.open(
        TrustMethods.listErasures, CallOptions(timeout: .seconds(60)))
      try await call.sendLast(ListErasuresRequest())
      while let erasure = try await call.receiveMessage() { erasures.append(erasure) }
    } catch {
      // An older key control entity only repeats its erasures.
      guard error.code == .permissionDenied else { throw error }
    }
    return erasures
  }

  private func blocks(on slave: SlaveJournal) async throws -> [[UInt8]] {
    var listed: [[UInt8]] = []
    while listed.count < Self.maximumListed {
      let reply = try await slave.list(after: listed.last ?? [])
      listed += reply.keys
      guard reply.more, !reply.keys.isEmpty else { break }
    }
    return listed
  }

  /// Takes the decisions from those of a slave's blocks that follow all that the restore has seen.
  func takeDecisions(from listed: [[UInt8]], on slave: SlaveJournal) async throws {
    let position = try await state.read { try $0.blockTable.position() }
    let known = taken.withLock { $0 }
    let later = listed.filter { key in
      guard let name = BlockName(key), !name.isRoot, !known.contains(key) else { return false }
      return name.generation < position.generation && name.sequence > position.seenByRestore
    }
    if later.isEmpty { return }
    let trusted = try trustedBulletin()
    var decisions = LaterDecisions()
    var read: [[UInt8]] = []
    for key in later {
      guard let sealed = try await slave.block(key),
        let block = BlockCipher.open(sealed, keys: keys.ring)
      else { continue }
      read.append(key)
      for fact in block.facts {
        // Masters cannot open rows, but only a master can seal a block.
        decisions.add(
          fact, isSigned: { $0.isSigned(byAuthorityOf: trusted) }, isAuthentic: { _, _ in true })
      }
    }
    try await keep(objections: decisions.objections)
    try await carryOut(
      decisions.orders.sorted { $0.key < $1.key }.map {
        Erasure(order: $0.value, outcome: ErasureOutcome())
      })
    taken.withLock { $0.formUnion(read) }
  }

  private func trustedBulletin() throws(RPCError) -> Bulletin {
    guard let known = bulletin.withLock({ $0 }) else {
      throw RPCError(.keyControlUnreachable, "the key control entity has not answered yet")
    }
    return known
  }

  private func keep(objections: [Fact]) async throws {
    guard try await state.level() >= LogCommand(command: .keepObjections(CommitRows())).level
    else { return }
    for fact in objections {
      guard let site = fact.key?.scope, case .row(let stated) = fact.value, let row = stated.row,
        try await state.read({ try $0.rowTable(of: site).present(row.name)?.version }) ?? 0
          < row.version
      else { continue }
      let commit = RowCommit(commitID: Runtime.entropy.bytes(ObjectLimits.tokenBytes), rows: [row])
      // A malformed row is refused for good, and must not hold up the others.
      _ = try await log.propose(.keepObjections(CommitRows(site: site, commit: commit)))
    }
  }

  /// Repeats the erasures that masters have carried out before, and that this state lacks.
  private func carryOut(_ erasures: [Erasure]) async throws {
    let level = try await state.level()
    for erasure in erasures.lasting where erasure.outcome != nil {
      guard let order = erasure.order else { continue }
      while try await !state.read({ try $0.erasureTable.isComplete(order) }) {
        // The key control entity signs an order again if its authority is no longer trusted.
        guard order.isSigned(byAuthorityOf: try trustedBulletin()) else {
          throw RPCError(.keysNotFresh, "erasure \(order.number) has no valid signature yet")
        }
        let erase = EraseFiles(order, isRepeated: true, atLevel: level)
        try await log.propose(.eraseFiles(erase)).check()
      }
    }
  }
}

/// The log as the calls of owners and users see it. After a restore they wait until the state has
/// all later erasures and objections.
struct CompleteLog: ReplicatedLog {
  let log: any ReplicatedLog
  let completion: RestoreCompletion

  func propose(_ command: LogCommand) async throws(RPCError) -> LogOutcome {
    try await completion.require()
    return try await log.propose(command)
  }

  func readBarrier() async throws(RPCError) {
    try await log.readBarrier()
    try await completion.require()
  }

  func readBarrier(noOlderThan milliseconds: UInt64) async throws(RPCError) {
    try await log.readBarrier(noOlderThan: milliseconds)
    try await completion.require()
  }

  func flushJournal() async throws(RPCError) { try await log.flushJournal() }

  func close() async { await log.close() }
}

extension EraseFiles {
  /// Creates the next step of an order. Masters of level 1 would not know that it is repeated.
  init(_ order: ErasureOrder, isRepeated: Bool, atLevel level: UInt32) {
    self.init(order: order, isRepeated: isRepeated && (level >= 2 || order.needsLevelTwo))
  }
}
