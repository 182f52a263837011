import Base
import Logging
import Messages

/// Permissions, limits and interceptors of calls.
extension Server {
  /// Checks a new call, and starts its route or refuses it.
  ///
  /// - Parameter full: why the connection takes no more calls; nil if it does.
  func begin(
    _ stream: Stream, _ start: RequestStart, _ full: RPCError?, on connection: Connection
  ) {
    let entry = routes.find(start.method)
    if let refusal = full ?? refusal(entry, start, connection) {
      report(refusal, start, connection.peer)
      refuse(stream, refusal, Self.context(ofRefused: start, connection), waits: full == nil)
      return
    }
    guard let entry else { preconditionFailure("an unknown method was not refused") }
    let now = connection.loop.nowNanoseconds()
    let deadline = now + start.timeoutMicroseconds * 1000
    var context = CallContext(
      method: entry.route.name, caller: connection.peer,
      network: connection.peer == nil ? connection.network : "", deadlineNanoseconds: deadline,
      arrivalNanoseconds: now, metadata: start.metadata,
      idempotency: entry.route.idempotency, loop: connection.loop)
    context.origin = (connection, stream.id)
    context.callAudit = configuration.auditor.map(CallAudit.init)
    context.callerSiteVersion = connection.peerHello?.siteVersion ?? 0
    do throws(RPCError) {
      try context.resolveStandIn(configuration.permissions)
      try configuration.permissions.requireFurtherRoles(of: context.method, from: context.caller)
    } catch {
      report(error, start, connection.peer)
      return refuse(stream, error, context, waits: true)
    }
    for (index, interceptor) in configuration.interceptors.enumerated() {
      do throws(RPCError) {
        try interceptor.begins(context)
      } catch {
        // Earlier interceptors have seen the call begin.
        end(context, error, interceptors: index)
        refuse(stream, error, context, waits: true)
        return
      }
    }
    methodMetrics.began(entry.index)
    connection.setDeadline(of: stream, deadline)
    entry.route.start(stream, context, self, entry.index)
  }

  private static func context(
    ofRefused start: RequestStart, _ connection: Connection
  ) -> CallContext {
    CallContext(
      method: text(start.method), caller: connection.peer,
      network: connection.peer == nil ? connection.network : "", deadlineNanoseconds: 0,
      arrivalNanoseconds: 0, metadata: start.metadata, idempotency: .unknown, loop: nil)
  }

  private func report(_ refusal: RPCError, _ start: RequestStart, _ caller: Identity?) {
    let counter = countRefusal(refusal)
    guard refusal.code == .permissionDenied || refusal.code == .unauthenticated else { return }
    log(
      .warning, "call refused",
      [
        "method": "\(Self.text(start.method))",
        "reason": "\(refusal.message.shortened(toBytes: 200))",
        "caller": "\(caller?.uri ?? "none")", "counter": "\(counter)",
      ])
  }

  /// Counts a refused call and returns the counter's name.
  @discardableResult
  func countRefusal(_ refusal: RPCError) -> String {
    let counter = "Call" + (refusal.reason?.rawValue ?? "Refused")
    counters.count(counter)
    return counter
  }

  /// Logs an event that peers can cause at any rate.
  func log(
    _ level: Logger.Level, _ message: Logger.Message, _ metadata: [String: Logger.MetadataValue]
  ) {
    guard logger.logLevel <= level else { return }
    let kind = "\(message) \(metadata["counter"].map { "\($0)" } ?? "")"
    guard case .granted(let held) = limiter.take(kind) else { return }
    var metadata = metadata
    if held > 0 { metadata["left-out-before"] = "\(held)" }
    logger.log(level: level, message, metadata: metadata)
  }

  private static func text(_ method: UnsafeRawBufferPointer) -> String {
    String(decoding: method.prefix(100), as: UTF8.self)
  }

  /// Counts the end of a call and tells the interceptors. It runs on the connection's loop.
  func ended(_ route: Int, _ context: CallContext, _ record: CallRecord) {
    methodMetrics.ended(
      route, status: record.status, durationNanoseconds: record.durationNanoseconds,
      receivedBytes: record.receivedBytes, sentBytes: record.sentBytes)
    for interceptor in configuration.interceptors.reversed() {
      interceptor.ended(context, record)
    }
  }

  private func end(_ context: CallContext, _ error: RPCError, interceptors count: Int) {
    let record = CallRecord(
      status: error.code, reason: error.reason, durationNanoseconds: 0, receivedBytes: 0,
      sentBytes: 0)
    for interceptor in configuration.interceptors[..<count].reversed() {
      interceptor.ended(context, record)
    }
  }

  func logHandlerFailure(_ context: CallContext, _ error: any Error) {
    var metadata: Logger.Metadata = ["method": "\(context.method)", "error": "\(error)"]
    if let trace = context.trace { metadata["trace"] = "\(trace.traceIDText)" }
    logger.error("handler failed", metadata: metadata)
  }

  private func refusal(
    _ entry: RouteTable.Entry?, _ start: RequestStart, _ connection: Connection
  ) -> RPCError? {
    if let revoked = connection.refusalOfKey { return revoked.asRefusal }
    let caller = connection.peer
    guard let entry, entry.allows(caller) else {
      return refusalOfPermission(entry, Self.text(start.method), caller)
    }
    guard start.timeoutMicroseconds > 0 else {
      return RPCError(.invalidArgument, "every call has a deadline")
    }
    guard start.timeoutMicroseconds / 1000 <= configuration.limits.maximumTimeoutMilliseconds
    else {
      return RPCError(.invalidArgument, "the deadline is too late")
    }
    if !start.metadata.isEmpty {
      let metadataBytes = start.metadata.reduce(0) { $0 + $1.key.utf8.count + $1.value.count }
      guard start.metadata.count <= ConnectionLimits.maximumMetadataEntries,
        metadataBytes <= ConnectionLimits.maximumMetadataBytes
      else {
        return RPCError(.resourceExhausted, "\(metadataBytes) bytes of metadata are too many")
      }
    }
    return refusalOfLoad(route: entry.index, of: connection.load)
  }

  /// Returns the refusal of a call if the server or the caller has too much load. It is checked
  /// when a header arrives, and again when a unary request is complete, because its handler starts
  /// only then.
  ///
  /// - Parameter caller: the load of the caller on this server.
  func refusalOfLoad(route: Int, of caller: ServerLoad) -> RPCError? {
    if routes.isEssential(route) { return nil }
    if caller.runningCalls >= configuration.maximumRunningCallsOfCaller
      || caller.unreadBytes + caller.waitingBytes >= configuration.maximumUnreadBytesOfCaller
    {
      return Self.overloaded("this caller")
    }
    if load.runningCalls >= configuration.maximumRunningCalls
      || load.unreadBytes + load.waitingBytes >= configuration.maximumUnreadBytes
    {
      return Self.overloaded("the server")
    }
    return nil
  }

  private static func overloaded(_ who: String) -> RPCError {
    RPCError(.overloaded, "\(who) has too many running calls or unread bytes").asRefusal
  }

  /// Returns the error for a method that is unknown or forbidden. Only callers with a certificate
  /// learn whether a method exists.
  private func refusalOfPermission(
    _ entry: RouteTable.Entry?, _ method: String, _ caller: Identity?
  ) -> RPCError? {
    if entry == nil && caller != nil {
      return RPCError(.unimplemented, "this server does not know \(method)").asRefusal
    }
    return configuration.permissions.refusal(of: method, to: caller)?.asRefusal
      ?? RPCError(.permissionDenied, "this caller may not call \(method)").asRefusal
  }
}
