import Base
import Enrollment
import Messages
import RPC
import SiteMessages
import Terminal

/// The outcomes and the progress of an upload. Files are identified by their index.
final class UploadLedger: Sendable {
  private struct State {
    var outcomes: [[UploadOutcome]]
    var sentBytes: [Int: UInt64] = [:]
    var isStopped = false
  }

  let items: [UploadItem]
  private let state: Locked<State>
  private let progress: @Sendable ((inout ProgressState) -> Void) -> Void
  private let onOutcome: @Sendable (UploadOutcome) -> Void

  init(
    _ items: [UploadItem], progress: @escaping @Sendable ((inout ProgressState) -> Void) -> Void,
    onOutcome: @escaping @Sendable (UploadOutcome) -> Void
  ) {
    self.items = items
    self.progress = progress
    self.onOutcome = onOutcome
    state = Locked(State(outcomes: items.map { _ in [] }))
    progress { state in
      state.filesTotal = items.count
      state.bytesTotal = items.reduce(0) { $0 + $1.sizeBytes }
    }
  }

  var isStopped: Bool { Task.isCancelled || state.withLock { $0.isStopped } }

  func stop() { state.withLock { $0.isStopped = true } }

  /// Returns the outcomes of a file: none while it is pending, and for an archive one for each of
  /// its files.
  func outcomes(of index: Int) -> [UploadOutcome] { state.withLock { $0.outcomes[index] } }

  func finish(_ index: Int, _ result: UploadOutcome.Result) {
    finish(index, with: [UploadOutcome(item: items[index], result: result)])
  }

  /// Records the outcomes of a file, unless it has some already.
  func finish(_ index: Int, with outcomes: [UploadOutcome]) {
    let isFirst = state.withLock { state in
      guard state.outcomes[index].isEmpty else { return false }
      state.outcomes[index] = outcomes
      return true
    }
    guard isFirst else { return }
    forgetSentBytes(of: index)
    progress { state in
      state.filesDone += 1
      state.bytesDone += items[index].sizeBytes
      if outcomes.contains(where: \.hasFailed) { state.filesFailed += 1 }
    }
    outcomes.forEach(onOutcome)
  }

  func sent(_ count: Int, of index: Int) {
    state.withLock { state in
      // The owner can refuse a file before its end.
      guard state.outcomes[index].isEmpty else { return }
      state.sentBytes[index, default: 0] += UInt64(count)
      progress { $0.bytesDone += UInt64(count) }
    }
  }

  func forgetSentBytes(of index: Int) {
    let sent = state.withLock { $0.sentBytes.removeValue(forKey: index) ?? 0 }
    progress { $0.bytesDone -= min($0.bytesDone, sent) }
  }
}

/// A group of files that an upload sends to the owner in one call. After a failure, another call
/// sends the files that have no answer yet.
package final class UploadStream: Sendable {
  private let indices: [Int]
  private let ledger: UploadLedger
  /// For each file that was begun and has no answer, the outcomes of the files in it.
  private let begun = Locked<[Int: [UploadOutcome]]>([:])
  /// The files that the owner has refused for now, in the present call.
  private let refusals = Locked<[Int: RPCError]>([:])

  private static let noPicture = "the file contains no picture"

  init(_ indices: [Int], of ledger: UploadLedger) {
    self.indices = indices
    self.ledger = ledger
  }

  var unanswered: [(index: Int, item: UploadItem)] {
    indices.filter { ledger.outcomes(of: $0).isEmpty }.map { ($0, ledger.items[$0]) }
  }

  /// Sends the unanswered files once. Throws if the call fails, or if a file must be sent again.
  func attempt(_ target: some UploadTarget) async throws {
    refusals.withLock { $0 = [:] }
    try await target.store(self)
    if let first = refusals.withLock({ $0.min { $0.key < $1.key } }) { throw first.value }
  }

  /// Records that the sending of a file begins. Returns false instead if the upload has stopped, or
  /// if the owner cannot store files now.
  func begins(_ index: Int) -> Bool {
    if ledger.isStopped || refusals.withLock({ !$0.isEmpty }) { return false }
    begun.withLock { $0[index] = [] }
    ledger.forgetSentBytes(of: index)
    return true
  }

  func sent(_ count: Int, of index: Int) { ledger.sent(count, of: index) }

  func answer(_ index: Int, _ reply: StoreReply) {
    let item = ledger.items[index]
    let error = reply.failure?.error
    if let error, RetryRules.isTransient(error) { return refusals.withLock { $0[index] = error } }
    guard reply.innerPath.isEmpty else {
      let inner = UploadItem(
        path: "\(item.path)/\(reply.innerPath)", sizeBytes: reply.metadata?.fileBytes ?? 0)
      var result = error.map(inner.failed) ?? .stored(reply)
      if case .noPicture = reply.verdict { result = .noPicture(Self.noPicture) }
      let outcome = UploadOutcome(item: inner, result: result)
      return begun.withLock { $0[index, default: []].append(outcome) }
    }
    if refusals.withLock({ $0[index] != nil }) { return }
    if case .noPicture = reply.verdict { return ledger.finish(index, item.skipped(Self.noPicture)) }
    if let error {
      if error.code == .unavailable { ledger.stop() }
      return fail(index, error)
    }
    let inner = begun.withLock { $0.removeValue(forKey: index) ?? [] }
    guard inner.isEmpty else { return ledger.finish(index, with: inner) }
    ledger.finish(index, reply.unpacked ? item.skipped("the archive has no files") : .stored(reply))
  }

  func fail(_ index: Int, _ error: any Error) {
    let item = ledger.items[index]
    let inner = begun.withLock { $0.removeValue(forKey: index) ?? [] }
    ledger.finish(index, with: inner + [UploadOutcome(item: item, result: item.failed(error))])
  }

  /// Fails the first unanswered file, and stops the upload.
  func giveUp(_ error: any Error) {
    ledger.stop()
    if let first = unanswered.first { fail(first.index, error) }
  }
}
