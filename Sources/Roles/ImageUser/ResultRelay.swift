import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity

/// Sends the ranked images in order. While one batch is decrypted and sent, the next is fetched.
struct ResultRelay: Sendable {
  let user: ImageUser
  let ranking: Ranking
  let header: QueryImagesHeader
  let context: CallContext

  /// A candidate, and what is known about it so far.
  private struct Item: Sendable {
    enum Source {
      /// It was deleted after the ranking.
      case gone
      case catalogue
      case masters
      case sealed(ObjectRecord, image: SealedBatch.Image?)
      case failed(RPCError)
    }

    let number: Int
    var result: QueryResult
    var source = Source.masters

    var needsMasters: Bool { if case .masters = source { true } else { false } }
  }

  /// Consecutive items that need no further call, and the pass for their memory.
  private typealias Batch = (items: [Item], memory: AdmissionPass?)
  private typealias Answer = (result: QueryResult, file: PlainFile?)

  private var needsFiles: Bool { header.withImages || header.withPreviews }

  /// The candidates that the catalogue alone describes. An outdated one may have images that this
  /// site may no longer open.
  private var described: ArraySlice<Ranking.Candidate> {
    ranking.candidates.prefix(needsFiles || !ranking.isCurrent ? 0 : Int(header.count))
  }

  /// One call tells the masters' audit which images of other sites the reader sees.
  private func reportOtherSites() async throws {
    guard let index = ranking.index, !described.isEmpty else { return }
    let ids = try await index.images(described.map(\.image), outside: user.site).map(\.bytes)
    if ids.isEmpty { return }
    _ = try await user.reads.ask(
      maximumAgeMilliseconds: header.maximumAgeMilliseconds, within: context
    ) {
      try await $0.unary(
        MasterCloudMethods.reportResults, ReportResultsRequest(fileIDs: ids),
        CallOptions(within: context))
    }
  }

