import Base
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC

/// Gives stored images the codes and embeddings of the present models (docs/design/models.md).
///
/// The masters know which images are left, so a restarted daemon continues without a state of its
/// own.
extension ImageOwner {
  /// The owner's images whose codes or embeddings are not those of its models.
  struct Backlog: Sendable {
    var imagesToRecode: UInt64 = 0
    var imagesToEmbed: UInt64 = 0

    /// An image that needs both counts twice.
    var images: UInt64 { imagesToRecode + imagesToEmbed }
  }

  private static let recordsInPage: UInt32 = 100
  /// With one more image of 64 pictures, a call stays below the masters' limit.
  private static let batchBytes = 128 << 10

  /// Backs off while only images that fail are left.
  func startRecoding(on workers: Workers) {
    let backoff = Backoff(first: .seconds(2), longest: .seconds(3600))
    var (stalls, leftBefore, lastUpload) = (0, UInt64.max, uploads.lastEnd)
    let worker = Worker(
      "re-code", every: .seconds(10), wakeOn: newImages, backoff: backoff, priority: .utility)
    workers.start(worker) { [self] in
      if lastUpload != uploads.lastEnd { try await yieldToUploads() }
      lastUpload = uploads.lastEnd
      let (done, left): (Int, UInt64)
      do { (done, left) = try await recode() } catch {
        // Without known work, a master that is away is no news from here.
        guard backlog.withLock({ $0.images }) > 0 else { return .idle }
        throw error
      }
      if done > 0 {
        logger.notice(
          "images re-coded or embedded", metadata: ["count": "\(done)", "left": "\(left)"])
      }
      // A series with a file that fails is planned again in each pass, which is no progress.
      let advances = exchange(&leftBefore, with: left) != left && done > 0
      stalls = advances || left == 0 ? 0 : stalls + 1
      if stalls > 0, case let count = backlog.withLock({ $0.imagesToRecode }), count > 0 {
        throw RPCError(.failedPrecondition, "images that cannot be re-coded: \(count); see the log")
      }
      return left == 0 ? .idle : advances ? .busy : .after(backoff.delay(afterFailures: stalls))
    }
  }

  /// Tries each image once that needs it.
  func recode() async throws -> (done: Int, left: UInt64) {
    var done = 0
    for coding in try await countCodes() where needsCodes(coding) || needsEmbeddings(coding) {
      var request = ListRecordsRequest(selection: .coding(coding), limit: Self.recordsInPage)
      while true {
        try await yieldToUploads()
        let page = try await ask(MasterCloudMethods.listRecords, request, .background())
        if needsCodes(coding) {
          done += try await recode(page.records)
        } else if let encoder = models.encoder {
          done += try await EmbeddingPass(owner: self, encoder: encoder).run(page.records)
        }
        try await countCodes()
        guard page.more, let last = page.records.last,
          request.after.lexicographicallyPrecedes(last.fileID)
        else { break }
        request.after = last.fileID
      }
    }
    return (done, backlog.withLock { $0.images })
  }

  private func needsCodes(_ coding: Coding) -> Bool { coding.model != models.model.id }

  private func needsEmbeddings(_ coding: Coding) -> Bool {
    models.encoder.map { $0.id != coding.encoder } ?? false
  }

  func updateBacklog(_ counts: [CodingCount]) {
    var left = Backlog()
    for count in counts {
      guard let coding = count.coding else { continue }
      // The limit keeps a master's numbers from overflowing the sums.
      let images = min(count.images, 1 << 40)
      if needsCodes(coding) { left.imagesToRecode += images }
      if needsEmbeddings(coding) { left.imagesToEmbed += images }
    }
    backlog.withLock { [left] in $0 = left }
  }

  /// Waits for a pause between uploads. A stream without pauses slows the work, but does not end
  /// it.
  func yieldToUploads() async throws {
    try await uploads.waitUntilQuiet(for: .milliseconds(200), atMost: .seconds(5))
    try Task.checkCancellation()
  }

  @discardableResult
  func countCodes() async throws -> [Coding] {
    let counts = try await ask(MasterCloudMethods.countCodes, Empty(), .background()).counts
    updateBacklog(counts)
    return counts.compactMap(\.coding)
  }

