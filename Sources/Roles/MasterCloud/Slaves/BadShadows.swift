import Base
import MasterState

/// The names of unreadable, missing and corrupt shadows until repair replaces them.
///
/// They are kept only in memory: slaves report their damage again, and reconciliations find missing
/// shadows again.
final class BadShadows: Sendable {
  private struct State {
    var names: [String: Set<[UInt8]>] = [:]
    var losses: [String: UInt64] = [:]
    var insertions: UInt64 = 0
  }

  private let state = Locked(State())
  /// The largest number of names for one slave. When it is reached, reconciliations wait until
  /// repair has removed some names.
  let maximumNames: Int

  init(maximumNames: Int = 100_000) { self.maximumNames = maximumNames }

  /// How many names were inserted so far.
  var insertions: UInt64 { state.withLock { $0.insertions } }

  /// Records a bad shadow, unless the slave's list is full.
  ///
  /// - Parameter isLoss: The slave had the shadow, so this counts as a loss.
  /// - Returns: Whether the name is new.
  @discardableResult
  func insert(_ name: [UInt8], on slave: String, isLoss: Bool = true) -> Bool {
    state.withLock { state in
      guard state.names[slave, default: []].count < maximumNames,
        state.names[slave, default: []].insert(name).inserted
      else { return false }
      if isLoss { state.losses[slave, default: 0] += 1 }
      state.insertions += 1
      return true
    }
  }

  func isFull(for slave: String) -> Bool { count(on: slave) >= maximumNames }

  /// Resets the number of losses when an operator activates the slave.
  func resetLosses(of slave: String) { state.withLock { $0.losses[slave] = nil } }

  func remove(_ name: [UInt8], on slave: String) {
    state.withLock { _ = $0.names[slave]?.remove(name) }
  }

  /// Removes a name and takes back its loss, because the slave had not lost the shadow: it had
  /// moved, or was undeleted.
  func retractLoss(_ name: [UInt8], on slave: String) {
    state.withLock { state in
      guard state.names[slave]?.remove(name) != nil, let losses = state.losses[slave] else {
        return
      }
      state.losses[slave] = losses - min(losses, 1)
    }
  }

  func contains(_ name: [UInt8], on slave: String) -> Bool {
    state.withLock { $0.names[slave]?.contains(name) ?? false }
  }

  func names(on slave: String) -> Set<[UInt8]> { state.withLock { $0.names[slave] ?? [] } }
  func count(on slave: String) -> Int { state.withLock { $0.names[slave]?.count ?? 0 } }
  /// How many shadows the slave lost since the start, including repaired ones.
  func losses(on slave: String) -> UInt64 { state.withLock { $0.losses[slave] ?? 0 } }

  var all: [String: Set<[UInt8]>] { state.withLock { $0.names.filter { !$0.value.isEmpty } } }
}
