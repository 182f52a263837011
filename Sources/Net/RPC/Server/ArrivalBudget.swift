import Base

/// Bounds the memory of announced bytes that arrive before their call has entered its
/// ``AdmissionGate``.
///
/// Calls never wait for a part of this budget, because calls that hold a part each could wait for
/// one another for ever. If the budget is used up, a call waits in the gate for all its memory at
/// once.
final class ArrivalBudget: Sendable {
  private struct State {
    /// Invariant: 0 <= taken <= `bytes`, and the callers' bytes are a part of it.
    var taken = 0
    var byCaller: [Identity: Int] = [:]
  }

  /// The memory that a call reserves first. Each further step is four times as large. Most slices
  /// fit into the second one.
  static let firstStepBytes = 64 << 10

  private let bytes: Int
  /// The limit for one caller: three quarters of the budget.
  private let callerBytes: Int
  private let state = Locked(State())

  init(bytes: Int) {
    self.bytes = bytes
    callerBytes = bytes - bytes / 4
  }

  var takenBytes: Int { state.withLock { $0.taken } }

  /// Counts more bytes; false if a limit is reached.
  func take(_ count: Int, for caller: Identity?) -> Bool {
    state.withLock { state in
      assert(count >= 0, "a reservation of \(count) bytes, with \(state.taken) taken")
      let own = caller.map { state.byCaller[$0, default: 0] } ?? 0
      guard count <= bytes - state.taken, count <= callerBytes - own else { return false }
      state.taken += count
      if let caller { state.byCaller[caller] = own + count }
      return true
    }
  }

  func giveBack(_ count: Int, of caller: Identity?) {
    guard count > 0 else { return }
    state.withLock { state in
      assert(count <= state.taken, "\(count) bytes are given back, \(state.taken) were taken")
      state.taken -= count
      guard let caller else { return }
      let own = state.byCaller[caller, default: 0]
      assert(count <= own, "a caller gives back \(count) bytes, but has taken \(own)")
      let left = own - count
      state.byCaller[caller] = left > 0 ? left : nil
    }
  }
}
