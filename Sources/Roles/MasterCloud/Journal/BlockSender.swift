import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC

/// Sends the blocks of this master's state to the slaves (docs/design/archive.md, section 5).
final class BlockSender: Sendable {
  /// One attempt to send the oldest unsent blocks. It yields the sequence number up to which enough
  /// slaves have the journal.
  private typealias Round = Task<Result<UInt64, RPCError>, Never>

  let state: ClusterState
  let slaves: SlaveDirectory
  /// The source of the root, or nil if there is no key control entity.
  let roots: RootSource?
  private let keys: KeySource
  private let restores: RestoreGuard
  private let placement: PlacementPolicy
  private let journals = Locked<[String: SlaveJournal]>([:])
  private let round = Locked<Round?>(nil)
  /// Why the last round has failed, or empty.
  let problem = Locked("")

  init(
    state: ClusterState, slaves: SlaveDirectory, roots: RootSource?, keys: KeySource,
    restores: RestoreGuard, placement: PlacementPolicy
  ) {
    self.state = state
    self.slaves = slaves
    self.roots = roots
    self.keys = keys
    self.restores = restores
    self.placement = placement
  }

  var features: FeatureReader { FeatureReader(slaves: slaves, keys: keys) }
  var audit: AuditReader { AuditReader(sender: self, keys: keys) }

  /// The number of slaves that must have a block.
  var copies: Int { (placement.minimumTolerance ?? 1) + 1 }

  /// The journals of all slaves that are not declared lost.
  var holders: [SlaveJournal] {
    let nodes = slaves.slaves.keys.filter { slaves.decision(on: $0).condition != .lost }
    return journals.withLock { known in
      nodes.map { node in
        let journal = known[node] ?? SlaveJournal(node, slaves: slaves, roots: roots)
        known[node] = journal
        return journal
      }
    }
  }

  /// Returns when enough slaves have all that this master had applied before the call.
  func flush() async throws(RPCError) {
    guard let target = state.lastUnsentBlock else { return }
    // Group commit: the blocks that come up during a round share the next one.
    while try await runningRound().value.get() < target {
      if Task.isCancelled { throw RPCError(.cancelled, "the journal is still being written") }
    }
  }

  private func runningRound() -> Round {
    round.withLock { running in
      let task = running ?? Round { await self.runRound() }
      running = task
      return task
    }
  }

  private func runRound() async -> Result<UInt64, RPCError> {
    defer { round.withLock { $0 = nil } }
    do {
      let sent = try await sendOldest()
      problem.withLock { $0 = "" }
      return .success(sent)
    } catch {
      let failure = RPCError(answering: error)
      problem.withLock { $0 = failure.message }
      return .failure(failure)
    }
  }

  private func sendOldest() async throws -> UInt64 {
    let holders = holders
    // A cluster without slaves has no objects. Its blocks wait for the first slave.
    if holders.isEmpty { return .max }
    let (unsent, end, mark) = try await state.read { machine in
      let unsent = try machine.blockTable.unsent(limit: 250, bytes: 2 << 20)
      return try (
        unsent, unsent.last?.name.sequence ?? machine.blockTable.position().last, machine.mark()
      )
    }
    if unsent.isEmpty { return end }
    // An older copy of the state would fork the journal.
    try await restores.admit()
    guard restores.isSound else { throw RPCError(.journalBehind, "no slave has answered yet") }
    let ring = try await keys.ring(
      meeting: Set(unsent.map { .key(.threshold, version: $0.keyVersion) }))
    let blocks = try await compute(sizeBytes: unsent.reduce(0) { $0 + $1.text.count }) {
      try unsent.map { block in
        guard let key = ring.key(.threshold, version: block.keyVersion) else {
          throw RPCError(.noKey, "this master has no threshold key of version \(block.keyVersion)")
        }
        return BlockCipher.seal(block.text, as: block.name, key: key, version: block.keyVersion)
      }
    }
    try await send(to: holders) { $0.send(blocks, mark: mark) }
    try await state.markSent(blocks.map(\.key))
    return end
  }

  /// Starts a write at each slave, and returns when enough have succeeded.
  func send(to holders: [SlaveJournal], _ write: (SlaveJournal) -> Task<RPCError?, Never>)
    async throws
  {
    let all = holders.map(\.node)
    let reachable = holders.filter { slaves.isReachable($0.node) }
    let asked = isEnough(reachable.map(\.node), of: all) ? reachable : holders
    let (answers, sink) = AsyncStream<(node: String, failure: RPCError?)>.makeStream()
    for slave in asked {
      let sending = write(slave)
      Task { sink.yield((slave.node, await sending.value)) }
    }
    var stored: [String] = []
    var failures: [String] = []
    for await (node, failure) in answers.prefix(asked.count) {
      if let failure {
        failures.append(
          "\(node): " + failure.message.shortened(toBytes: 200).trimmingPrefix("\(node): "))
      } else {
        stored.append(node)
      }
      if isEnough(stored, of: all) { return }
    }
    throw RPCError(
      .journalBehind,
      "only \(stored.count) of \(all.count) slaves take the journal"
        + " (\(failures.sorted().prefix(3).joined(separator: "; ")))")
  }

  /// Whether a block on these slaves survives all that a new object must survive.
  private func isEnough(_ stored: [String], of all: [String]) -> Bool {
    func isSpread(_ nodes: [String]) -> Bool {
      placement.surviveLossOf.mostTogether(nodes.map(slaves.location)) < nodes.count
    }
    return stored.count >= min(copies, all.count) && (isSpread(stored) || !isSpread(all))
  }
}
