import Raft

/// A state that each master builds by applying the entries of the replicated log.
///
/// Applying the same entries must give the same state and the same outcomes on every node.
public protocol ReplicatedStateMachine: Sendable {
  associatedtype Outcome: Sendable

  /// The Swift executor on which the caller should run ``apply(_:first:)`` to avoid changes of
  /// threads, or nil if any executor will do.
  var taskExecutor: (any TaskExecutor)? { get }

  /// Applies consecutive log entries to the state. `first` is the index after the last applied one.
  ///
  /// The index and the membership are part of the state: after a restart all three belong to the
  /// same entry. A failure may undo everything that was not committed.
  /// - Returns: one outcome for each entry; nil if the entry is no command.
  func apply(_ entries: [Entry], first: Index) async throws -> [Outcome?]

  /// Saves all applied entries so that they survive the end of this process, though not necessarily
  /// a power failure.
  ///
  /// One commit covers many calls of ``apply(_:first:)``. After a crash, entries that were not
  /// committed are applied again from the log.
  func commit() async throws

  /// Flushes all applied entries to stable storage.
  /// - Returns: the last applied index.
  func checkpoint() async throws -> Index

  /// Writes a snapshot of the state to a new file. Other calls may run at the same time.
  /// - Returns: the last entry in the snapshot and the membership.
  func writeSnapshot(to path: String) async throws -> LogBase

  /// Replaces the state with the snapshot at `path`, durably and atomically. The file is already
  /// durable, and this call takes it over.
  func install(_ path: String, base: LogBase) async throws
}

extension ReplicatedStateMachine {
  public var taskExecutor: (any TaskExecutor)? { nil }
}

/// The state machine of a witness, which has no state.
public struct NoStateMachine: ReplicatedStateMachine {
  public init() {}

  public func apply(_ entries: [Entry], first: Index) async throws -> [Never?] {
    preconditionFailure("a witness applies no entries")
  }

  public func commit() async throws {}

  public func checkpoint() async throws -> Index {
    preconditionFailure("a witness makes no checkpoints")
  }

  public func writeSnapshot(to path: String) async throws -> LogBase {
    preconditionFailure("a witness writes no snapshots")
  }

  public func install(_ path: String, base: LogBase) async throws {
    preconditionFailure("a witness installs no snapshots")
  }
}
