import Messages
import RPC
import SiteMessages

/// The state of the site's daemons, and the settings that its web servers share.
extension Site {
  package func health() async throws -> SiteHealthReply {
    try await call(ImageUserMethods.siteHealth, Empty())
  }

  package func ownerStatus() async throws -> NodeStatusReply {
    try await call(ImageOwnerMethods.ownerStatus, Empty(), seconds: 10)
  }

  /// Whether an owner's daemon answers within two seconds.
  package func ownerAnswers() async -> Bool {
    (try? await call(HealthMethods.check, HealthCheckRequest(), seconds: 2)) != nil
  }

  /// Commits a change of the site's findings, if there is one. Returns them with their cards.
  package func findings(after change: FindingsRequest.Change?) async throws -> FindingsReply {
    if change == nil { return try await call(ImageUserMethods.listFindings, Empty()) }
    return try await call(ImageUserMethods.changeFinding, FindingsRequest(change: change))
  }

  /// Commits the changes, and returns all settings of the site.
  package func syncSettings(_ changes: [SiteSetting]) async throws -> [SiteSetting] {
    try await stream(ImageUserMethods.syncSettings, SiteSettings(settings: changes), seconds: 10) {
      call in
      var all: [SiteSetting] = []
      var sizeBytes = 0
      while let reply = try await call.receiveMessage() {
        all += reply.settings
        sizeBytes += reply.settings.reduce(0) { $0 + 128 + $1.id.count + $1.value.count }
        guard sizeBytes <= 32 << 20 else {
          throw RPCError(.resourceExhausted, "the site has too many settings")
        }
      }
      return all
    }
  }
}
