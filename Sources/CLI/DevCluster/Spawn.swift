import Base
import Processes
import Terminal

/// Starts the programs of a cluster, and appends their output to a log.
package enum Spawn {
  /// Starts a program in a new session.
  static func daemon(
    _ executable: String, _ arguments: [String], log: String
  ) throws(DiskError) -> ProcessIdentity {
    let pid = try start(executable, arguments, log: log, ownSession: true).pid
    // If it has already exited, its log contains the reason, and the caller reads it.
    return ProcessTable.identity(of: pid)
      ?? ProcessIdentity(pid: pid, startTicks: 0, bootID: ProcessTable.bootID())
  }

  /// Runs a program, appends its output to the file `log`, and waits for its end. Returns its exit
  /// code, or 128 plus the number of the signal that has ended it.
  package static func run(
    _ executable: String, _ arguments: [String], log: String
  ) throws(DiskError) -> Int32 {
    switch try start(executable, arguments, log: log, ownSession: false).wait() {
    case .exited(let status): status
    case .signalled(let number): 128 + number
    }
  }

  private static func start(
    _ executable: String, _ arguments: [String], log: String, ownSession: Bool
  ) throws(DiskError) -> ChildProcess {
    do { return try ChildProcess(executable, arguments, log: log, ownSession: ownSession) } catch {
      throw DiskError(.start, executable, code: error.code)
    }
  }
}
