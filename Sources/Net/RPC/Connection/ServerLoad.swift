import Synchronization

/// The running calls and the bytes that a server, or one caller of it, holds at this moment. May be
/// used on any thread.
///
/// Invariant: no count is negative, because each amount is added before it is subtracted once.
final class ServerLoad: Sendable {
  private let calls = Atomic(0)
  private let unread = Atomic(0)
  private let waiting = Atomic(0)
  /// The load of the whole server, which also counts this one.
  private let whole: ServerLoad?

  init(partOf whole: ServerLoad? = nil) { self.whole = whole }

  var isEmpty: Bool { runningCalls == 0 && unreadBytes == 0 && waitingBytes == 0 }

  /// Handlers that have not returned, even if their calls are over.
  var runningCalls: Int { calls.load(ordering: .relaxed) }
  /// Received bytes that no handler has read.
  var unreadBytes: Int { unread.load(ordering: .relaxed) }
  /// Bytes of answers that wait for credit or room because their callers do not read.
  var waitingBytes: Int { waiting.load(ordering: .relaxed) }

  func callBegan() {
    calls.wrappingAdd(1, ordering: .relaxed)
    whole?.callBegan()
  }

  func callReturned() {
    let left = calls.wrappingSubtract(1, ordering: .relaxed).newValue
    assert(left >= 0, "\(left) calls run after one has returned")
    whole?.callReturned()
  }

  func unreadBytes(_ change: Int) {
    let total = unread.wrappingAdd(change, ordering: .relaxed).newValue
    assert(total >= 0, "\(total) bytes are unread after a change by \(change)")
    whole?.unreadBytes(change)
  }

  func waitingBytes(_ change: Int) {
    let total = waiting.wrappingAdd(change, ordering: .relaxed).newValue
    assert(total >= 0, "\(total) bytes wait after a change by \(change)")
    whole?.waitingBytes(change)
  }
}
