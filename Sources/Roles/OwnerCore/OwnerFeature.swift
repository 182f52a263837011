import Base
import Jobs
import RPC
import SiteMessages

/// A part of the owner's daemon that plugs into the core. It owns its state, and knows no other
/// feature.
package protocol OwnerFeature: Sendable {
  /// The rules that each commit must follow, in their order.
  var commitRules: [any CommitRule] { get }

  /// The carriers of what the feature attaches to studies and pictures.
  var carriers: [any AttachmentCarrier] { get }

  /// Adds the handlers of the feature's methods.
  func register(on router: inout Router)

  func addJobs(to queue: JobQueue)

  /// Starts the workers that are no pending work, such as the watch over a server.
  func start(on workers: Workers)

  /// Adds the feature's part of the daemon's status.
  func describe(in status: inout NodeStatusReply, _ context: CallContext) async

  /// What the feature keeps until staff decide a doubt about a study.
  var doubtHandlers: [any DoubtHandler] { get }

  /// Takes what officers have erased out of all that the feature keeps.
  func purge() async throws
}

extension OwnerFeature {
  package var commitRules: [any CommitRule] { [] }
  package var carriers: [any AttachmentCarrier] { [] }
  package func register(on router: inout Router) {}
  package func addJobs(to queue: JobQueue) {}
  package func start(on workers: Workers) {}
  package func describe(in status: inout NodeStatusReply, _ context: CallContext) async {}
  package var doubtHandlers: [any DoubtHandler] { [] }
  package func purge() async throws {}
}
