import Base
import Enrollment
import MasterState
import Messages
import RPC

/// The leader's part in an erasure by officers: it erases the records, and has the slaves destroy
/// the shadows (docs/design/trust.md). Every step can be repeated.
struct OrderedErasure: Sendable {
  private struct Work {
    var order: ErasureOrder?
    /// The slaves that are done, with the shadows that they keep and those that no object has.
    var done: [String: (kept: UInt64, unknown: UInt64)] = [:]
    var outcome: ErasureOutcome?
  }

  /// Their names must fit one call.
  private static let objectsAtOnce = 1000 / ShadowName.maximumFound

  private let upkeep: RecordUpkeep
  let audit: SlaveAudit
  private let work = Locked(Work())
  private var state: ClusterState { audit.state }
  private var log: any ReplicatedLog { audit.log }

  init(upkeep: RecordUpkeep, audit: SlaveAudit) { (self.upkeep, self.audit) = (upkeep, audit) }

  /// Takes the order that the key control entity has sent. Returns its outcome, if it has one yet.
  func follow(_ order: ErasureOrder?) -> ErasureOutcome? {
    work.withLock { work in
      if work.order != order { work = Work(order: order) }
      return work.outcome
    }
  }

  func carryOut() async throws {
    let before = work.withLock { $0 }
    guard let order = before.order else { return }
    if try await !state.read({ try $0.erasureTable.isComplete(order) }) {
      try await eraseRecords(of: order)
    }
    var done = before.done
    // A slave from a master's file can have shadows before the roster has it.
    let slaves = audit.slaves.summary([:]).filter { $0.condition != .lost }
    var failure: (any Error)?
    for slave in slaves where done[slave.node] == nil && slave.reachable {
      do { done[slave.node] = try await clear(slave, by: order) } catch { failure = error }
    }
    var outcome = try await state.read { try $0.erasureTable.outcome(of: order) }
    outcome.awaitedSlaves = slaves.map(\.node).filter { done[$0] == nil }
    outcome.keptShadows = done.values.reduce(0) { $0 + $1.kept }
    outcome.unknownShadows = done.values.reduce(0) { $0 + $1.unknown }
    work.withLock { if $0.order == order { ($0.done, $0.outcome) = (done, outcome) } }
    if let failure { throw failure }
  }

  private func eraseRecords(of order: ErasureOrder) async throws {
    try await log.readBarrier()
    if order.wholeSite {
      // Close the site's keys first, so that no upload in progress commits behind the listing.
      try await upkeep.keys.refresh()
      try await upkeep.storeInventory()
    }
    var after: [UInt8] = []
    while order.wholeSite {
      let entries = try await state.read { [after] in
        try $0.objectTable.entries(after: after, limit: Self.objectsAtOnce)
      }
      guard let last = entries.last else { break }
      after = last.id
      let ids = entries.filter { $0.site == order.site }.map(\.id)
      if ids.isEmpty { continue }
      try await log.propose(.eraseFiles(EraseFiles(order: order, objectIDs: ids))).check()
    }
    let erase = EraseFiles(fileIDs: order.fileIDs, order: order, completesOrder: true)
    try await log.propose(.eraseFiles(erase)).check()
  }

  private func clear(_ slave: SlaveHealth, by order: ErasureOrder) async throws -> (
    kept: UInt64, unknown: UInt64
  ) {
    var kept = try await destroyShadows(of: order, on: slave.node)
    if order.unknownShadows {
      // A disk that was restored from a copy has the shadows of earlier erasures again.
      for number in try await state.read({ try $0.erasureTable.numbers() }) {
        guard let earlier = try await state.read({ try $0.erasureTable.order(number) }) else {
          continue
        }
        do { _ = try await destroyShadows(of: earlier, on: slave.node) } catch let error as RPCError
          where error.reason == .notOrdered
        {
          // Its authority has expired, so its shadows count as unknown.
        }
      }
      _ = try await audit.run(slave.node) {
        kept += try await delete(DeleteShadowsRequest(names: $0), on: slave.node)
      }
    } else if !slave.awaitsAudit {
      // An audit of a large slave takes minutes.
      return (kept, slave.unknownShadows)
    }
    return (kept, UInt64(try await audit.run(slave.node).unknown))
  }

  /// Asks the slave by object, not by placement, which also finds copies that the state has
  /// forgotten. Returns the number of shadows that the slave keeps.
  private func destroyShadows(of order: ErasureOrder, on slave: String) async throws -> UInt64 {
    var request = DeleteShadowsRequest(order: order, site: order.site, ids: order.fileIDs)
    if !order.fileIDs.isEmpty {
      // The slave searches its deleted shadows itself. Add those that it has yet to delete.
      request.overwritten = try await state.garbage(on: slave, limit: 1000)
      _ = try await delete(request, on: slave)
    }
    var kept: UInt64 = 0
    var after: [UInt8] = []
    while case let ids = try await objectIDs(of: order, after: after), let last = ids.last {
      after = last
      let prefixes = ids.map { ShadowName(id: $0, site: order.site, slave: slave) }
      let found = try await audit.slaves.find(prefixes, on: slave)
      if order.wholeSite {
        request.names = found
        request.ids = ids
      } else {
        request.overwritten = found
      }
      if !found.isEmpty { kept += try await delete(request, on: slave) }
      // As garbage, a shadow that returns would go to the slave's trash without being counted.
      let remaining = Set(try await audit.slaves.find(prefixes, on: slave))
      let gone = try await state.read { machine in
        try ids.flatMap { try machine.garbage(of: $0, on: slave) }.filter {
          !remaining.contains($0)
        }
      }
      if gone.isEmpty { continue }
      try await log.propose(.shadowsCollected(ShadowsCollected(slave: slave, names: gone))).check()
    }
    return kept
  }

  private func objectIDs(of order: ErasureOrder, after id: [UInt8]) async throws -> [[UInt8]] {
    try await state.read {
      try $0.erasureTable.objectIDs(of: order, after: id, limit: Self.objectsAtOnce)
    }
  }

  /// Returns the number of shadows that the slave keeps.
  private func delete(_ request: DeleteShadowsRequest, on slave: String) async throws -> UInt64 {
    try await log.readBarrier()
    let reply = try await audit.slaves.channel(to: slave).unary(
      SlaveCloudMethods.deleteShadows, request, CallOptions(timeout: .seconds(30)))
    return UInt64(reply.deleted)
  }
}
