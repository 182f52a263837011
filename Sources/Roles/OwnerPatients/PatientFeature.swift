import Cases
import ImagePipeline
import Jobs
import OwnerCore
import RPC
import SiteMessages

/// Shows patients, carries out what staff decide about them, and keeps their rows up to date.
package struct PatientFeature: OwnerFeature {
  private let owner: Owner

  package init(_ owner: Owner) { self.owner = owner }

  package var commitRules: [any CommitRule] { [FilingRule(), WaitingMergeRule()] }

  package func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.readWaitingStatements) { call in
      try await owner.admitted(call.context) {
        try await DoubtfulStudies.sendWaiting(call, at: owner)
      }
    }
    router.streaming(ImageOwnerMethods.getPatients) { call in
      try await owner.admitted(call.context) { try await PatientReports.answer(call, at: owner) }
    }
    router.unary(ImageOwnerMethods.announcePatients, admittedBy: owner) {
      try await AnnouncementCall.answer($0, isPreview: false, at: owner, $1)
    }
    router.unary(ImageOwnerMethods.previewAnnouncements, admittedBy: owner) {
      try await AnnouncementCall.answer($0, isPreview: true, at: owner, $1)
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
    queue.add(Backfill.movedStudies.job(at: owner))
    queue.add(WaitingMerges(owner: owner).job())
  }

  package func describe(in status: inout NodeStatusReply, _ context: CallContext) async {
    guard !status.master.isEmpty else {
      status.doubtsProblem = "no master answers"
      return
    }
    do {
      // The status must not wait for a slow master.
      let draft = try Draft(at: owner, .background(seconds: 2))
      status.studiesInDoubt = UInt64(try await DoubtfulStudies(draft: draft).count())
    } catch {
      status.doubtsProblem = "\(error)"
    }
  }

  package func purge() async throws {
    let splits = ProposedSplits(owner: owner)
    for id in try await splits.patients() { try await splits.update(id) }
  }
}
