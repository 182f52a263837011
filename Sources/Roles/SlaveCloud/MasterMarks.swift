import Base
import Messages
import RPC
import SegmentStore

/// The newest mark of the masters' state, with which masters detect that they were restored from an
/// older copy (docs/design/raft.md).
final class MasterMarks: Sendable {
  private struct State {
    var newest: StoredMark
    var durable: StoredMark
    /// The names of the voters. The set is empty until the key control entity has published the
    /// first list.
    var voters: Set<String> = []

    /// Whether the newest mark does not count, because its sender is no voter any more. A thief may
    /// have sent the mark, so it must not outlast the thief's key.
    var isVoid: Bool {
      newest.sender.isEmpty || !(voters.isEmpty || voters.contains(newest.sender))
    }
  }

  private static let historyBytes = 8
  /// The largest step by which a mark's generation may grow. Otherwise one call could set a mark
  /// that the masters never reach.
  private static let largestStep: UInt64 = 1000
  private static let indexLimit: UInt64 = 1 << 61

  private let state: Locked<State>
  private let writes = AdmissionGate(name: "marks", places: 1, bytes: 1, queueLimit: 8)

  /// Reads the stored mark, which blocks on the disk.
  init(in store: SegmentStore) {
    let stored = store.note().flatMap { try? StoredMark(decoding: $0) } ?? StoredMark()
    state = Locked(State(newest: stored, durable: stored))
  }

  var status: (mark: MasterMark, isVoid: Bool) {
    state.withLock { ($0.newest.mark ?? MasterMark(), $0.isVoid) }
  }

  func follow(voters: [String]) {
    state.withLock { state in
      state.voters = Set(voters)
      // The name may come back with another key.
      if state.isVoid { state.newest.sender = "" }
    }
  }

  /// Keeps a newer mark in memory.
  ///
  /// - Returns: whether the sender may send marks.
  @discardableResult
  func see(_ mark: MasterMark, from sender: String) -> Bool {
    state.withLock { state in
      guard state.voters.isEmpty || state.voters.contains(sender) else { return false }
      if Self.follows(mark, state.isVoid ? nil : state.newest.mark) {
        state.newest = StoredMark(mark: mark, sender: sender)
      }
      return true
    }
  }

  /// Returns once the newest mark is durable.
  func save(in store: SegmentStore) async throws {
    try await writes.run(for: nil) {
      let (newest, durable) = state.withLock { ($0.newest, $0.durable) }
      guard newest != durable else { return }
      try await store.save(note: newest.encoded())
      state.withLock { $0.durable = newest }
    }
  }

  private static func follows(_ mark: MasterMark, _ newest: MasterMark?) -> Bool {
    guard max(mark.appliedIndex, mark.changeIndex) < indexLimit,
      [0, historyBytes].contains(mark.changeHistory.count)
    else { return false }
    guard let newest else { return mark.generation <= UInt32.max }
    return (mark.generation, mark.appliedIndex) > (newest.generation, newest.appliedIndex)
      && mark.generation - newest.generation <= largestStep
  }
}
