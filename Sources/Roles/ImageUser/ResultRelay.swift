import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity

/// Makes the results of a query take memory in order. Otherwise a later result could hold memory
/// that the first one needs, and several such queries would wait for each other forever.
struct Turn: Sendable {
  private let before: AsyncStream<Void>?
  private let after: AsyncStream<Void>
  private let continuation: AsyncStream<Void>.Continuation

  init(after previous: Turn?) {
    before = previous?.after
    (after, continuation) = AsyncStream.makeStream()
  }

  /// Waits until the previous turn has ended.
  func wait() async {
    if let before { for await _ in before {} }
  }

  func end() { continuation.finish() }
}

/// Sends the ranked images in order. While one is decrypted and sent, a limited number of the next
/// ones is fetched.
struct ResultRelay: Sendable {
  let user: ImageUser
  let ranking: Ranking
  let header: QueryImagesHeader
  let context: CallContext

  /// A result with its original, and the pass for its memory.
  private struct Fetched: Sendable {
    var result: QueryResult
    var opened: ImageUser.Opened?

    mutating func fail(_ error: RPCError) {
      opened?.file = []
      result.preview = nil
      (result.fileBytes, result.imageStatus) = (0, error.code.rawValue)
      result.problem = error.reason.map { "\(error.message) (\($0))" } ?? error.message
    }
  }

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
        MasterCloudMethods.reportResults, ReportResultsRequest(imageIDs: ids),
        CallOptions(within: context))
    }
  }

  func run(to call: ImageUser.QueryCall) async throws {
    try await reportOtherSites()
    try await withThrowingTaskGroup(of: (Int, Fetched?).self) { group in
      var (next, sent, gone) = (0, 0, 0)
      var ready: [Int: Fetched?] = [:]
      var turn: Turn?
      func startNext() {
        guard next < ranking.candidates.count, next - gone < Int(header.count) else { return }
        let (number, own) = (next, Turn(after: turn))
        (next, turn) = (next + 1, own)
        group.addTask {
          let result = try await fetch(number, own)
          // Keep the order, even if this result failed early.
          await own.wait()
          own.end()
          return (number, result)
        }
      }
      for _ in 0..<min(ImageUserLimits.resultsInWork, Int(header.count)) { startNext() }
      for number in ranking.candidates.indices where sent < Int(header.count) {
        while ready[number] == nil, let (fetched, result) = try await group.next() {
          ready[fetched] = .some(result)
        }
        let fetched = ready.removeValue(forKey: number) ?? nil
        // The image was deleted after the ranking. The next candidate replaces it.
        if fetched == nil { gone += 1 }
        startNext()
        guard var fetched else { continue }
        sent += 1
        fetched.result.rank = UInt32(sent)
        // The entry of the search names the first candidates already.
        if number >= Int(header.count) { context.audit(images: [fetched.result.imageID]) }
        try await call.send(QueryReply(content: .result(fetched.result)))
        if header.withImages { try await call.send(bulk: fetched.opened?.file ?? []) }
        fetched.opened?.memory?.leave()
      }
      group.cancelAll()
    }
  }

  /// Nil if the image was removed, or ranked by a false or unconfirmed record. If it cannot be
  /// fetched or decrypted, the result contains the problem.
  private func fetch(_ number: Int, _ turn: Turn) async throws -> Fetched? {
    let candidate = ranking.candidates[number]
    var fetched = Fetched(
      result: QueryResult(imageID: candidate.image.bytes, frame: candidate.frame))
    (fetched.result.distance, fetched.result.similarity) = (
      UInt32(candidate.distance), UInt32(candidate.percent)
    )
    fetched.result.likeness = candidate.likeness
    if let index = ranking.index {
      guard let known = try await index.slice(candidate.image) else { return nil }
      (fetched.result.series, fetched.result.slice) = (
        known.series, known.slicesBefore + UInt64(candidate.frame) + 1
      )
      if number < described.count, known.file.problem.isEmpty,
        !user.checks.isSuspect(owner: known.file.owner)
      {
        (fetched.result.owner, fetched.result.tags) = (known.file.owner, known.file.tags)
        return fetched
      }
    }
    return try await fetch(candidate, into: fetched, turn)
  }

  private func fetch(_ candidate: Ranking.Candidate, into result: Fetched, _ turn: Turn)
    async throws -> Fetched?
  {
    var fetched = result
    do {
      let opened = try await user.fetch(
        candidate.image, header.maximumAgeMilliseconds, withFile: needsFiles, context,
        turn: turn
      ) { record in
        (fetched.result.owner, fetched.result.tags) = (record.owner, record.tags)
      }
      var match = opened.match
      if match == nil, user.checks.isSuspect(opened.sealed, byCode: header.byCode) {
        let whole = try await user.fetch(
          candidate.image, header.maximumAgeMilliseconds, withFile: true, context)
        whole.memory?.leave()
        match = whole.match
      }
      let isUnproven = match == .unreadable && user.checks.isSuspect(owner: opened.sealed.owner)
      if let match, match == .otherPicture || isUnproven || (match != .matches && header.byCode) {
        opened.memory?.leave()
        return nil
      }
      fetched.opened = opened
      if header.withImages { fetched.result.fileBytes = UInt64(opened.file.count) }
      if header.withPreviews {
        fetched.result.preview = Preview(
          try await user.picture(of: opened, candidate.frame, side: Preview.side))
      }
    } catch {
      let answer = RPCError(answering: error)
      if answer.code == .notFound { return nil }
      if Task.isCancelled || Self.endsQuery(answer) { throw answer }
      fetched.fail(answer)
      // If the masters cannot reconstruct the original, they do not send the record either. Fetch
      // it separately.
      if needsFiles, fetched.result.tags == nil,
        let record = try? await user.fetch(
          candidate.image, header.maximumAgeMilliseconds, withFile: false, context
        ).record
      {
        (fetched.result.owner, fetched.result.tags) = (record.owner, record.tags)
      }
    }
    return fetched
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
