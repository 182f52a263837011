import Base
import Catalogue
import Messages
import RPC
import Similarity
import SiteMessages
import Words

/// An index as one access sees it. Its selections, counts and entries have only cases in the
/// access's scope, so a feature cannot forget the gate. `CatalogueIndex` describes the queries.
package struct VisibleIndex: Sendable {
  /// Recognises an index later, without keeping it in memory.
  package struct Mark: Sendable {
    fileprivate weak var whole: CatalogueIndex?

    package func isOf(_ index: VisibleIndex) -> Bool { whole === index.whole }
  }

  let whole: CatalogueIndex
  private let scope: CaseScope

  init(_ whole: CatalogueIndex, _ access: CaseAccess) {
    self.whole = whole
    scope = access.scope
  }

  // MARK: Versions

  package var mark: Mark { Mark(whole: whole) }
  package var isDamaged: Bool { whole.damage.cause != nil }
  /// Whether other daemons may change the index too.
  package var isShared: Bool { whole.tables != nil }
  package var revision: Int { get async throws { try await whole.revision } }
  package var caseStamp: LabelLedger.Stamp { get async { await whole.caseStamp } }
  package var labelStamps: [String: LabelLedger.Stamp] { get async { await whole.labelStamps } }

  // MARK: Selections

  /// Returns the pictures for a ranking, among which are those of withheld patients: a condition
  /// that nearly all series meet is slow. A match names no case, and ``objects(_:)`` opens only
  /// those in the scope.
  package func unadmittedPictures(meeting condition: Condition) async throws -> SearchedPictures {
    try await whole.pictures(meeting: scope.narrowed(withRefused: condition))
  }

  package func series(meeting condition: Condition, after position: Int64 = 0, limit: Int)
    async throws -> [SeriesRow]
  {
    try await whole.series(meeting: scope.narrowed(condition), after: position, limit: limit)
  }

  package func page(meeting condition: Condition, after last: ListKey?, limit: Int) async throws
    -> SeriesPage
  {
    try await whole.page(meeting: scope.narrowed(condition), after: last, limit: limit)
  }

  package func numbers(meeting condition: Condition) async throws -> SeriesSet {
    try await whole.numbers(meeting: scope.narrowed(condition))
  }

  package func counts(meeting condition: Condition) async throws -> FilterCounts {
    try await whole.counts(meeting: scope.narrowed(condition))
  }

  package func coverage(of filter: SeriesFilter?, _ condition: Condition) async throws
    -> AttributeCoverage?
  {
    try await whole.coverage(of: filter, scope.narrowed(condition))
  }

  package func notCompared(meeting condition: Condition) async throws -> NotCompared {
    try await whole.notCompared(
      meeting: scope.narrowed(condition))
  }

  package func meaningQuery(for condition: Condition) async throws -> MeaningQuery? {
    try await whole.meaningQuery(for: scope.narrowed(condition))
  }

  package func narrowed(_ condition: Condition, to subjects: [Subject]) async throws -> Condition {
    try await whole.narrowed(condition, to: subjects)
  }

  // MARK: Parts of selected series

  package func objects(_ ids: [ObjectID]) async throws -> [CatalogueObject?] {
    try await whole.objects(ids).map { $0.flatMap { scope.admits($0.common) ? $0 : nil } }
  }

  package func objects(ofSeries number: UInt32) async throws -> [ObjectID] {
    try await whole.objects(ofSeries: number)
  }

  package func pictures(of id: ObjectID) async throws -> [DescriptorSet.Entry] {
    try await objects([id])[0] == nil ? [] : whole.pictures(of: id)
  }

  package func pictures(of object: CatalogueObject) async throws -> [DescriptorSet.Entry] {
    scope.admits(object.common) ? try await whole.pictures(of: object.id) : []
  }

  package func slices(of files: [CatalogueFile], quoting text: String = "") async throws
    -> [CatalogueSlice?]
  {
    try await zip(files, whole.slices(of: files, quoting: text)).map {
      scope.admits($0.entry) ? $1 : nil
    }
  }

  package func findings(inSeries numbers: [UInt32]) async throws -> [[MarkedFinding]] {
    try await whole.findings(inSeries: numbers).map { $0.filter { scope.admits($0.file.entry) } }
  }

  package func candidate(_ number: UInt32, for condition: Condition) async throws -> (
    row: SeriesRow, affirmations: [Affirmation]
  )? {
    let found = try await whole.candidate(number, for: condition)
    return found?.row.entry.central.map(scope.admits) == true ? found : nil
  }

  // MARK: Cases from which the gate lets the daemon learn

  package func findingCases(_ numbers: [UInt32]) async throws -> [UInt32: FindingCase] {
    try await whole.findingCases(numbers)
  }

  package func reportTexts(_ names: [String]) async throws -> [[SectionedReport]] {
    try await whole.reportTexts(names)
  }

  package func marking(clause: String, inReports name: String) async throws -> String {
    try await whole.marking(clause: clause, inReports: name)
  }

  package func affirmations(inReports name: String) async throws -> [Affirmation] {
    try await whole.affirmations(inReports: name)
  }

  package func learnedPictures(of cases: [FindingCase]) async throws -> [[DescriptorSet.Entry]] {
    try await whole.learnedPictures(ofSeries: cases.map(\.mark.number))
  }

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
    let reply = try await completeAmongAll(request)
    guard visibility.isConfinedToSite, !isOffline else { return reply }
    for id in reply.ids where try await isOfOtherSite(id) {
      if reply.ids.count == 1 { return CompletionReply() }
      // The masters send two ids at most, so an own one among them may not be the only one.
      throw RPCError(.invalidArgument, "several ids begin with these digits; give more of them")
    }
    return reply
  }

  private func isOfOtherSite(_ id: [UInt8]) async throws -> Bool {
    guard let subject = Subject(id) else { return false }
    if case .file(let file) = subject {
      do {
        return try await batch([file], withContents: false).files[0].view.get().record.site != site
      } catch let error as RPCError where error.code == .notFound { return false }
    }
    let index = await currentIndex().index.whole
    let all = try await index.narrowed(Condition(SeriesFilter()), to: [subject])
    guard try await index.series(meeting: all.narrowed(toSite: site), limit: 1).isEmpty else {
      return false
    }
    return try await !index.series(meeting: all, limit: 1).isEmpty
  }

  private func completeAmongAll(_ request: CompletionRequest) async throws -> CompletionReply {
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
