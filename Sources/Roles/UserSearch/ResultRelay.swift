import Base
import Catalogue
import ImagePipeline
import Imaging
import Messages
import PictureReading
import RPC
import Similarity
import SiteMessages
import UserCore

/// Sends the ranked files in order. While one batch is decrypted and sent, the next is fetched.
struct ResultRelay: Sendable {
  let ranking: Ranking
  let header: QueryImagesHeader
  let access: CaseAccess
  /// Whether the previews are for a summary picture, so that the gate decides about each.
  var isForSummary = false
  /// The catalogue that describes failed results of a search by codes. Only the first of them wait
  /// until it is current.
  private let catalogue = Locked<VisibleSnapshot?>(nil)

  /// A candidate, and what is known about it so far.
  private struct Item: Sendable {
    enum Source {
      /// The file was deleted after the ranking.
      case gone
      case catalogue
      case masters
      case sealed(FetchedFile)
      case failed(RPCError)
    }

    let number: Int
    var result: QueryResult
    var source = Source.masters

    var needsMasters: Bool { if case .masters = source { true } else { false } }
  }

  /// Consecutive items that need no further call, and the pass for their memory.
  private typealias Batch = (items: [Item], memory: AdmissionPass?)
  /// Takes a case, and returns whether it counts as a result.
  typealias Receiver = (FoundCase) async throws -> Bool

  /// The candidates that the catalogue alone describes. There are none if it is outdated, because
  /// it may have files that this site may no longer open.
  private var described: ArraySlice<Ranking.Candidate> {
    ranking.candidates.prefix(header.needsFiles || !ranking.isCurrent ? 0 : Int(header.count))
  }

  /// Reports to the masters' audit, in one call, which files of other sites the reader sees.
  private func reportOtherSites() async throws {
    let ids = described.map(\.file.entry).filter { $0.site != access.site }.map(\.fileID)
    if ids.isEmpty || header.byCode { return }
    try await access.reportSeen(ids)
  }

  func run(_ receive: Receiver) async throws {
    try await reportOtherSites()
    var numbers = ranking.candidates.indices
    var sent = 0
    // The next candidates replace those that were left out.
    while case let wanted = numbers.prefix(Int(header.count) - sent), !wanted.isEmpty {
      numbers = numbers.dropFirst(wanted.count)
      var rest = try await items(wanted)[...]
      var next = try await batch(from: rest)
      while let current = next {
        rest = rest.dropFirst(current.items.count)
        // Batches take memory in order, so no query holds memory that its earlier result needs.
        let later = rest
        async let following = batch(from: later)
        sent = try await send(current.items, after: sent, to: receive)
        current.memory?.leave()
        next = try await following
      }
    }
  }

  private func items(_ numbers: Range<Int>) async throws -> [Item] {
    let candidates = ranking.candidates[numbers]
    let slices = try await ranking.index?.slices(
      of: candidates.map(\.file), quoting: header.filter?.text ?? "")
    return zip(numbers, candidates).map { number, candidate in
      let entry = candidate.file.entry
      // These metadata stay if the shadows cannot be read.
      let result = QueryResult(
        distance: UInt32(candidate.distance), fileID: entry.fileID, site: entry.site,
        metadata: entry.metadata, likeness: candidate.likeness,
        similarity: UInt32(candidate.percent), frameNumber: candidate.frame &+ 1,
        seriesID: entry.seriesID, studyID: entry.studyID, patientID: entry.patientID,
        group: candidate.group, part: candidate.part, clause: candidate.clause)
      var item = Item(number: number, result: result)
      if number < described.count, !candidate.file.isPartial, entry.problem.isEmpty {
        item.source = .catalogue
      }
      guard let slices else { return item }
      guard let slice = slices[number - numbers.lowerBound] else {
        item.source = .gone
        return item
      }
      let frame = Int(candidate.frame)
      let placeInFile = entry.metadata?.frameGeometry?.order.firstIndex(of: frame) ?? frame
      item.result.series = slice.series
      if !entry.attributes.isEmpty || entry.patient != nil {
        item.result.series?.central = FileEntry(
          patient: entry.patient, attributes: entry.attributes)
      }
      item.result.slice = slice.slicesBefore + UInt64(placeInFile) + 1
      return item
    }
  }

  /// Returns a batch of the first items, with at most one call to the masters, or nil if there are
  /// no items.
  private func batch(from items: ArraySlice<Item>) async throws -> Batch? {
    guard var first = items.first else { return nil }
    guard first.needsMasters else { return (items.prefix { !$0.needsMasters }.map { $0 }, nil) }
    do {
      let ids = items.prefix(while: \.needsMasters).compactMap { FileID($0.result.fileID) }
      let fetched = try await access.batch(ids, withContents: header.needsFiles)
      var taken = Array(items.prefix(fetched.files.count))
      for at in taken.indices { taken[at].source = .sealed(fetched.files[at]) }
      return (taken, fetched.memory)
    } catch {
      let failure = RPCError(answering: error)
      if isMissingInCache(failure) {
        first.source = header.needsFiles ? .failed(failure) : .catalogue
        return ([first], nil)
      }
      if Task.isCancelled || failure.concernsAllFiles { throw failure }
      first.source = failure.code == .notFound ? .gone : .failed(failure)
      return ([first], nil)
    }
  }

