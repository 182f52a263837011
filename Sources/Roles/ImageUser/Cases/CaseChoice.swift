import Catalogue
import ImagePipeline
import Messages
import RPC

/// Removes withheld patients and the query's own patient from a ranking, on request.
struct CaseChoice {
  let query: Query
  let header: QueryImagesHeader
  let site: String

  /// Two cases that share one of these texts are of one patient.
  static func marks(of tags: FileMetadata, at site: String) -> Set<String> {
    let study = tags.dicom?.studyUid ?? ""
    return Set(tags.patientIDs.map { "patient \(site) \($0)" })
      .union(study.isEmpty ? [] : ["study \(study)"])
  }

  /// Those of the query. A file counts as one of this site.
  var ownMarks: Set<String> {
    Self.marks(of: query.tags, at: query.stored.map { Identity.site(of: $0.owner) } ?? site)
  }

  func narrow(_ ranking: inout Ranking) async throws {
    let omitsWithheld = header.filter?.consented == true
    guard omitsWithheld || header.otherPatients, let index = ranking.index else { return }
    let files = try await index.files(ranking.candidates.map(\.image))
    let known = Dictionary(files.map { ($0.fileID, $0) }) { $1 }
    var own = ownMarks
    ranking.candidates = ranking.candidates.filter { candidate in
      guard let file = known[candidate.image.bytes] else { return false }
      let marks = Self.marks(of: file.tags ?? FileMetadata(), at: Identity.site(of: file.owner))
      // The query's own picture reveals its patient under any pseudonym.
      if header.otherPatients, candidate.isCopy || !own.isDisjoint(with: marks) {
        own.formUnion(marks)
        return false
      }
      return !(omitsWithheld && file.withheld)
    }
  }
}
