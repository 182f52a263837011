import Base
import Catalogue
import Messages
import RPC
import Similarity
import SiteMessages
import Words

/// An index as one access sees it. Each condition is narrowed to the cases in the access's scope,
/// so a listing, a count or a ranking cannot forget that. `CatalogueIndex` describes the queries.
package struct VisibleIndex: Sendable {
  /// Recognises an index later, without keeping it in memory.
  package struct Mark: Sendable {
    fileprivate weak var whole: CatalogueIndex?

    package func isOf(_ index: VisibleIndex) -> Bool { whole === index.whole }
  }

  let whole: CatalogueIndex
  private let visibility: Visibility
  private let site: String
  /// The time of the index once the call goes on without the masters.
  private let offlineSince: Locked<Timestamp?>

  init(_ whole: CatalogueIndex, _ access: CaseAccess) {
    self.whole = whole
    visibility = access.visibility
    site = access.site
    offlineSince = access.session.indexTime
  }

  private var isConfinedToSite: Bool {
    visibility.isConfinedToSite || offlineSince.withLock { $0 != nil }
  }

  private func confined(_ condition: Condition) -> Condition {
    isConfinedToSite ? condition.narrowed(toSite: site) : condition
  }

  private func isInScope(_ entry: FileEntry?) -> Bool { entry?.site == site || !isConfinedToSite }

  // MARK: Versions

  package var mark: Mark { Mark(whole: whole) }
  package var isDamaged: Bool { whole.damage.cause != nil }
  /// Whether other daemons may change the index too.
  package var isShared: Bool { whole.tables != nil }
  package var revision: Int { get async throws { try await whole.revision } }
  package var caseStamp: LabelLedger.Stamp { get async { await whole.caseStamp } }
  package var labelStamps: [String: LabelLedger.Stamp] { get async { await whole.labelStamps } }

  // MARK: Selections

  package func pictures(meeting condition: Condition) async throws -> SearchedPictures {
    try await whole.pictures(meeting: confined(condition))
  }

  package func series(meeting condition: Condition, after position: Int64 = 0, limit: Int)
    async throws -> [SeriesRow]
  {
    try await whole.series(meeting: confined(condition), after: position, limit: limit)
  }

  package func page(meeting condition: Condition, after last: ListKey?, limit: Int) async throws
    -> SeriesPage
  {
    try await whole.page(meeting: confined(condition), after: last, limit: limit)
  }

  package func numbers(meeting condition: Condition) async throws -> SeriesSet {
    try await whole.numbers(meeting: confined(condition))
  }

  package func counts(meeting condition: Condition) async throws -> FilterCounts {
    try await whole.counts(meeting: confined(condition))
  }

  package func coverage(of filter: SeriesFilter?, _ condition: Condition) async throws
    -> AttributeCoverage?
  {
    try await whole.coverage(of: filter, confined(condition))
  }

  package func notCompared(meeting condition: Condition) async throws -> NotCompared {
    try await whole.notCompared(
      meeting: confined(condition), withWithheld: visibility.purpose == .care)
  }

  package func meaningQuery(for condition: Condition) async throws -> MeaningQuery? {
    try await whole.meaningQuery(for: confined(condition))
  }

  package func narrowed(_ condition: Condition, to subjects: [Subject]) async throws -> Condition {
    try await whole.narrowed(condition, to: subjects)
  }

  // MARK: Parts of selected series

  package func objects(_ ids: [ObjectID]) async throws -> [CatalogueObject?] {
    try await whole.objects(ids).map { isInScope($0?.common) ? $0 : nil }
  }

  package func objects(ofSeries number: UInt32) async throws -> [ObjectID] {
    try await whole.objects(ofSeries: number)
  }

  package func pictures(of id: ObjectID) async throws -> [DescriptorSet.Entry] {
    try await whole.pictures(of: id)
  }

  package func slices(of files: [CatalogueFile], quoting text: String = "") async throws
    -> [CatalogueSlice?]
  {
    try await whole.slices(of: files, quoting: text)
  }

  package func findings(inSeries numbers: [UInt32]) async throws -> [[MarkedFinding]] {
    try await whole.findings(inSeries: numbers)
  }

  package func candidate(_ number: UInt32, for condition: Condition) async throws -> (
    row: SeriesRow, affirmations: [Affirmation]
  )? {
    try await whole.candidate(number, for: condition)
  }

  package func findingCases(_ numbers: [UInt32]) async throws -> [UInt32: FindingCase] {
    try await whole.findingCases(numbers)
  }

  package func reportTexts(_ names: [String]) async throws -> [[String]] {
    try await whole.reportTexts(names)
  }

  package func affirmations(inReports name: String) async throws -> [Affirmation] {
    try await whole.affirmations(inReports: name)
  }

  package func learnedPictures(ofSeries numbers: [UInt32]) async throws -> [[DescriptorSet.Entry]] {
    try await whole.learnedPictures(ofSeries: numbers)
  }

  // MARK: Cases from which the daemon may learn

  package func labelledPictures(of key: String, slot: UInt8) async throws -> (
    stamp: LabelLedger.Stamp, pictures: [LabelledPicture], values: [String]
  )? {
    try await whole.labelledPictures(of: key, slot: slot)
  }

  package func findingCases(withAnyOf keys: [String], after position: Int64, limit: Int)
    async throws -> [FindingCase]
  {
    try await whole.findingCases(withAnyOf: keys, after: position, limit: limit)
  }

  package func keeps(_ marks: [FindingCase.Mark], since withdrawals: UInt64) async throws -> Bool {
    try await whole.keeps(marks, since: withdrawals)
  }

  package func seriesWithReport(affirming text: String = "") async throws -> SeriesSet {
    try await whole.seriesWithReport(affirming: text)
  }

  package func reportedSeries(after position: Int64, limit: Int) async throws -> [ReportedSeries] {
    try await whole.reportedSeries(after: position, limit: limit)
  }
}

extension CaseAccess {
  /// The index as it is, without a call to the masters.
  package var snapshot: VisibleSnapshot {
    get async { await store.index.snapshot.seen(through: self) }
  }

  /// Returns the index with all earlier changes or, after a timeout or in an outage, as it is.
  package func currentIndex(timeout: Duration? = nil) async -> VisibleSnapshot {
    await store.currentIndex(timeout: timeout ?? resources.limits.catchUpTimeout)
      .seen(through: self)
  }

  /// Returns the condition for a caller's filter. Throws if the call's index cannot answer it.
  package func condition(_ filter: SeriesFilter) throws(RPCError) -> Condition {
    try Condition(filter, askedAt: site, isPseudonymised: isPseudonymised)
  }

  /// Returns the ids that begin with the digits of a request.
  package func complete(_ request: CompletionRequest) async throws -> CompletionReply {
    let link = resources.link
    if link.outage == nil {
      do { return try await store.listing.complete(request, context) } catch
        where link.outage != nil
      {
        // The outage has begun during the call.
      }
    }
    if request.maximumAgeMilliseconds == 0, let prefix = IDPrefix(request.digits) {
      let index = try await session.offlineIndex().index
      let ids = Set(
        try await index.ownIDs(startingWith: prefix)
          + store.cache.folder.files.map(\.bytes).filter(prefix.matches))
      if !ids.isEmpty { return CompletionReply(ids: Array(ids.prefix(2))) }
    }
    return try await store.listing.complete(request, context)
  }
}
