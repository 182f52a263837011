import Cases
import Jobs
import OwnerCore
import RPC
import SiteMessages

/// Shows patients, carries out what staff decide about them, and keeps their rows up to date.
package struct PatientFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.getPatients) { call in
      try await owner.admitted(call.context) { try await PatientReports.answer(call, at: owner) }
    }
    for act in PatientAct.allCases {
      router.unary(act.method, admittedBy: owner) {
        try await PatientActs.answer(act, $0, at: owner, $1)
      }
    }
  }

  package func addJobs(to queue: JobQueue) {
    queue.add(Backfill.patients.job(at: owner))
    queue.add(ProposedSplits(owner: owner).job())
  }

  package func purge() async throws {
    let splits = ProposedSplits(owner: owner)
    for id in try await splits.patients() { try await splits.update(id) }
  }
}
