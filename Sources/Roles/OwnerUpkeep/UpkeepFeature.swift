import Base
import Jobs
import OwnerCore

/// Keeps what is stored in its present form: under the current keys, without erased files, in few
/// objects, and with the rows that older versions did not write.
package struct UpkeepFeature: OwnerFeature {
  private let owner: Owner
  private let rewrapping = JobBacklog<Never>()
  private let compacting = JobBacklog<ObjectID>(capacity: 10_000)

  package init(_ owner: Owner) { self.owner = owner }

  package var commitRules: [any CommitRule] { [DerivedRowRule()] }

  package func addJobs(to queue: JobQueue) {
    queue.add(Rewrapping(owner: owner).job(backlog: rewrapping))
    queue.add(Rewriting(owner: owner).compactingJob(backlog: compacting))
    queue.add(Rewriting(owner: owner).mergingJob())
    let attributes = Backfill.attributes.job(at: owner)
    queue.add(attributes.woken(by: owner.commits) { DerivedRowRule.outdated(by: $0) })
    queue.add(Backfill.forms.job(at: owner))
    queue.add(TombstoneFilling(owner: owner).job())
  }

  package func start(on workers: Workers) {
    rewrapping.search(after: owner.keys.closings, named: "closed keys", on: workers)
  }

  package func purge() async throws { compacting.searchSoon() }
}
