import Glibc
import RPC

/// Sends the daemon's state to systemd, as sd_notify(3) does. Does nothing without systemd.
public struct ServiceManager: Sendable {
  private let socketPath: String?
  /// The interval in which systemd expects heartbeats; nil if it expects none.
  public let watchdogMicroseconds: UInt64?

  /// Reads systemd's settings from the variables NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID.
  public init(environment: (String) -> String? = ServiceManager.environment) {
    let path = environment("NOTIFY_SOCKET")
    socketPath = path.flatMap { $0.hasPrefix("/") || $0.hasPrefix("@") ? $0 : nil }
    let owner = environment("WATCHDOG_PID")
    let isOurs = owner == nil || owner == String(getpid())
    let interval = environment("WATCHDOG_USEC").flatMap { UInt64($0) } ?? 0
    watchdogMicroseconds = isOurs && interval > 0 ? interval : nil
  }

  @Sendable public static func environment(_ name: String) -> String? {
    getenv(name).map { String(cString: $0) }
  }

  /// Sets the line that `systemctl status` shows. Line feeds become spaces, because they would
  /// begin another variable.
  public func status(_ text: String) {
    notify("STATUS=\(String(text.map { $0.isNewline ? " " : $0 }))")
  }

  /// Sends one datagram of `KEY=value` lines to systemd. Returns false if nothing received it.
  @discardableResult
  public func notify(_ state: String) -> Bool {
    guard let socketPath else { return false }
    do {
      // Sending blocks while the receiver's queue is full.
      try LocalSocket(.datagram, at: socketPath, timeoutSeconds: 2).send(Array(state.utf8))
      return true
    } catch { return false }
  }
}
