import Base
import Jobs
import OwnerCore
import PictureReading
import RPC
import SiteMessages

/// Checks pixels for text and skulls, and lets people review what the check has found and which
/// diagnoses leave.
package struct PixelFeature: OwnerFeature {
  let checker: PixelChecker
  private var owner: Owner { checker.owner }

  package init(_ owner: Owner, detector: TextDetector?) {
    checker = PixelChecker(owner: owner, eyes: Locked(PixelEye(owner.readers, detector)))
    if !owner.takesSynthetic { owner.keepRecentFiles(for: .pixelCheck) }
  }

  package var commitRules: [any CommitRule] { [PixelRule()] }

  package func register(on router: inout Router) {
    router.unary(ImageOwnerMethods.getPixelStatus) { _, _ in checker.status }
    router.unary(ImageOwnerMethods.checkPixels) { request, context in
      let series = try await owner.admitted(context) {
        try await checker.requestChecks(request, context)
      }
      return await checker.awaitChecks(of: series, request)
    }
    ReviewCall.register(on: &router, at: owner)
  }

  package func addJobs(to queue: JobQueue) {
    queue.add(checker.job())
    queue.add(ReviewJob(owner: owner).job())
    queue.add(Backfill.protections.job(at: owner))
  }

  package func describe(in status: inout NodeStatusReply, _ context: CallContext) async {
    status.pixels = checker.status
  }

  package func purge() async throws {
    let committer = Committer(.derive, at: owner, .background(seconds: 600))
    try await committer.attempting { draft in
      try await draft.dropDecisionsAboutErasedFiles()
      try await draft.dropErasedProtections()
      try await committer.commit(draft)
    }
  }
}