  /// Opens a few items at a time, and sends them in order. Returns the last rank.
  private func send(_ items: [Item], after lastRank: Int, to receive: Receiver) async throws
    -> Int
  {
    try await withThrowingTaskGroup(of: (Int, FoundCase?).self) { group in
      var rank = lastRank
      var unopened = items[...]
      var ready = [Int: FoundCase?]()
      for item in items {
        while let next = unopened.first, next.number < item.number + ImageUserLimits.resultsInWork {
          unopened.removeFirst()
          group.addTask { (next.number, try await answer(for: next)) }
        }
        while ready[item.number] == nil, let (number, answer) = try await group.next() {
          ready[number] = .some(answer)
        }
        guard var answer = ready.removeValue(forKey: item.number) ?? nil else { continue }
        answer.result.rank = UInt32(rank + 1)
        if try await receive(answer) { rank += 1 }
      }
      return rank
    }
  }

  /// Opens the case of an item. Returns nil if the file was removed or withheld. If it cannot be
  /// fetched or decrypted, the result contains the problem.
  private func answer(for item: Item) async throws -> FoundCase? {
    var found = FoundCase(result: item.result)
    do {
      switch item.source {
      case .gone, .masters: return nil
      case .catalogue: break
      case .failed(let failure): throw failure
      case .sealed(let fetched):
        try await complete(&found, ranking.candidates[item.number], with: fetched)
      }
    } catch {
      let failure = RPCError(answering: error)
      if failure.code == .notFound { return nil }
      if Task.isCancelled || failure.concernsAllFiles && !isMissingInCache(failure) {
        throw failure
      }
      if header.byCode, found.result.metadata == nil {
        await describe(&found.result, in: ranking.candidates[item.number].file.object)
      }
      found.failure = failure
      found.result.fileStatus = failure.code.rawValue
      found.result.problem = failure.reason.map { "\(failure.message) (\($0))" } ?? failure.message
    }
    return found
  }

  /// Takes from the catalogue what the masters could not deliver with the file.
  private func describe(_ result: inout QueryResult, in object: ObjectID) async {
    var snapshot = catalogue.withLock { $0 }
    if snapshot == nil { snapshot = await access.currentIndex() }
    catalogue.withLock { [snapshot] in $0 = snapshot }
    guard let snapshot, snapshot.problem.isEmpty, let id = FileID(result.fileID),
      let file = try? await CatalogueView(index: snapshot.index, access: access).knownFile(id),
      file.object == object
    else { return }
    let entry = file.entry
    result.site = entry.site
    result.metadata = entry.metadata
    result.seriesID = entry.seriesID
    result.studyID = entry.studyID
    result.patientID = entry.patientID
  }

  private func complete(
    _ found: inout FoundCase, _ candidate: Ranking.Candidate, with fetched: FetchedFile
  ) async throws {
    guard try fetched.isCopy(of: candidate.file) else { throw CaseAccess.unavailable }
    let opened = try await access.open(fetched)
    found.result.metadata = opened.metadata
    if header.byCode {
      found.result.site = opened.site
      found.result.seriesID = opened.lineage.series.bytes
      found.result.studyID = opened.lineage.study.bytes
      found.result.patientID = opened.lineage.patient.bytes
    }
    if header.withPreviews {
      let job = ReadJob(.listed, frames: [candidate.frame], previewSide: Preview.side)
      var content = opened.content
      if isForSummary {
        let shown = await access.contentForOtherPatients(of: opened)
        found.hidesPicture = shown == nil
        content = shown ?? content
      }
      let reading = try await access.resources.readers.read(content, job, for: nil)
      guard let preview = reading.preview else { throw reading.failure ?? .crashed }
      found.picture = preview
    }
    guard header.withFiles else { return }
    found.file = opened.content
    found.result.fileBytes = UInt64(opened.content.byteCount)
  }

  /// Returns whether the error only means that the cache lacks a file during an outage. The search
  /// still lists such a case.
  private func isMissingInCache(_ error: RPCError) -> Bool {
    ranking.summary.asOfMilliseconds > 0 && error.reason == .mastersUnreachable
  }

}

/// A result, with its picture and its file if the search asks for them.
struct FoundCase: Sendable {
  var result: QueryResult
  var picture: ShownImage?
  /// Whether the gate keeps the picture out of a summary picture.
  var hidesPicture = false
  var file: PlainFile?
  /// The reason why the picture or the file is missing.
  var failure: RPCError?
}

extension QueryImagesHeader {
  var needsFiles: Bool { withFiles || withPreviews }
}
