import Base

/// Bounds the log lines that callers cause: a number at once, and a rate in the long run.
///
/// Callers decide how often an event happens, and a disk can fill.
final class LineAllowance: Sendable {
  enum Permit: Equatable {
    /// `leftOut` is the number of lines that were left out since the last one.
    case granted(leftOut: UInt64)
    case leftOut
  }

  private struct State {
    var bucket: TokenBucket
    var leftOut: UInt64 = 0
  }

  private let clock: any Clock
  private let state: Locked<State>

  init(burst: Int, perSecond: Double, clock: any Clock = Runtime.clock) {
    self.clock = clock
    state = Locked(
      State(
        bucket: TokenBucket(
          capacity: burst, perSecond: perSecond, at: clock.monotonicNanoseconds())))
  }

  func take() -> Permit {
    let now = clock.monotonicNanoseconds()
    return state.withLock { state in
      guard state.bucket.take(at: now) else {
        state.leftOut += 1
        return .leftOut
      }
      defer { state.leftOut = 0 }
      return .granted(leftOut: state.leftOut)
    }
  }
}
