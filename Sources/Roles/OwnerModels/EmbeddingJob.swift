import Base
import Inference
import Jobs
import OwnerCore

/// The job that embeds new objects, and those with the embeddings of a former encoder.
enum EmbeddingJob {
  static func job(_ work: ModelWork, backlog: JobBacklog<CodedObject>) -> Job<CodedObject> {
    let encoders = work.owner.models.encoders
    let search = work.search { coding in
      !work.needsCodes(coding) && work.needsEmbeddings(coding)
        && encoders.all.contains { $0.problem == nil && encoders.embeds(by: $0.id) }
    }
    // Further slices change which ones are embedded.
    let slices = JobYielding(atMost: .seconds(10)) {
      let progress = work.slices.backlog.progress
      return progress.waiting > progress.failing
    }
    return Job(
      "embed", backlog: backlog, batchSize: ModelWork.objectsInPage,
      retries: JobRetries(pauses: Backoff(first: .seconds(2), longest: .hours(1))),
      yielding: slices, search: search
    ) { batch in
      try await work.perform(batch, withoutRegions: true) { records in
        do { try await EmbeddingPass(work: work).run(records) } catch is InferenceError {}
        // The worker of a failing server reports it, and its objects wait for its return.
        return encoders.problem.isEmpty ? [:] : nil
      }
    }
    .searching(after: work.owner.commits) { $0.record != nil }
  }
}
