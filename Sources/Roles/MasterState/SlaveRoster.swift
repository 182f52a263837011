import Messages

/// What the replicated state knows of the slaves.
struct SlaveRoster: Sendable, Equatable {
  /// The last applied log entry.
  var index: UInt64 = 0
  var slaves: [String: SlaveAddress] = [:]
  /// The values that last came from a master's file.
  var recorded: [String: SlaveAddress] = [:]
  var removed: Set<String> = []
  /// Only for slaves that are not active.
  var decisions: [String: SlaveDecision] = [:]

  /// All slaves that are not declared lost.
  var inUse: [String] { slaves.keys.filter { decisions[$0]?.condition != .lost }.sorted() }

  /// The status of all slaves must fit one message.
  static let maximumSlaves = 1000

  /// The slaves in a master's file that are new or were edited. An entry that has not changed
  /// must not undo a later command of an operator.
  func unrecorded(of configured: [SlaveAddress]) -> [SlaveAddress] {
    configured.filter { !removed.contains($0.node) && recorded[$0.node] != $0 }
  }

  /// The slaves of a master with this file. Edits count at once: if all addresses change, an
  /// operator can correct them without a running cluster.
  func members(with configured: [SlaveAddress]) -> [String: SlaveAddress] {
    slaves.merging(unrecorded(of: configured).map { ($0.node, $0) }) { $1 }
  }
}
