import RPC
import SiteMessages
import UserCore

/// Ranks selected series by how likely their labels or files are wrong.
package struct QualityFeature: UserFeature {
  /// Limits the reviews, each of which takes a processor and up to a few 100 MB.
  private let reviews = AdmissionGate(
    name: "reviews of quality", places: 1, bytes: 1, queueLimit: 16)

  package init() {}

  package func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.reviewQuality, terms: \.listing.terms) {
      try await review($0, $1, $2)
    }
  }

  private func review(
    _ request: QualityRequest, _ call: ServerCall<QualityRequest, ListSeriesReply>,
    _ access: CaseAccess
  ) async throws {
    var review = QualityReview(key: request.key)
    var hooks = SeriesListing.Hooks()
    hooks.subjects = try QualityReview.subjects(of: request)
    hooks.needsPermits = true
    hooks.complete = { listed in
      guard listed.isNew else { return nil }
      let series = try await QualityReview.Series(
        listed.entry, number: listed.number, listed.leaving, in: listed.view)
      try review.add(series)
      call.context.audit(files: [series.central.fileID])
      return nil
    }
    let pass = try await reviews.enter(for: call.context.caller)
    defer { pass.leave() }
    var last = try await SeriesListing.run(request.listing, access, hooks) {
      try await call.send($0)
    }
    let (rows, summary) = try await review.result()
    let parts = rows.parts(ofBytes: SeriesListing.maximumReplyBytes, sizeBytes: \.encodedByteCount)
    for part in parts.dropLast() {
      try await call.send(ListSeriesReply(coverage: last.coverage, quality: part))
    }
    last.quality = parts.last ?? []
    last.qualitySummary = summary
    try await call.send(last)
  }
}

extension QualityRequest {
  fileprivate var listing: ListSeriesRequest { ListSeriesRequest(filter: filter, purpose: purpose) }
}
