import Base
import Messages
import RPC
import Shadows

/// Places new objects, and says why too few slaves accept them.
extension PlacementPolicy {
  /// Draws (r, s) for an upload, and chooses its slaves.
  ///
  /// Throws `SlavesAway` if waiting a moment may help, as during the restart of a slave. Any other
  /// refusal needs an operator, so clients do not retry the call.
  ///
  /// - Parameter failed: the slaves at which earlier attempts of this upload have failed.
  func placesForUpload(on slaves: SlaveDirectory, avoiding failed: Set<String>) async throws
    -> (sharing: Sharing, slaves: [String])
  {
    let snapshots = slaves.snapshots()
    let refusal: RPCError
    do throws(RPCError) {
      return try placesForNewObject(
        on: snapshots.filter { !failed.contains($0.node) }, entropy: Runtime.entropy)
    } catch { refusal = error }
    let message = explain(refusal, on: snapshots, failed: failed)
    var expected = Set(snapshots.filter(\.mayReturnSoon).map(\.node))
    if !canPlace(on: snapshots, with: expected) {
      // A slave may have returned since the last poll.
      expected.formUnion(await slaves.answering(snapshots.filter { !$0.isReachable }.map(\.node)))
    }
    let isBrief = canPlace(on: snapshots, with: expected)
    throw RPCError(isBrief ? .slavesAway : refusal.reason ?? .notEnoughSlaves, message)
  }

  /// Whether a new object finds its slaves once the expected ones are back.
  private func canPlace(on slaves: [SlaveSnapshot], with expected: Set<String>) -> Bool {
    let later = slaves.map { slave in
      guard expected.contains(slave.node) else { return slave }
      var slave = slave
      slave.isReachable = true
      slave.freeBytes = max(slave.freeBytes, slave.reserveBytes.addingClamped(1))
      return slave
    }
    return (try? placesForNewObject(on: later, entropy: Runtime.entropy)) != nil
  }

  /// Returns the message of a refusal, with the slaves that take no new objects and their reasons.
  func explain(_ refusal: RPCError, on slaves: [SlaveSnapshot], failed: Set<String> = []) -> String
  {
    let causes = slaves.sorted { $0.node.compareNumerically(to: $1.node) }.compactMap { slave in
      let cause = obstacle(of: slave) ?? (failed.contains(slave.node) ? "fails to store" : nil)
      return cause.map { "\(slave.node) \($0)" }
    }
    if causes.isEmpty { return refusal.message }
    let more = causes.count > 5 ? ["\(causes.count - 5) more slaves fail"] : []
    return (Array(causes.prefix(5)) + more).joined(separator: ", ") + ": " + refusal.message
  }

  private func obstacle(of slave: SlaveSnapshot) -> String? {
    if slave.decision.condition == .lost { return "is lost" }
    if slave.decision.condition == .draining { return "is drained" }
    if slave.hasWrongStore { return "lacks its disk" }
    if !slave.isReachable { return "does not answer" }
    if slave.isReadOnly { return "is read-only" }
    if Self.isDistrusted(slave) { return "is distrusted" }
    return slave.freeBytes <= slave.reserveBytes ? "is full" : nil
  }
}

extension SlaveDirectory {
  /// Returns those of these slaves that answer now. It uses new channels, because the usual ones
  /// pause after failures.
  fileprivate func answering(_ nodes: [String]) async -> [String] {
    await withTaskGroup(of: String?.self) { group in
      for (node, slave) in slaves where nodes.contains(node) {
        group.addTask { [self] in
          let channel = connect(to: slave.address)
          defer { channel.close() }
          let status = try? await channel.unary(
            SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(1)))
          return status.map { _ in node }
        }
      }
      return await group.reduce(into: []) { if let node = $1 { $0.append(node) } }
    }
  }
}
