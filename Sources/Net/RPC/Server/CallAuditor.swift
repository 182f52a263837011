import Base

/// Records the calls of an RPC server for the audit journal. The server sends a handler's answer
/// only after the auditor has recorded the call.
public protocol CallAuditor: Sendable {
  /// Decides whether a call may run, before its handler starts. If it throws, the call is refused.
  func admit(_ context: CallContext) async throws(RPCError)
  /// Records a call whose handler has run. If it throws, the error replaces a successful answer.
  func record(
    _ context: CallContext, files: [[UInt8]], detail: String, error: RPCError?
  ) async throws(RPCError)
  /// Records a call whose handler has not run.
  func recordRefusal(_ context: CallContext, _ error: RPCError) async
}

extension CallContext {
  /// Adds the ids of the files that this call concerns, and a free text, to the call's entry in the
  /// audit journal. The entry is written later. Does nothing if the call is not audited.
  public func audit(files: [[UInt8]] = [], detail: String = "") {
    callAudit?.add(files, detail)
  }

  /// Writes the call's entry to the audit journal now, with the files and texts that
  /// ``audit(files:detail:)`` has added and that are not written yet. Sending a part of a streamed
  /// reply also writes the entry.
  ///
  /// The end of the call writes another entry only if the call failed or more was added.
  public func commitAudit() async throws(RPCError) {
    try await callAudit?.commit(self)
  }
}

/// The audit of one call.
final class CallAudit: Sendable {
  private struct State {
    var files: [[UInt8]] = []
    var details: [String] = []
    /// How many files and details have been recorded; nil before the first entry. It advances only
    /// after the write, so that a concurrent commit cannot return too early.
    var written: (files: Int, details: Int)?
  }

  private let auditor: any CallAuditor
  private let state = Locked(State())

  init(_ auditor: any CallAuditor) { self.auditor = auditor }

  func add(_ files: [[UInt8]], _ detail: String) {
    state.withLock { state in
      state.files += files
      if !detail.isEmpty { state.details.append(detail) }
    }
  }

  /// Runs a handler and records its outcome, also if the call was cancelled meanwhile.
  func run<Reply>(
    _ context: CallContext, _ handler: () async throws -> Reply
  ) async throws -> Reply {
    do throws(RPCError) { try await auditor.admit(context) } catch {
      await auditor.recordRefusal(context, error)
      throw error
    }
    let reply: Reply
    do { reply = try await handler() } catch {
      let all = state.withLock { $0 }
      try? await auditor.record(
        context, files: all.files, detail: all.details.joined(separator: "; "),
        error: RPCError(answering: error))
      throw error
    }
    try await commit(context)
    return reply
  }

  func commit(_ context: CallContext) async throws(RPCError) {
    let seen = state.withLock { $0 }
    let end = (files: seen.files.count, details: seen.details.count)
    if let written = seen.written, written == end { return }
    let start = seen.written ?? (files: 0, details: 0)
    try await auditor.record(
      context, files: Array(seen.files[start.files...]),
      detail: seen.details[start.details...].joined(separator: "; "), error: nil)
    state.withLock { state in
      if state.written.map({ $0 < end }) ?? true { state.written = end }
    }
  }
}

extension Server {
  /// Records a refusal and answers with it.
  ///
  /// - Parameter waits: whether the stream may stay open while the journal is busy.
  func refuse(
    _ stream: Stream, _ error: RPCError, _ context: @autoclosure () -> CallContext, waits: Bool
  ) {
    guard let auditor = configuration.auditor else {
      return stream.connection.finish(stream, error)
    }
    let context = context()
    Task.immediate(executorPreference: stream.loop) { @Sendable in
      await auditor.recordRefusal(context, error)
      if waits { stream.loop.execute { stream.connection.finish(stream, error) } }
    }
    if !waits { stream.connection.finish(stream, error) }
  }
}
