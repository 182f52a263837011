import Base
import Dicom
import ImagePipeline
import Imaging
import Messages
import RPC
import SiteMessages
import UserCore

/// A query and the most similar cases, each of another patient.
struct CaseSearch: Sendable {

  let query: Query
  var cases: [FoundCase] = []
  /// The sentences that a reader must know about the results.
  var notes: [String] = []

  var subject: DicomAttributes { query.metadata.dicom ?? DicomAttributes() }
  var caption: String { CaseText.joined(subject.kind, subject.ageAndSex) }
  var picture: ShownImage {
    guard let picture = query.analysed.preview else {
      preconditionFailure("a query has no preview")
    }
    return picture
  }
}

extension SearchFeature {
  /// The number of patients to rank. It leaves room for patients who are withheld, or whose records
  /// are false.
  private static let rankedPatients: UInt32 = 68
  static func attributes(of file: [UInt8]) throws(RPCError) -> DicomObject {
    do { return try DicomObject(prefix: file) } catch {
      throw RPCError(.invalidArgument, "the file is no DICOM object: \(error)")
    }
  }

  /// Finds the most similar cases of other patients for a summary picture.
  ///
  /// - Parameter anyKind: also compares pictures of other modalities and planes, as in
  ///   `QueryImagesHeader`.
  func findCases(like query: Query, anyKind: Bool = false, _ access: CaseAccess) async throws
    -> CaseSearch
  {
    var header = QueryImagesHeader(
      count: Self.rankedPatients, filter: SeriesFilter(consented: true), anyKind: anyKind,
      withPreviews: true, otherPatients: true)
    var query = query
    // A summary picture enters another patient's record, so it quotes no report.
    query.allowsFindings = false
    let ranking = try await CaseChoice(query: query, header: header, access: access, aids: aids)
      .ranking(
        places: CaseSheet.maximumCases)
    header.count = UInt32(CaseSheet.maximumCases)
    var search = CaseSearch(query: query)
    let files = Dictionary(ranking.candidates.map { ($0.file.entry.fileID, $0.file.entry) }) { $1 }
    var shown = KnownPatients()
    var pixels: Set<Int> = []
    var hasGaps = false
    let relay = ResultRelay(ranking: ranking, header: header, access: access, isForSummary: true)
    try await relay.run { found in
      if let failure = found.failure, failure.code == .resourceExhausted { throw failure }
      guard let picture = found.picture, let file = files[found.result.fileID] else {
        hasGaps = true
        return false
      }
      // Sites have different pseudonyms for a patient who has brought pictures along.
      let isNew = pixels.insert(picture.samples.hashValue).inserted && !shown.contains(file)
      if isNew, shown.doubts(file) { return false }
      shown.insert(file)
      guard isNew else { return false }
      search.cases.append(found)
      return true
    }
    search.notes = CaseText.notes(ranking.summary, cases: search.cases.count, hasGaps: hasGaps)
    access.context.audit(files: search.cases.map(\.result.fileID))
    return search
  }
}
