import RPC

/// Lets a daemon serve only the callers of its own site, and of its own version.
public struct SiteGate: ServerInterceptor {
  private let daemon: Identity

  public init(_ daemon: Identity) { self.daemon = daemon }

  public func begins(_ context: CallContext) throws(RPCError) {
    // Status and audit must work during an upgrade.
    if context.callerSiteVersion != ConnectionLimits.presentSiteVersion,
      !PermissionTable.cluster.methods.contains(context.method), !Self.isStatus(context.method)
    {
      throw RPCError(
        .otherVersion, "\(daemon.node) has another version than this program; upgrade both")
    }
    guard let caller = context.caller, caller.site != daemon.site else { return }
    throw RPCError(
      .otherSite,
      "\(daemon.node) serves the site '\(daemon.site)',"
        + " and \(caller.name) belongs to '\(caller.site)'")
  }

  private static func isStatus(_ method: String) -> Bool {
    ["/OwnerStatus", "/UserStatus", "/GatewayStatus"].contains(where: method.hasSuffix)
  }

  public func ended(_ context: CallContext, _ record: CallRecord) {}
}
