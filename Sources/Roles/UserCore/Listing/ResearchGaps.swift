import Base
import Cases
import Catalogue
import Messages
import RPC
import SiteMessages
import SiteRules

/// Counts for a researcher the files without a pseudonymised form, which only the main index has.
///
/// That index is asked only what the researchers' index answers in the same way, and never about
/// withheld patients. So a count confirms no guessed name, date or objection.
struct ResearchGaps {
  /// A series by its number in an index, and why researchers would not get it.
  private typealias Series = (number: UInt32, files: UInt64, reason: OmissionReason)

  private let main: IndexKeeper
  private let store: CaseStore
  private var resources: UserResources { store.resources }

  /// Returns nil unless the call is a researcher's.
  init?(for access: CaseAccess) {
    guard let main = access.store.mainIndex else { return nil }
    self.main = main
    store = access.store
  }

  /// Returns how many more files a series has than the researcher's listing. A volume may lack
  /// slices if some of them are pictures.
  func files(ofSeries id: [UInt8], besides listed: [FileEntry]) async throws -> (
    pictures: UInt64, others: UInt64
  ) {
    let all = try await series(in: main, SeriesFilter(consented: true), of: [id])[id]
    guard let all, all.files > listed.count else { return (0, 0) }
    func isPicture(_ file: FileEntry) -> Bool {
      file.metadata.map { $0.width > 0 || !$0.defect.isEmpty } ?? true
    }
    let index = await main.snapshot.index
    let objects = try await index.objects(index.objects(ofSeries: all.number)).compactMap { $0 }
    let others = objects.filter { !isPicture($0.common) }.reduce(0) { $0 + $1.visibleFiles }
    let absent = all.files - UInt64(listed.count)
    let absentOthers = min(absent, UInt64(clamping: others - listed.count { !isPicture($0) }))
    return (absent - absentOthers, absentOthers)
  }

  /// Counts by reason the files in the requested series of which a researcher sees nothing. It
  /// counts none if a filter asks for more than ids, sites, collections, modalities, planes and
  /// sexes.
  func absentSeries(_ request: ListSeriesRequest) async throws -> [Omission] {
    let asked = request.ids.isEmpty ? request.filter ?? SeriesFilter() : SeriesFilter()
    var filter = SeriesFilter(
      sites: asked.sites,
      collections: asked.collections, consented: asked.consented, ids: asked.ids)
    let stated = [Attribute.modality, .plane, .sex].map(\.name)
    filter.attributes = asked.attributes.filter { stated.contains($0.name) }
    guard filter == asked else { return [] }
    let ids = request.ids + exchange(&filter.ids, with: [])
    filter.consented = true
    let all = try await series(in: main, filter, of: ids)
    filter.consented = false
    let known = try await series(in: store.index, filter, of: ids)
    let absent = all.filter { known[$0.key] == nil }.values
    let causes: [(reason: OmissionReason, text: String)] = [
      (.notPseudonymised, Omission.filesWithoutForm),
      (.inDoubt, "their studies are in doubt, and wait for a decision"),
      (.otherPerson, "the files state the values of another person than their patient"),
    ]
    return causes.compactMap { cause -> Omission? in
      let files: UInt64 = absent.filter { $0.reason == cause.reason }.reduce(0) { $0 + $1.files }
      return files == 0 ? nil : Omission(reason: cause.reason, cause: cause.text, files: files)
    }
  }

  private static func reason(forAbsenceOf file: FileEntry) -> OmissionReason {
    guard case .failure(let refusal) = Gate.decide(Gate.Case(listed: file), for: .research),
      refusal.reason == .inDoubt || refusal.reason == .otherPerson
    else { return .notPseudonymised }
    return refusal.reason
  }

  /// Returns the own series that match, by their ids.
  private func series(in keeper: IndexKeeper, _ filter: SeriesFilter, of ids: [[UInt8]])
    async throws -> [[UInt8]: Series]
  {
    let index = await keeper.current(timeout: resources.limits.catchUpTimeout).index
    var condition = try Condition(filter, askedAt: resources.site, isPseudonymised: keeper !== main)
      .narrowed(toSite: resources.site)
    if !ids.isEmpty {
      let subjects = try CatalogueView.subjects(ids).filter { $0.level != .file }
      if subjects.isEmpty { return [:] }
      condition = try await index.narrowed(condition, to: subjects)
    }
    var files: [[UInt8]: Series] = [:]
    var position: Int64 = 0
    while true {
      let limit = CatalogueView.pageRows
      let rows = try await index.series(meeting: condition, after: position, limit: limit)
      for row in rows {
        let central = row.entry.central ?? FileEntry()
        files[central.seriesID] = (row.number, row.entry.files, Self.reason(forAbsenceOf: central))
      }
      guard rows.count == limit, let last = rows.last else { return files }
      position = last.position
    }
  }
}
