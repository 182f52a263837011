import Jobs
import SiteMessages

/// A part of the user's daemon with its own state, methods and jobs. A feature imports the core,
/// and never another feature.
package protocol UserFeature: Sendable {
  func register(on router: inout UserRouter)

  func addJobs(to queue: JobQueue, at site: SiteAccess)

  /// Adds the feature's part to the daemon's status.
  ///
  /// - Parameter index: the current index, or nil if no master has answered.
  func describe(in reply: inout NodeStatusReply, index: VisibleSnapshot?, at site: SiteAccess) async

  /// Forgets all that came from cases that are gone. The indexes are current and purged by then.
  func purge(at site: SiteAccess) async throws
}

extension UserFeature {
  package func addJobs(to queue: JobQueue, at site: SiteAccess) {}

  package func describe(
    in reply: inout NodeStatusReply, index: VisibleSnapshot?, at site: SiteAccess
  ) async {}

  package func purge(at site: SiteAccess) async throws {}
}

/// What a feature derives from cases, once for each of their forms. An access opens only the state
/// of its own form, so nothing that was learned from originals answers a researcher.
package struct DerivedState<State: Sendable>: Sendable {
  private let original: State
  private let pseudonymised: State

  package init(original: State, pseudonymised: State) {
    self.original = original
    self.pseudonymised = pseudonymised
  }

  package subscript(access: CaseAccess) -> State {
    access.isPseudonymised ? pseudonymised : original
  }

  package subscript(site: SiteAccess) -> State { site.isPseudonymised ? pseudonymised : original }
}
