import Base
import Catalogue
import Dicom
import ImagePipeline
import Imaging
import Messages
import PictureReading
import RPC

/// A query and the most similar cases, each of another patient.
struct CaseSearch: Sendable {
  struct Case: Sendable {
    let candidate: Ranking.Candidate
    let site: String
    /// With the labels of its series.
    let tags: FileMetadata
    /// Nil if the case must not be shown.
    var thumbnail: ShownImage?

    /// Two cases that share one of these texts are of one patient.
    var marks: Set<String> {
      var marks = CaseChoice.marks(of: tags, at: site)
      // Sites have different pseudonyms for a patient who has brought pictures along.
      if let thumbnail { marks.insert("pixels \(thumbnail.samples.hashValue)") }
      return marks
    }
  }

  let query: Query
  var cases: [Case] = []
  /// What a reader must know about the results, in sentences.
  var notes: [String] = []

  var subject: DicomAttributes { query.tags.dicom ?? DicomAttributes() }
  var caption: String { CaseText.joined(subject.kind, subject.ageAndSex) }
  var picture: ShownImage {
    guard let picture = query.analysed.preview else {
      preconditionFailure("a query has no preview")
    }
    return picture
  }
}

extension ImageUser {
  /// Leaves room for patients who are withheld, or whose records are false.
  private static let rankedPatients: UInt32 = 68
  static func attributes(of file: [UInt8]) throws(RPCError) -> DicomObject {
    do { return try DicomObject(prefix: file) } catch {
      throw RPCError(.invalidArgument, "the file is no DICOM object: \(error)")
    }
  }

  /// - Parameter header: its filter, its kind and its way of ranking count.
  func findCases(
    like query: Query, _ header: QueryImagesHeader, _ context: CallContext
  ) async throws -> CaseSearch {
    let ranking = try await ranking(
      for: query,
      QueryImagesHeader(
        count: Self.rankedPatients, region: header.region, filter: header.filter,
        anyKind: header.anyKind, robust: header.robust, withoutHead: header.withoutHead,
        head: header.head),
      context)
    var search = CaseSearch(query: query)
    var seen = CaseChoice(query: query, header: header, site: site).ownMarks
    var (rest, hasGaps) = (ranking.candidates[...], false)
    while !rest.isEmpty, search.cases.count < CaseSheet.maximumCases {
      let batch = Array(rest.prefix(CaseSheet.maximumCases - search.cases.count))
      rest = rest.dropFirst(batch.count)
      let fetched = try await batch.fetchEach { try await self.fetchCase($0, context) }
      if fetched.count < batch.count { hasGaps = true }
      for found in fetched {
        let marks = found.marks
        if found.thumbnail != nil, seen.isDisjoint(with: marks) { search.cases.append(found) }
        seen.formUnion(marks)
      }
    }
    search.notes = CaseText.notes(ranking.summary, cases: search.cases.count, hasGaps: hasGaps)
    context.audit(images: search.cases.map(\.candidate.image.bytes))
    return search
  }

  private func fetchCase(
    _ candidate: Ranking.Candidate, _ context: CallContext
  ) async throws -> CaseSearch.Case {
    // The query's own picture reveals its patient under any pseudonym.
    let isQuery = candidate.isCopy
    let opened = try await fetch(candidate.image, 0, withFile: !isQuery, context)
    defer { opened.memory?.leave() }
    var found = CaseSearch.Case(
      candidate: candidate, site: Identity.site(of: opened.record.owner),
      tags: await tagsWithSeriesLabels(opened))
    if isQuery || opened.sealed.withheld { return found }
    found.thumbnail = try await picture(of: opened, candidate.frame, side: CaseSheet.pictureSide)
    return found
  }

  /// A label of any file describes its whole series.
  private func tagsWithSeriesLabels(_ opened: Opened) async -> FileMetadata {
    var tags = opened.record.tags
    guard let id = FileID(opened.sealed.storedID),
      let series = try? await index.snapshot.index.slice(id)?.series
    else { return tags }
    tags.labels += series.labels.filter { tags.labels[$0.key] == nil }
    return tags
  }

  func picture(of opened: Opened, _ frame: UInt32, side: Int) async throws -> ShownImage {
    let job = ReadJob(.listed, frames: [frame], previewSide: side)
    let reading = try await readers.read(opened.file, job, for: nil)
    guard let preview = reading.preview else { throw reading.failure ?? .crashed }
    return preview
  }
}

extension Array where Element: Sendable {
  /// Fetches a few at a time, and keeps the order. Omits those whose error concerns only them.
  func fetchEach<Value: Sendable>(
    _ fetch: @escaping @Sendable (Element) async throws -> Value
  ) async throws -> [Value] {
    try await withThrowingTaskGroup(of: (Int, Value?).self) { group in
      var values = [Value?](repeating: nil, count: count)
      for (index, element) in enumerated() {
        if index >= ImageUserLimits.resultsInWork, let (done, value) = try await group.next() {
          values[done] = value
        }
        group.addTask {
          do { return (index, try await fetch(element)) } catch {
            let answer = RPCError(answering: error)
            if ResultRelay.endsQuery(answer) || answer.code == .resourceExhausted { throw answer }
            return (index, nil)
          }
        }
      }
      for try await (done, value) in group { values[done] = value }
      return values.compactMap { $0 }
    }
  }
}
