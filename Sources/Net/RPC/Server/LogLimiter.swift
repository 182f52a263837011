import Base

/// Prevents peers from filling the log. Each kind of line has its own limit. Counters count all
/// events, also those that are not logged.
final class LogLimiter: Sendable {
  static let linesAtOnce = 20
  static let linesPerSecond = 2.0
  private let clock: any Clock
  private let allowances = Locked<[String: LineAllowance]>([:])

  init(clock: any Clock = Runtime.clock) { self.clock = clock }

  /// Asks for permission to log one line.
  ///
  /// - Parameter kind: a constant text of this program, so that there are few kinds.
  func take(_ kind: String) -> LineAllowance.Permit {
    let allowance = allowances.withLock { allowances in
      if let known = allowances[kind] { return known }
      let new = LineAllowance(
        burst: Self.linesAtOnce, perSecond: Self.linesPerSecond, clock: clock)
      allowances[kind] = new
      return new
    }
    return allowance.take()
  }
}
