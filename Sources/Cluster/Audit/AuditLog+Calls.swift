import Base
import Messages
import RPC

extension AuditLog: CallAuditor {
  /// The number of file ids that count as one more call in a caller's budget. They take as much
  /// space as an entry without ids.
  private static let filesPerCall = 16

  /// Decides whether an incoming call may begin. Throws if the caller exceeds its allowed rate of
  /// audited calls, or if `audit_required` is set and the audit journal cannot be written. Calls of
  /// ``AuditSettings/exemptMethods`` always pass.
  public func admit(_ context: CallContext) async throws(RPCError) {
    if settings.exemptMethods.contains(context.method) { return }
    guard takeCall(context) else {
      throw RPCError(.auditBudget, "this caller fills the audit journal too fast; slow down").retry(
        afterMilliseconds: 100
      ).asRefusal
    }
    guard isRequired(for: context) else { return }
    guard journal.status.problem == nil else { throw await refusal() }
    // A read's answer can be withheld, but a change cannot be undone. Anonymous callers have no
    // budget of calls, so they must not cause these entries.
    guard context.idempotency != .noSideEffects, context.caller != nil else { return }
    var entry = makeEntry(context, detail: "", error: nil)
    entry.outcome = AuditEntry.begun
    guard await journal.append(entry, .flushed) else { throw await refusal() }
  }

  /// Writes the audit entry of a finished call. Routine calls (``AuditSettings/exemptMethods``) and
  /// redirections to the leader usually get none. Throws if `audit_required` is set and the entry
  /// cannot be written.
  ///
  /// `files` has the ids of the files that the call concerns, `detail` is a free text from its
  /// handler, and `error` is nil if the call has succeeded.
  public func record(
    _ context: CallContext, files: [[UInt8]], detail: String, error: RPCError?
  ) async throws(RPCError) {
    let isExempt =
      settings.exemptMethods.contains(context.method) && files.isEmpty && detail.isEmpty
    if isExempt, error?.deniesPermission != true { return }
    if let error, error.notLeader != nil, !error.isAnswer { return }
    if error != nil, isExempt || context.caller == nil, !takeRefusal(context) { return }
    if files.count >= Self.filesPerCall, let caller = context.caller {
      budgets.withLock { $0.charge(files.count / Self.filesPerCall, to: caller) }
    }
    // Auditors read flushed entries only, and must see all that precede their call.
    let flushes =
      settings.isRequired || context.idempotency != .noSideEffects
      || settings.actions[context.method]?.event == .auditUsed
    let isRecorded = await append(
      makeEntry(context, detail: detail, error: error), files: files,
      flushes ? .flushed : .written)
    guard isRequired(for: context), !isRecorded else { return }
    if context.idempotency == .noSideEffects { throw await refusal() }
    throw Self.unavailable
  }

  private func refusal() async -> RPCError {
    do { try await beforeRefusal.withLock { $0 }() } catch { return RPCError(answering: error) }
    return Self.unavailable.asRefusal
  }

  private func isRequired(for context: CallContext) -> Bool {
    settings.isRequired && !AuditPolicy.essential.contains(context.method)
  }

  /// Writes the audit entry of a refused call, and raises an alarm if a daemon has called a method
  /// that its role forbids.
  public func recordRefusal(_ context: CallContext, _ error: RPCError) async {
    // No daemon calls a method that its role forbids, so somebody else has its key. Refusals with a
    // reason, such as a revoked key, happen to honest daemons too. The web server passes on the
    // mistakes of people.
    let isDaemon = context.caller.map { !$0.role.isPerson && $0.role != .web } ?? false
    let isForbidden = isDaemon && error.code == .permissionDenied && error.reason == nil
    if isForbidden { raiseAlarm(about: context, error.message) }
    guard error.deniesPermission || !settings.exemptMethods.contains(context.method),
      error.notLeader == nil, takeRefusal(context)
    else { return }
    var entry = makeEntry(context, detail: "", error: error)
    entry.refused = true
    if isForbidden { entry.alarm = true }
    await journal.append(entry, .written)
  }

  private func raiseAlarm(about context: CallContext, _ text: String) {
    guard let caller = context.caller else { return }
    alarms.raise("forbidden call", detail: "\(caller.uri): \(text.harmless(200))")
  }

  private func takeCall(_ context: CallContext) -> Bool {
    guard let caller = context.caller else { return true }
    return budgets.withLock { $0.takeCall(of: caller, at: clock.now) }
  }

  private func takeRefusal(_ context: CallContext) -> Bool {
    budgets.withLock { $0.takeRefusal(of: .init(context), at: clock.now) }
  }

  private func makeEntry(
    _ context: CallContext, detail: String, error: RPCError?
  ) -> AuditEntry {
    let names = callers.names(of: context)
    var details = detail.isEmpty ? [] : [detail.harmless(2000)]
    if let error { details.append(error.message.harmless(200)) }
    if let claim = names.falseClaim {
      let text = "falsely claimed to act for \(claim)"
      details.append(text)
      raiseAlarm(about: context, text)
    }
    return AuditEntry(
      caller: names.caller, person: names.person, site: names.site,
      purpose: context.purpose?.harmless(Attribution.maximumPurposeBytes) ?? "",
      action: settings.actionNames[context.method] ?? context.method.harmless(100),
      detail: details.joined(separator: "; "),
      outcome: (error?.code ?? .ok).description, traceID: context.trace?.traceID ?? [],
      alarm: names.falseClaim != nil && context.caller != nil,
      refused: error?.deniesPermission ?? false)
  }
}

extension RPCError {
  fileprivate var deniesPermission: Bool { code == .permissionDenied || code == .unauthenticated }
}
