import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import UserCore

/// Chooses the cases for a query. Every search goes through it, and then through ``ResultRelay``.
struct CaseChoice {
  let query: Query
  let header: QueryImagesHeader
  let access: CaseAccess
  let aids: SearchAids

  /// Returns the ranking, on request without the query's patient.
  ///
  /// - Parameter places: the number of results that the groups of a head share.
  func ranking(places: Int) async throws -> Ranking {
    var ranking = try await grouped(places: places)
    // A box or examples order the results by something other than their likeness terms.
    if header.region == nil, header.exampleCount == 0 { ranking.alignTermsWithOrder() }
    return ranking
  }

  private func grouped(places: Int) async throws -> Ranking {
    var ranking = try await QueryRanker(access: access, aids: aids).ranking(for: query, header)
    var own = try await ownPatient(among: ranking)
    func admitted(_ candidates: [Ranking.Candidate]) -> [Ranking.Candidate] {
      ofOtherPatients(candidates, than: &own)
    }
    ranking.candidates = admitted(ranking.candidates)
    if let index = ranking.index, header.region == nil {
      await OwnSlice(query: query, view: CatalogueView(index: index, access: access))
        .replaceNeighbour(in: &ranking)
    }
    if let findings = ranking.findings {
      try await findings.arrange(&ranking, places: places, admitted: admitted, facts: facts)
    }
    guard let head = ranking.head else { return ranking }
    let differential = Differential(nearest: ranking.candidates) {
      let labels = $0.file.entry.metadata?.labels ?? []
      return facts(of: $0, value: head.knownValue(among: labels.values(of: head.key)))
    }
    let groups = ranking.groups.map { ($0.value, admitted($0.cases)) }
    ranking.candidates = differential.places(places, among: groups).map { item, group in
      var candidate = item
      candidate.group = group
      return candidate
    }
    ranking.summary.head = HeadStatus(head)
    return ranking
  }

  private func facts(of candidate: Ranking.Candidate, value: String?)
    -> Differential<Ranking.Candidate>.Facts
  {
    let metadata = candidate.file.entry.metadata
    let series = metadata?.dicom?.seriesUid ?? ""
    return .init(
      unit: candidate.match.map(header.unit.name) ?? 0,
      value: value,
      isCopy: candidate.isCopy || !series.isEmpty && series == query.metadata.dicom?.seriesUid,
      standsOut: candidate.match?.standsOut == true)
  }

  /// Returns the query's patient, or nobody if the results may have that patient.
  private func ownPatient(among ranking: Ranking) async throws -> KnownPatients {
    var own = KnownPatients()
    if let stored = query.stored {
      if header.otherPatients || !header.everySeries { own.insert(stored.entry) }
    } else if header.otherPatients {
      let grouped = ranking.groups.flatMap(\.cases) + (ranking.findings?.cases ?? [])
      let ranked = (ranking.candidates + grouped).map(\.file.entry)
      try await own.insert(
        namedBy: query.aliases, study: query.metadata.dicom?.studyUid ?? "", at: access.site,
        in: ranking.index, ranked: ranked)
    }
    if let index = ranking.index { try await own.insert(ranking.copies, in: index) }
    return own
  }

  private func ofOtherPatients(_ candidates: [Ranking.Candidate], than own: inout KnownPatients)
    -> [Ranking.Candidate]
  {
    candidates.filter { candidate in
      let entry = candidate.file.entry
      // The query's own picture reveals its patient under any pseudonym.
      guard header.otherPatients, candidate.isCopy || own.contains(entry) else {
        return header.byCode || !own.doubts(entry)
      }
      own.insert(entry)
      return false
    }
  }
}
