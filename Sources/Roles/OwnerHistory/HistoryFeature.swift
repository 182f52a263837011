import Jobs
import OwnerCore
import RPC
import SiteMessages

/// Shows the history of changes, and takes changes back.
package struct HistoryFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.history) { call in
      try await owner.admitted(call.context) { try await HistoryReport.answer(call, at: owner) }
    }
    UndoPlan.register(on: &router, at: owner)
    ImportKeeper(owner: owner).register(on: &router)
  }

  package func addJobs(to queue: JobQueue) { ImportKeeper(owner: owner).addJob(to: queue) }
}
