import Base
import ImagePipeline
import Messages
import RPC

/// A job that gives tombstones to the removed copies that lack them, before they expire. Such
/// copies are from level 1, or from a removal that has stopped between its commits.
struct TombstoneFilling: Sendable {
  let owner: ImageOwner

  func start(on workers: Workers, if runsJobs: @escaping @Sendable () -> Bool) {
    workers.start(Worker("tombstones", every: .seconds(2), priority: .utility)) {
      guard runsJobs() else { return .idle }
      do {
        try await owner.rows.requireLevel(.background())
        try await pass()
        return .after(.hours(12))
      } catch let error as RPCError where error.reason == .levelTooLow {
        return .after(.seconds(5))
      } catch let error as RPCError where [.unavailable, .deadlineExceeded].contains(error.code) {
        // This worker need not report that the masters are unreachable.
        return .idle
      }
    }
  }

  /// Examines all removed files of the site.
  func pass() async throws {
    var request = ListFilesRequest(removed: true)
    var hasMore = true
    while hasMore {
      var instances: [[UInt8]] = []
      hasMore = try await owner.nextPage(of: &request, .background()) { record in
        instances += record.files.map(\.instanceToken).filter { !$0.isEmpty }
      }
      if !instances.isEmpty { try await fill(instances) }
    }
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
