import ImageOwner
import Jobs
import OwnerCore
import SiteMessages
import TestScheduling
import Testing

/// Runs an owner's jobs to their end, without workers.
extension OwnerFixture {
  /// Tries each item of a job once, and returns the number of those that fail.
  @discardableResult
  package func pass(_ job: String) async throws -> Int { try await daemon.jobs.pass(job).failing }

  /// Compacts and merges objects as a restarted daemon does.
  package func rewrite() async throws {
    let jobs = restarted(with: owner.models).jobs
    try await jobs.pass("rewrite")
    try await jobs.pass("merge")
  }

  /// Moves all rows and codes to the keys that were published last, and returns their number.
  package func rewrap() async throws -> Int {
    try await owner.keys.refresh()
    return try await daemon.jobs.pass("rewrap").done
  }
}

extension ImageOwner {
  package func feature<Feature: OwnerFeature>(_ type: Feature.Type) -> Feature {
    features.compactMap { $0 as? Feature }[0]
  }

  /// Tries once to re-code and embed each object that needs it. Returns the number of items that
  /// are done, and of files that are left.
  package func recode() async throws -> (done: Int, left: UInt64) {
    try await jobs.pass("key slices")
    var done = 0
    for job in ["re-code", "embed", "encoders by modality"]
    where jobs.statuses.contains(where: { $0.name == job }) {
      done += try await jobs.pass(job).done
    }
    let status = await featureStatus()
    return (done, status.filesToRecode + status.filesToEmbed)
  }

  /// Returns the features' part of the status.
  package func featureStatus() async -> NodeStatusReply {
    var status = NodeStatusReply(master: "mcs-1")
    // The status does not wait for a slow master, and says so.
    await eventually {
      status = NodeStatusReply(master: "mcs-1")
      for feature in features { await feature.describe(in: &status, .background()) }
      return !status.master.isEmpty && status.doubtsProblem.isEmpty && status.reportsProblem.isEmpty
    }
    return status
  }
}
