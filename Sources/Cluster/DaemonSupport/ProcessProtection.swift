import CSystem

/// Keeps the keys and files in this process's memory out of logs, core files and other processes.
///
/// Child processes inherit only the limit that forbids core files.
public enum ProcessProtection {
  /// Protects the memory of this process. Call it first in `main`: until then, the Swift runtime
  /// would print memory after a crash.
  public static func begin() {
    let failure = sfm_protect_process()
    if failure != 0 {
      LineLogHandler.writeToStandardError(
        "warning: cannot protect this process from other processes (error \(failure))\n")
    }
  }
}
