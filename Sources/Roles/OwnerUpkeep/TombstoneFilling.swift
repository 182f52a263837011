import Base
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC

/// A job that gives tombstones to the removed copies that lack them, before they expire. Such
/// copies are from level 1, or from a removal that has stopped between its commits.
struct TombstoneFilling: Sendable {
  let owner: Owner

  /// Returns the job, whose items are the instance tokens of all removed files.
  func job() -> Job<[UInt8]> {
    let search = JobSearch(
      scope: .site, pauses: .every(.hours(12)), version: { try await owner.versionOfRows() },
      page: { position -> JobPage<[UInt8]> in
        var request = ListFilesRequest(removed: true)
        request.after = position
        var instances: [[UInt8]] = []
        let hasMore = try await owner.nextPage(of: &request, .background()) { record in
          instances += record.files.map(\.instanceToken).filter { !$0.isEmpty }
        }
        return JobPage(instances, next: hasMore ? request.after : nil)
      })
    return Job(
      "tombstones", priority: .background, batchSize: RowLimits.targets,
      retries: JobRetries(raisesAlert: true), search: search
    ) { try await fill($0.items) }
  }

  private func fill(_ instances: [[UInt8]]) async throws {
    let committer = Committer(.derive, at: owner, .background(seconds: 600))
    try await committer.attempting { draft in
      let ledger = TombstoneLedger(draft)
      try await draft.load(instances, .samples, typed: instances)
      try await ledger.load(instances)
      let copies = try await ledger.findKeptCopies(of: instances)
      let found = ledger.kept.tombstones.filter {
        $0.value.contains { !$0.tombstone.instanceToken.isEmpty }
      }
      let series = Set(found.values.joined().map { Subject.series($0.series) })
      try await ledger.load(Array(found.keys), in: series.union(ledger.kept.wholes.keys))
      for (tombstone, series) in found.values.joined()
      where !ledger.written(of: tombstone.instanceToken).contains(where: {
        $0.fileID == tombstone.fileID
      }) {
        ledger.add(tombstone, to: series)
      }
      for (subject, time) in ledger.kept.wholes { ledger.setRemoval(of: subject, at: time) }
      let compared = Set(instances).filter {
        ledger.written(of: $0).count > 1 || draft.found.copies($0).contains(where: draft.isVisible)
      }
      await ledger.addVersions(of: Array(compared), from: copies)
      ledger.save()
      try await committer.commit(draft)
    }
  }
}
