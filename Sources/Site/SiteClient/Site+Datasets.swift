import Base
import Messages
import RPC
import SiteMessages

/// Frozen data sets (docs/use/datasets.md).
extension Site {
  /// Returns the client that reads the files of a set, also those that were replaced or removed.
  package func reading(frozen isPseudonymised: Bool) -> Site {
    var site = with(purpose: isPseudonymised ? .research : .browsing)
    site.readsFrozen = true
    return site
  }

  /// Returns all sets, also deleted ones, or only those with cases of these subjects.
  package func datasets(of subjects: [[UInt8]] = []) async throws -> DatasetsReply {
    let parts = try await replies(
      to: ImageUserMethods.listDatasets, DatasetListing(subjects: subjects))
    return DatasetsReply(sets: parts.flatMap(\.sets), subjectCases: parts.flatMap(\.subjectCases))
  }

  /// Reads a set. Passes each case to `take` once, also if another daemon takes over.
  ///
  /// - Returns: the set, and its card unless the request names cases.
  package func dataset(
    _ reading: DatasetReading, _ take: ([DatasetCase]) async throws -> Void = { _ in }
  ) async throws -> (set: Dataset, card: DatasetCard?) {
    var taken: Set<UInt32> = []
    return try await stream(
      ImageUserMethods.readDataset, reading,
      seconds: CallTimeouts.longestSeconds
    ) { call in
      var last = DatasetsReply()
      while let reply = try await call.receiveMessage() {
        last = reply
        let new = reply.cases.filter { taken.insert($0.number).inserted }
        if !new.isEmpty { try await take(new) }
      }
      if let card = last.card, reading.withCases, card.cases.reduce(0, +) != taken.count {
        throw RPCError(.aborted, "the user's daemon was lost, and the data set has changed since")
      }
      return (try last.onlySet, last.card)
    }
  }

  /// Freezes the series that match a filter and, if there are any, belong to `ids`. A pseudonymised
  /// set first waits for the check of its pixels.
  package func freeze(_ plan: DatasetPlan, filter: SeriesFilter, ids: [[UInt8]]) async throws -> (
    set: Dataset, card: DatasetCard
  ) {
    var plan = plan
    if plan.request.isEmpty { plan.request = Runtime.entropy.bytes(16) }
    plan.ids = UInt32(clamping: ids.count)
    let request = FreezeDatasetRequest(plan: plan, filter: filter)
    var waited: [[UInt8]] = []
    while true {
      let reply = try await stream(
        ImageUserMethods.freezeDataset, request,
        bulk: ids.isEmpty ? nil : Bulk(bytes: ids.flatMap { $0 }),
        seconds: CallTimeouts.longestSeconds
      ) { try await $0.receiveOnly() }
      if reply.waitingSeries.isEmpty { return (try reply.onlySet, reply.card ?? DatasetCard()) }
      let targets = reply.waitingSeries.map { SubjectTarget(name: .id($0)) }
      guard exchange(&waited, with: reply.waitingSeries) != waited,
        try await awaitPixelCheck(of: targets)
      else {
        throw RPCError(
          .failedPrecondition,
          "the pixels of \(waited.count) series still wait for their check, so nothing was frozen;"
            + " try again later")
      }
    }
  }

  /// Deletes one version of a set.
  package func deleteDataset(_ reference: String) async throws -> Dataset {
    try await stream(
      ImageUserMethods.deleteDataset, DeleteDatasetRequest(reference: reference),
      seconds: CallTimeouts.longestSeconds
    ) { try await $0.receiveOnly().onlySet }
  }
}

extension DatasetsReply {
  fileprivate var onlySet: Dataset {
    get throws(RPCError) {
      guard sets.count == 1 else { throw RPCError(.internalError, "the answer has no data set") }
      return sets[0]
    }
  }
}
