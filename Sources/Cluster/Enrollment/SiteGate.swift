import RPC

/// Lets a daemon serve only the callers of its own site.
public struct SiteGate: ServerInterceptor {
  private let daemon: Identity

  public init(_ daemon: Identity) { self.daemon = daemon }

  public func begins(_ context: CallContext) throws(RPCError) {
    guard let caller = context.caller, caller.site != daemon.site else { return }
    throw RPCError(
      .otherSite,
      "\(daemon.node) serves the site '\(daemon.site)',"
        + " and \(caller.name) belongs to '\(caller.site)'")
  }

  public func ended(_ context: CallContext, _ record: CallRecord) {}
}
