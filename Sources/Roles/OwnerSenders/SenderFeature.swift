import Jobs
import OwnerCore
import RPC

/// Answers the questions of uploaders, gateways and mirrors about what is stored or kept out, and
/// finds the studies that a PACS has refiled.
package struct SenderFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package var commitRules: [any CommitRule] { [SamplingRule(), DoubtAlarm(), RenamingRule()] }

  package func register(on router: inout Router) { StoredCheck.register(on: &router, at: owner) }

  package func addJobs(to queue: JobQueue) { queue.add(Backfill.samples.job(at: owner)) }
}
