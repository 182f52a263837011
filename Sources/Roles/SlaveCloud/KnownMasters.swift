import Base
import Messages
import RPC
import SegmentStore

/// The facts about the masters that this slave stores with its segments: the newest mark of their
/// state, and the names of replaced masters (docs/formats/segment.md).
///
/// As an interceptor it refuses the calls of replaced masters, whose certificates may still be
/// valid.
public final class KnownMasters: ServerInterceptor {
  private struct State {
    var note = KeepMarkRequest()
    var replaced: Set<String> = []
    var isWriting = false
  }

  private let node: String
  private let state: Locked<State>

  private static let historyBytes = 8
  /// Marks grow in small steps only. Otherwise one call could set a mark that the masters never
  /// reach.
  private static let largestStep: UInt64 = 1000
  private static let indexLimit: UInt64 = 1 << 61
  /// The number that the masters remember. The certificates of older ones have expired.
  private static let maximumReplaced = 255
  private static let maximumNameBytes = 128

  /// Reads the stored mark, which blocks on the disk.
  init(node: String, store: SegmentStore) {
    self.node = node
    let note = store.note().flatMap { try? KeepMarkRequest(decoding: $0) } ?? KeepMarkRequest()
    state = Locked(State(note: note, replaced: Set(note.replacedMasters)))
  }

  var mark: MasterMark { state.withLock { $0.note.mark ?? MasterMark() } }

  /// Returns once the new facts are durable.
  func keep(_ request: KeepMarkRequest, in store: SegmentStore) async throws(SegmentStoreError) {
    let result = state.withLock { state -> Result<KeepMarkRequest?, SegmentStoreError> in
      let known = state.note
      var note = known
      if let mark = request.mark, Self.follows(mark, known.mark ?? MasterMark()) {
        note.mark = mark
      }
      note.replacedMasters += request.replacedMasters.prefix(Self.maximumReplaced).filter {
        !state.replaced.contains($0) && $0.utf8.count <= Self.maximumNameBytes
      }
      note.replacedMasters = note.replacedMasters.suffix(Self.maximumReplaced)
      guard note != known else { return .success(nil) }
      // Only the leader calls this, and it retries.
      guard !state.isWriting else { return .failure(.overloaded) }
      state.isWriting = true
      return .success(note)
    }
    guard let changed = try result.get() else { return }
    defer { state.withLock { $0.isWriting = false } }
    try await store.save(note: changed.encoded())
    state.withLock { state in
      state.note = changed
      state.replaced = Set(changed.replacedMasters)
    }
  }

  private static func follows(_ mark: MasterMark, _ newest: MasterMark) -> Bool {
    (mark.generation, mark.appliedIndex) > (newest.generation, newest.appliedIndex)
      && (newest == MasterMark() || mark.generation - newest.generation <= largestStep)
      && mark.generation < indexLimit && max(mark.appliedIndex, mark.changeIndex) < indexLimit
      && [0, historyBytes].contains(mark.changeHistory.count)
  }

  // MARK: Refusing calls

  public func begins(_ context: CallContext) throws(RPCError) {
    guard let caller = context.caller, caller.role == .master,
      state.withLock({ $0.replaced.contains(caller.node) })
    else { return }
    throw RPCError(
      .masterReplaced, "\(node) refuses calls from \(caller.node): that master was replaced")
  }

  public func ended(_ context: CallContext, _ record: CallRecord) {}
}
