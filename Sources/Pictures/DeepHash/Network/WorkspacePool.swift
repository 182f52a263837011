internal import Base

/// The workspaces of one network, shared by its callers. The pool has as many as there were
/// concurrent calls at most.
final class WorkspacePool: Sendable {
  private let idle = Locked<[PassWorkspace]>([])

  /// Gives `body` exclusive use of a workspace.
  func withWorkspace<Result, Failure: Error>(
    _ body: (PassWorkspace) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    let workspace = idle.withLock { $0.popLast() } ?? PassWorkspace()
    defer { idle.withLock { $0.append(workspace) } }
    return try body(workspace)
  }
}
