import Base
import Jobs
import Messages
import OwnerCore
import RPC
import SiteMessages

/// Gives stored objects the codes and embeddings of the present models.
///
/// The masters know which objects are left, so a restarted daemon continues without a state of its
/// own. ``FurtherSlices`` and ``EncoderSurvey`` find what the masters cannot know.
package struct ModelFeature: OwnerFeature {
  let work: ModelWork
  private let embedding = JobBacklog<CodedObject>()

  package init(_ owner: Owner) {
    work = ModelWork(owner: owner, slices: FurtherSlices(folder: owner.limits.slicesFolder))
    if owner.models.encoder != nil { owner.keepRecentFiles(for: .embedding) }
  }

  package var commitRules: [any CommitRule] { [work.slices] }

  package func addJobs(to queue: JobQueue) {
    queue.add(work.slices.job(work))
    queue.add(Recoding.job(work, then: embedding))
    guard work.owner.models.encoder != nil else { return }
    queue.add(EmbeddingJob.job(work, backlog: embedding))
    if work.owner.models.encoders.dependsOnModality { queue.add(work.survey.job(work)) }
  }

  package func start(on workers: Workers) { work.owner.models.encoders.watch(on: workers) }

  package func describe(in status: inout NodeStatusReply, _ context: CallContext) async {
    // 'upload --wait' needs a count from after its uploads.
    if !status.master.isEmpty {
      let reply = try? await work.owner.master.unary(
        MasterCloudMethods.countCodes, Empty(), CallOptions(within: context, atMost: .seconds(2)))
      if let reply { work.note(reply.counts) } else { status.master = "" }
    }
    let left = work.filesLeft
    status.filesToRecode = left.toRecode
    status.filesToEmbed = left.toEmbed
  }
}