  /// Returns how many the masters have taken. An image that fails does not stop the others.
  private func recode(_ records: [ObjectRecord]) async throws -> Int {
    var images: [RecodedObject] = []
    var failure: Logger.Metadata?
    for record in records where !unreadable.withLock({ $0.contains(record.fileID) }) {
      try await yieldToUploads()
      do {
        images.append(try await recoded(record))
      } catch {
        if RPCError(answering: error).reason == .notStored { continue }
        if error is Unreadable { unreadable.withLock { _ = $0.insert(record.fileID) } }
        failure = ["image": "\(record.fileID.hex.prefix(32))", "reason": "\(error)"]
      }
    }
    if let failure { logger.warning("an image cannot be re-coded", metadata: failure) }
    return try await setCodes(images)
  }

  /// Returns how many the masters have taken.
  func setCodes(_ images: [RecodedObject]) async throws -> Int {
    var (batches, bytes): ([SetCodesRequest], Int) = ([], Self.batchBytes)
    for image in images {
      if bytes >= Self.batchBytes { (batches, bytes) = (batches + [SetCodesRequest()], 0) }
      batches[batches.count - 1].images.append(image)
      bytes += image.encoded().count
    }
    var done = 0
    for batch in batches { done += try await send(batch.images) }
    return done
  }

  /// The masters refuse a call for one bad image. Halving finds it, so that it blocks no others.
  private func send(_ images: [RecodedObject]) async throws -> Int {
    do {
      let reply = try await ask(
        MasterCloudMethods.setCodes, SetCodesRequest(images: images), .background())
      return max(0, images.count - Int(reply.skipped))
    } catch let error as RPCError where error.code == .invalidArgument {
      guard images.count > 1 else {
        logger.warning(
          "the masters refuse the new codes of an image",
          metadata: ["image": "\(images[0].fileID.hex.prefix(32))", "reason": "\(error)"])
        return 0
      }
      let half = images.count / 2
      return try await send(Array(images[..<half])) + send(Array(images[half...]))
    }
  }

  private func recoded(_ record: ObjectRecord) async throws -> RecodedObject {
    let recoder = try RecordRecoder(record, model: models.model, keys: keys.ring, entropy: entropy)
    try await Runtime.clock.sleep(for: .seconds(1) / limits.recodePerSecond)
    return try await recoder.recoded(by: readers, from: pictures(of: record))
  }

  /// Fetches one of this owner's images. The files of a pack are fetched when they are read.
  func pictures(of record: ObjectRecord) async throws -> PictureSource {
    guard record.isPack else { return .file(try await file(record.fileID, of: record)) }
    return .pack { [self] number in
      let id = record.files.first { $0.number == number }?.fileID ?? []
      return try await file(id, number: number, of: record)
    }
  }

  private func file(_ id: [UInt8], number: UInt32? = nil, of record: ObjectRecord) async throws
    -> PlainFile
  {
    let context = CallContext.background()
    let (fetched, sealed) = try await context.retrying(attempts: 4) { [master] in
      let call = try await master.open(MasterCloudMethods.fetchFiles, CallOptions(within: context))
      try await call.sendLast(FetchFilesRequest(fileIDs: [id]))
      let fetched = try await call.receiveMessage()?.records.first ?? ObjectRecord()
      guard fetched.sealedBytes <= FetchBatch.imageBytes else { return (fetched, [UInt8]?.none) }
      return (fetched, try await call.receiveBulk(count: fetched.sealedBytes, maximum: .max))
    }
    var whole = record
    whole.sealedRemainder = fetched.sealedRemainder
    if let number {
      guard let file = fetched.packedFile, file.number == number else {
        throw PipelineError.foreignRecord("asked for file \(number) of \(record.fileID.hex)")
      }
      whole = record.record(of: file)
    }
    let opener = ImageOpener(keys: keys.ring)
    return try await opener.file(
      of: opener.open(whole), sealed: sealed,
      from: MasterReads(leader: master).source(of: id) { .background() },
      wholeFileBytes: limits.wholeFileBytes)
  }
}

extension CallContext {
  /// For a step of work that no client waits for.
  static func background() -> CallContext {
    CallContext(
      method: "background", caller: nil,
      deadlineNanoseconds: Runtime.clock.monotonicNanoseconds()
        + Duration.seconds(120).wholeNanoseconds)
  }
}