  func run(to call: ImageUser.QueryCall) async throws {
    try await reportOtherSites()
    var (numbers, sent) = (ranking.candidates.indices, 0)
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
        sent = try await send(current.items, after: sent, to: call)
        current.memory?.leave()
        next = try await following
      }
    }
  }

  private func items(_ numbers: Range<Int>) async throws -> [Item] {
    let candidates = ranking.candidates[numbers]
    let slices = try await ranking.index?.slices(candidates.map(\.image))
    return zip(numbers, candidates).map { number, candidate in
      var item = Item(
        number: number, result: QueryResult(fileID: candidate.image.bytes, frame: candidate.frame))
      (item.result.distance, item.result.similarity, item.result.likeness) = (
        UInt32(candidate.distance), UInt32(candidate.percent), candidate.likeness
      )
      if let record = candidate.record, !needsFiles { item.source = .sealed(record, image: nil) }
      guard let slices else { return item }
      guard let known = candidate.slice ?? slices[number - numbers.lowerBound] else {
        item.source = .gone
        return item
      }
      let frame = Int(candidate.frame)
      let placeInFile = known.file.tags?.frameGeometry?.order.firstIndex(of: frame) ?? frame
      item.result.series = known.series
      item.result.slice = known.slicesBefore + UInt64(placeInFile) + 1
      if known.isPartial {
        // It stays if the shadows cannot be read.
        (item.result.owner, item.result.tags) = (known.file.owner, known.file.tags)
      } else if number < described.count, known.file.problem.isEmpty {
        (item.result.owner, item.result.tags) = (known.file.owner, known.file.tags)
        item.source = .catalogue
      }
      return item
    }
  }

  /// Takes the first items, with at most one call to the masters. Nil if there are none.
  private func batch(from items: ArraySlice<Item>) async throws -> Batch? {
    guard var first = items.first else { return nil }
    guard first.needsMasters else { return (items.prefix { !$0.needsMasters }.map { $0 }, nil) }
    do {
      let ids = items.prefix(while: \.needsMasters).map { ranking.candidates[$0.number].image }
      let fetched = try await SealedBatch(
        ids, header.maximumAgeMilliseconds, withFiles: needsFiles, for: user, context)
      var taken = Array(items.prefix(fetched.records.count))
      for at in taken.indices {
        taken[at].source = .sealed(
          fetched.records[at], image: needsFiles ? fetched.images[at] : nil)
      }
      return (taken, fetched.memory)
    } catch {
      let failure = RPCError(answering: error)
      if Task.isCancelled || Self.endsQuery(failure) { throw failure }
      first.source = failure.code == .notFound ? .gone : .failed(failure)
      return ([first], nil)
    }
  }

  /// Opens a few items at a time, and sends them in order. Returns the last rank.
  private func send(_ items: [Item], after lastRank: Int, to call: ImageUser.QueryCall) async throws
    -> Int
  {
    try await withThrowingTaskGroup(of: (Int, Answer?).self) { group in
      var (rank, unopened, ready) = (lastRank, items[...], [Int: Answer?]())
      for item in items {
        while let next = unopened.first, next.number < item.number + ImageUserLimits.resultsInWork {
          unopened.removeFirst()
          group.addTask { (next.number, try await answer(for: next)) }
        }
        while ready[item.number] == nil, let (number, answer) = try await group.next() {
          ready[number] = .some(answer)
        }
        guard var answer = ready.removeValue(forKey: item.number) ?? nil else { continue }
        rank += 1
        answer.result.rank = UInt32(rank)
        // The entry of the search names the first candidates already.
        if item.number >= Int(header.count) { context.audit(images: [answer.result.fileID]) }
        try await call.send(QueryReply(content: .result(answer.result)))
        try await answer.file?.forEachPiece { try await call.send(bulk: $0) }
      }
      return rank
    }
  }

  /// Nil if the image was removed. If it cannot be fetched or decrypted, the result contains the
  /// problem.
  private func answer(for item: Item) async throws -> Answer? {
    var result = item.result
    let candidate = ranking.candidates[item.number]
    do {
      switch item.source {
      case .gone, .masters: return nil
      case .catalogue: return (result, nil)
      case .failed(let failure): throw failure
      case .sealed(let record, let image):
        if let (pack, number) = candidate.place,
          record.packID != pack.bytes || record.packedFile?.number != number
        {
          return nil
        }
        let opened = try await user.open(record, image)
        (result.owner, result.tags) = (opened.record.owner, opened.record.tags)
        if header.withPreviews {
          result.preview = Preview(
            try await user.picture(of: opened, candidate.frame, side: Preview.side))
        }
        let file = header.withImages ? opened.file : nil
        result.fileBytes = UInt64(file?.byteCount ?? 0)
        return (result, file)
      }
    } catch {
      let failure = RPCError(answering: error)
      if failure.code == .notFound { return nil }
      if Task.isCancelled || Self.endsQuery(failure) { throw failure }
      result.imageStatus = failure.code.rawValue
      result.problem = failure.reason.map { "\(failure.message) (\($0))" } ?? failure.message
      if needsFiles, result.tags == nil, let record = try? await record(of: item) {
        (result.owner, result.tags) = (record.owner, record.tags)
      }
      return (result, nil)
    }
  }

  /// If the masters cannot rebuild an image, they do not send its record either.
  private func record(of item: Item) async throws -> OpenedRecord {
    if case .sealed(let record, _) = item.source { return try await user.open(record, nil).record }
    let id = ranking.candidates[item.number].image
    return try await user.fetch(id, header.maximumAgeMilliseconds, withFile: false, context).record
  }

  /// Reasons of UNAVAILABLE errors that concern one image, not the masters as a whole.
  private static let imageReasons: Set<Reason?> = [
    .notEnoughShadows, .keyControlUnreachable, .keysNotFresh,
  ]

  static func endsQuery(_ error: RPCError) -> Bool {
    switch error.code {
    case .cancelled, .deadlineExceeded: true
    case .unavailable: !imageReasons.contains(error.reason)
    default: false
    }
  }
}

extension Messages.Likeness {
  init(_ likeness: Similarity.Likeness) {
    self =
      switch likeness {
      case .samePicture: .samePicture
      case .veryAlike: .veryAlike
      case .alike: .alike
      case .hardlyAlike: .hardlyAlike
      }
  }
}
