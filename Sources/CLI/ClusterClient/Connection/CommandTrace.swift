import Glibc
import RPC

/// Gives all calls of a command one trace id, so that the logs of all daemons that they pass
/// through can be correlated.
package struct CommandTrace: ClientInterceptor {
  private let root: TraceContext

  /// Starts a trace, or returns nil unless `--verbose` or SFMEDIR_TRACE=1 is set.
  package init?(
    verbose: Bool,
    environment: (String) -> String? = { name in getenv(name).map { String(cString: $0) } }
  ) {
    guard verbose || environment("SFMEDIR_TRACE") == "1" else { return nil }
    root = .begin()
  }

  package var id: String { root.traceIDText }

  package func begins(_ method: String, _ options: inout CallOptions) {
    if options.trace == nil { options.trace = root.child() }
  }

  package func ended(
    _ method: String, _ options: CallOptions, _ error: RPCError?, nanoseconds: UInt64
  ) {}
}
