import Catalogue
import ImagePipeline
import Messages
import RPC

/// Chooses the cases for a query. Every search goes through it, and then through ``ResultRelay``.
struct CaseChoice {
  let query: Query
  let header: QueryImagesHeader
  let access: CaseAccess

  /// Two cases that share one of these texts are of one patient.
  static func marks(of metadata: FileMetadata, at site: String) -> Set<String> {
    let study = metadata.dicom?.studyUid ?? ""
    return Set(metadata.patientIDs.map { "patient \(site) \($0)" })
      .union(study.isEmpty ? [] : ["study \(study)"])
  }

  /// The ranking without those whom the call may not see and, on request, the query's patient.
  func ranking() async throws -> Ranking {
    var ranking = try await access.user.ranking(for: query, header, access.context)
    if header.otherPatients { ranking.candidates = ofOtherPatients(ranking.candidates) }
    ranking.candidates.removeAll { !access.admits($0.file.entry) }
    if let index = ranking.index, header.region == nil {
      await OwnSlice(query: query, view: CatalogueView(index: index, access: access))
        .replaceNeighbour(in: &ranking)
    }
    return ranking
  }

  private func ofOtherPatients(_ candidates: [Ranking.Candidate]) -> [Ranking.Candidate] {
    var own = Self.marks(of: query.metadata, at: query.stored?.site ?? access.user.site)
    return candidates.filter { candidate in
      let entry = candidate.file.entry
      let marks = Self.marks(of: entry.metadata ?? FileMetadata(), at: entry.site)
      // The query's own picture reveals its patient under any pseudonym.
      guard candidate.isCopy || !own.isDisjoint(with: marks) else { return true }
      own.formUnion(marks)
      return false
    }
  }
}
