import Logging

/// Logs a debug line at the end of each RPC call whose trace is sampled (`TraceContext.isSampled`).
/// The line has the trace id, which links it to the lines of other daemons for the same operation.
public final class TracingInterceptor: ServerInterceptor {
  private let logger: Logger

  public init(logger: Logger) { self.logger = logger }

  public func begins(_ context: CallContext) throws(RPCError) {}

  public func ended(_ context: CallContext, _ record: CallRecord) {
    guard logger.logLevel <= .debug, let trace = context.trace, trace.isSampled else { return }
    logger.debug(
      "call traced",
      metadata: [
        "trace": "\(trace.traceIDText)", "span": "\(trace.spanIDText)",
        "method": "\(context.method)", "caller": "\(context.caller?.uri ?? "none")",
        "status": "\(record.status)", "duration_us": "\(record.durationNanoseconds / 1000)",
      ])
  }
}
