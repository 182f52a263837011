import SiteMessages

/// A selection of series, and what a method wants to know about each.
@dynamicMemberLookup struct ListingQuestion: Sendable {
  let listing: ListSeriesRequest
  private(set) var withPriors = false
  private(set) var levelsAgainst: [UInt8] = []
  private(set) var quality: QualityRequest?

  init(listing: ListSeriesRequest) { self.listing = listing }

  init(priors request: ListPriorsRequest) {
    listing = request.listing ?? ListSeriesRequest()
    withPriors = request.levelsAgainst.isEmpty
    levelsAgainst = request.levelsAgainst
  }

  init(quality request: QualityRequest) {
    listing = ListSeriesRequest(filter: request.filter, purpose: request.purpose)
    quality = request
  }

  subscript<Value>(dynamicMember field: KeyPath<ListSeriesRequest, Value>) -> Value {
    listing[keyPath: field]
  }
}
