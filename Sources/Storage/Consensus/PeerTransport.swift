import Raft

/// Sends a voter's Raft messages and snapshots to other nodes. No method waits.
public protocol PeerTransport: AnyObject, Sendable {
  /// Queues Raft messages for a node. They may be lost.
  ///
  /// - Parameter voter: the node's role and address; nil if the log does not contain the node yet.
  func send(_ messages: [Message], to node: NodeID, _ voter: Voter?)
  /// Sends a snapshot file. `done` gets the index that the receiver installed, or nil after a
  /// failure.
  func sendSnapshot(
    _ path: String, base: LogBase, term: Term, to node: Voter,
    done: @escaping @Sendable (Index?) -> Void)
  func close()
  /// The executor on which messages are sent, or nil if there is none yet.
  var executor: (any TaskExecutor)? { get }
}

extension PeerTransport {
  public var executor: (any TaskExecutor)? { nil }
}
