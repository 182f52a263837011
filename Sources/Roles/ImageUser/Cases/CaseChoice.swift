import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity

/// Chooses the cases for a query. Every search goes through it, and then through ``ResultRelay``.
struct CaseChoice {
  let query: Query
  let header: QueryImagesHeader
  let access: CaseAccess

  /// Returns texts that identify a file's patient and study. Two cases that share one of them are
  /// of one patient.
  static func marks(of metadata: FileMetadata, at site: String) -> Set<String> {
    let study = metadata.dicom?.studyUid ?? ""
    return Set(metadata.patientIDs.map { "patient \(site) \($0)" })
      .union(study.isEmpty ? [] : ["study \(study)"])
  }

  /// Returns the ranking without the cases that the call may not see and, on request, without the
  /// query's patient.
  ///
  /// - Parameter places: the number of results that the groups of a head share.
  func ranking(places: Int) async throws -> Ranking {
    var ranking = try await grouped(places: places)
    // A box or examples order the results by something other than their likeness terms.
    if header.region == nil, header.exampleCount == 0 { ranking.alignTermsWithOrder() }
    return ranking
  }

  private func grouped(places: Int) async throws -> Ranking {
    var ranking = try await access.user.ranking(for: query, header, access)
    var own = Self.marks(of: query.metadata, at: query.stored?.site ?? access.user.site)
    func admitted(_ candidates: [Ranking.Candidate]) -> [Ranking.Candidate] {
      (header.otherPatients ? ofOtherPatients(candidates, than: &own) : candidates)
        .filter { access.admits($0.file.entry) }
    }
    ranking.candidates = admitted(ranking.candidates)
    if let index = ranking.index, header.region == nil {
      await OwnSlice(query: query, view: CatalogueView(index: index, access: access))
        .replaceNeighbour(in: &ranking)
    }
    guard let head = ranking.head else { return ranking }
    let differential = Differential(nearest: ranking.candidates) { facts(of: $0, head) }
    let groups = ranking.groups.map { ($0.value, admitted($0.cases)) }
    ranking.candidates = differential.places(places, among: groups).map { item, group in
      var candidate = item
      candidate.group = group
      return candidate
    }
    ranking.summary.head = HeadStatus(head)
    return ranking
  }

  private func facts(of candidate: Ranking.Candidate, _ head: Head)
    -> Differential<Ranking.Candidate>.Facts
  {
    let metadata = candidate.file.entry.metadata
    let series = metadata?.dicom?.seriesUid ?? ""
    return .init(
      unit: candidate.match.map(header.unit.name) ?? 0,
      value: head.knownValue(among: metadata?.labels.values(of: head.key) ?? []),
      isCopy: candidate.isCopy || !series.isEmpty && series == query.metadata.dicom?.seriesUid,
      standsOut: candidate.match?.standsOut == true)
  }

  private func ofOtherPatients(_ candidates: [Ranking.Candidate], than own: inout Set<String>)
    -> [Ranking.Candidate]
  {
    candidates.filter { candidate in
      let entry = candidate.file.entry
      let marks = Self.marks(of: entry.metadata ?? FileMetadata(), at: entry.site)
      // The query's own picture reveals its patient under any pseudonym.
      guard candidate.isCopy || !own.isDisjoint(with: marks) else { return true }
      own.formUnion(marks)
      return false
    }
  }
}
