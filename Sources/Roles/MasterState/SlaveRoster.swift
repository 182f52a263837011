import Messages

/// What the replicated state knows of the slaves.
package struct SlaveRoster: Sendable, Equatable {
  /// The last applied log entry.
  package var index: UInt64 = 0
  package var slaves: [String: SlaveAddress] = [:]
  /// The values that last came from a master's file.
  var recorded: [String: SlaveAddress] = [:]
  package var removed: Set<String> = []
  /// Only for slaves that are not active.
  package var decisions: [String: SlaveDecision] = [:]

  package init(index: UInt64 = 0, decisions: [String: SlaveDecision] = [:]) {
    (self.index, self.decisions) = (index, decisions)
  }

  /// All slaves that are not declared lost.
  package var inUse: [String] { slaves.keys.filter { decisions[$0]?.condition != .lost }.sorted() }

  /// The status of all slaves must fit one message.
  static let maximumSlaves = 1000

  /// The slaves in a master's file that are new or were edited. An entry that has not changed
  /// must not undo a later command of an operator.
  package func unrecorded(of configured: [SlaveAddress]) -> [SlaveAddress] {
    configured.filter { !removed.contains($0.node) && recorded[$0.node] != $0 }
  }

  /// The slaves of a master with this file. Edits count at once: if all addresses change, an
  /// operator can correct them without a running cluster.
  package func members(with configured: [SlaveAddress]) -> [String: SlaveAddress] {
    slaves.merging(unrecorded(of: configured).map { ($0.node, $0) }) { $1 }
  }
}
