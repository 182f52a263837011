import Messages

/// The list of slaves in the masters' replicated state, with the operators' decisions about them.
package struct SlaveRoster: Sendable, Equatable {
  /// The index of the last log entry that was applied when the roster was read.
  package var index: UInt64 = 0
  package var slaves: [String: SlaveAddress] = [:]
  /// The address of each slave as it was last taken from a master's configuration file.
  var recorded: [String: SlaveAddress] = [:]
  package var removed: Set<String> = []
  /// The operators' decisions about draining and lost slaves, by name. Active slaves have no entry.
  package var decisions: [String: SlaveDecision] = [:]

  package init(index: UInt64 = 0, decisions: [String: SlaveDecision] = [:]) {
    self.index = index
    self.decisions = decisions
  }

  /// The sorted names of all slaves that are not declared lost.
  package var inUse: [String] { slaves.keys.filter { decisions[$0]?.condition != .lost }.sorted() }

  /// The largest number of slaves in a cluster. The status of all slaves must fit one message.
  static let maximumSlaves = 1000

  /// Returns the slaves in a master's configuration file that are new or were edited since the log
  /// last recorded them. Unchanged entries are left out, because they must not undo a later command
  /// of an operator.
  package func unrecorded(of configured: [SlaveAddress]) -> [SlaveAddress] {
    configured.filter { !removed.contains($0.node) && recorded[$0.node] != $0 }
  }

  /// Returns the slaves that a master uses, by name: those in the masters' replicated state,
  /// overlaid with the entries of its configuration file that differ from what the log has
  /// recorded. Edits count at once, so an operator can correct all addresses without a running
  /// cluster.
  package func members(with configured: [SlaveAddress]) -> [String: SlaveAddress] {
    slaves.merging(unrecorded(of: configured).map { ($0.node, $0) }) { $1 }
  }
}
