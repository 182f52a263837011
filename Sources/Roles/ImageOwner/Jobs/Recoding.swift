import Base
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC

/// Gives stored objects the codes and embeddings of the present models (docs/design/models.md).
///
/// The masters know which objects are left, so a restarted daemon continues without a state of its
/// own. ``FurtherSlices`` and ``EncoderSurvey`` find what the masters cannot know.
extension ImageOwner {
  /// The site's files whose codes or embeddings are not those of its models.
  struct Backlog: Sendable {
    var filesToRecode: UInt64 = 0
    var filesToEmbed: UInt64 = 0

    /// The sum of both counts. A file that needs codes and embeddings counts twice.
    var files: UInt64 { filesToRecode + filesToEmbed }
  }

  private static let recordsInPage: UInt32 = 100
  /// The most re-codings of one object by this process. Without a limit, two owners with different
  /// models would replace each other's work for ever.
  private static let maximumRecodings: UInt8 = 4
  /// The size of the objects in one `SetCodes` call, which is below the masters' limit.
  private static let batchBytes = 192 << 10

  /// Starts the worker that re-codes and embeds. It backs off while only objects that fail are
  /// left.
  func startRecoding(on workers: Workers, if runsJobs: @escaping @Sendable () -> Bool) {
    let backoff = Backoff(first: .seconds(2), longest: .seconds(3600))
    var stalls = 0
    var leftBefore = UInt64.max
    var lastUpload = uploads.lastEnd
    let worker = Worker(
      "re-code", every: .seconds(10), wakeOn: newObjects, backoff: backoff, priority: .utility)
    models.encoders.watch(on: workers, recovered: newObjects)
    workers.start(worker) { [self] in
      if lastUpload != uploads.lastEnd { try await yieldToUploads() }
      lastUpload = uploads.lastEnd
      guard runsJobs() else {
        encoderSurvey.pause()
        // No other owner knows the further slices of this one's uploads.
        try await furtherSlices.describe(at: self)
        return .idle
      }
      let (done, left): (Int, UInt64)
      do { (done, left) = try await recode() } catch {
        // If no work is known, this worker need not report that the masters are unreachable.
        guard backlog.withLock({ $0.files }) > 0 else { return .idle }
        throw error
      }
      if done > 0 {
        logger.notice(
          "objects re-coded or embedded", metadata: ["count": "\(done)", "left": "\(left)"])
      }
      if encoderSurvey.goesOn { return .busy }
      // A series with a file that fails is planned again in each pass, which is no progress.
      let advances = exchange(&leftBefore, with: left) != left && done > 0
      stalls = advances || left == 0 ? 0 : stalls + 1
      if stalls > 0, case let count = backlog.withLock({ $0.filesToRecode }), count > 0 {
        throw RPCError(.failedPrecondition, "files that cannot be re-coded: \(count); see the log")
      }
      return left == 0 ? .idle : advances ? .busy : .after(backoff.delay(afterFailures: stalls))
    }
  }

  /// Tries once to re-code or embed each object that needs it. Returns the number of objects that
  /// are done, and of files that are left.
  func recode() async throws -> (done: Int, left: UInt64) {
    var done = 0
    try await furtherSlices.describe(at: self)
    for coding in try await countCodes() where needsCodes(coding) || needsEmbeddings(coding) {
      let canEmbed = models.encoders.all.contains {
        $0.problem == nil && models.encoders.embeds(by: $0.id)
      }
      guard needsCodes(coding) || canEmbed else { continue }
      let request = ListRecordsRequest(selection: .coding(coding), limit: Self.recordsInPage)
      try await yieldToUploads()
      try await forEachPage(request) { page in
        try await furtherSlices.describe(at: self)
        let records = stillRecodable(page)
        if needsCodes(coding) {
          done += try await recode(records)
        } else {
          done += try await EmbeddingPass(owner: self).run(records)
        }
        try await countCodes()
        return true
      }
    }
    if models.encoders.dependsOnModality {
      done += try await encoderSurvey.step(at: self)
      try await countCodes()
    }
    return (done, backlog.withLock { $0.files })
  }

  /// Returns the records that this process has not re-coded too often.
  func stillRecodable(_ all: [ObjectRecord]) -> [ObjectRecord] {
    let records = recodings.withLock { counts in
      all.filter { counts[ObjectID($0.objectID)] != Self.maximumRecodings }
    }
    if records.count < all.count {
      logger.warning("codes keep changing back; give all owners of the site the same models")
    }
    return records
  }

  private func needsCodes(_ coding: Coding) -> Bool { coding.model != models.model.id }

  private func needsEmbeddings(_ coding: Coding) -> Bool {
    models.encoder != nil && !models.encoders.embeds(by: coding.encoder)
  }

  func updateBacklog(_ counts: [CodingCount]) {
    var left = Backlog(filesToEmbed: encoderSurvey.backlog(in: counts, of: models.encoders))
    for count in counts {
      guard let coding = count.coding else { continue }
      // The limit keeps a master's numbers from overflowing the sums.
      let files = min(count.files, 1 << 40)
      if needsCodes(coding) { left.filesToRecode += files }
      if needsEmbeddings(coding) { left.filesToEmbed += files }
    }
    backlog.withLock { [left] in $0 = left }
  }

  /// Waits up to 5 s for a pause between uploads. So uploads without pauses slow the background
  /// work, but do not stop it.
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

  /// Re-codes the objects, and returns how many the masters have accepted. An object that fails
  /// does not stop the others.
  private func recode(_ records: [ObjectRecord]) async throws -> Int {
    var objects: [RecodedObject] = []
    var failure: Logger.Metadata?
    for record in records {
      let id = ObjectID(record.objectID)
      if let id, unreadable.withLock({ $0.contains(id) }) { continue }
      try await yieldToUploads()
      do {
        objects.append(try await recoded(record))
      } catch {
        if RPCError(answering: error).reason == .notStored { continue }
        damage.note(error, of: "object \(record.objectID.hex.prefix(32))")
        if error is Unreadable, let id { unreadable.withLock { _ = $0.insert(id) } }
        failure = ["object": "\(record.objectID.hex.prefix(32))", "reason": "\(error)"]
      }
    }
    if let failure { logger.warning("an object cannot be re-coded", metadata: failure) }
    return try await setNewCodes(objects)
  }

  /// Sends newly computed codes or embeddings with ``setCodes(_:)``, and counts them in
  /// `recodings`.
  func setNewCodes(_ objects: [RecodedObject]) async throws -> Int {
    let done = try await setCodes(objects)
    recodings.withLock { counts in
      for id in objects.map({ ObjectID($0.objectID) }) where done > 0 {
        counts[id] = min(Self.maximumRecodings, counts[id, default: 0] + 1)
      }
    }
    return done
  }

  /// Sends the objects' new codes in batches, and returns how many objects the masters have
  /// accepted.
  func setCodes(_ objects: [RecodedObject]) async throws -> Int {
    var done = 0
    for batch in objects.parts(
      ofBytes: Self.batchBytes, sizeBytes: { max(200, $0.encodedByteCount) })
    {
      done += try await send(batch)
    }
    return done
  }

  /// Sends one batch, and returns how many objects the masters have accepted. They refuse a whole
  /// call for one bad object, so a refused batch is halved until that object is alone.
  private func send(_ objects: [RecodedObject]) async throws -> Int {
    do {
      let reply = try await ask(
        MasterCloudMethods.setCodes, SetCodesRequest(objects: objects), .background())
      return max(0, objects.count - Int(reply.skipped))
    } catch let error as RPCError where error.code == .invalidArgument {
      guard objects.count > 1 else {
        logger.warning(
          "the masters refuse the new codes of an object",
          metadata: ["object": "\(objects[0].objectID.hex.prefix(32))", "reason": "\(error)"])
        return 0
      }
      let half = objects.count / 2
      return try await send(Array(objects[..<half])) + send(Array(objects[half...]))
    }
  }

  private func recoded(_ record: ObjectRecord) async throws -> RecodedObject {
    let view = try await CaseView(record, keys: keys)
    let cipher = view.pictureCipher()
    // Report a broken picture here: new codes would remove the evidence before the user's daemon
    // sees it.
    if view.visiblePictures.contains(where: { cipher.descriptor(of: $0) == nil }) {
      damage.note(
        PipelineError.sealBroken("a picture"), of: "object \(view.id)", files: [view.id.bytes])
    }
    let coder = coder(of: view)
    try await Runtime.clock.sleep(for: .seconds(1) / limits.recodePerSecond)
    return try await coder.recoded(by: models.model, keys: keys.ring)
  }

  /// Returns the objects of a series that open, and that have pictures and visible files.
  func searchableObjects(of series: SeriesID, withAllFiles: Bool = false) async throws -> [CaseView]
  {
    let request = LookupRequest(
      names: [series.bytes], withAllFiles: withAllFiles, withPictures: true)
    let replies = try await rows.collect(MasterCloudMethods.lookup, request, .background())
    var views: [CaseView] = []
    for record in replies.flatMap(\.records) where !record.pictures.isEmpty {
      do {
        let view = try await CaseView(record, keys: keys)
        if view.visibleFiles > 0 { views.append(view) }
      } catch {
        logger.warning(
          "an object cannot be opened to choose key slices",
          metadata: ["object": "\(record.objectID.hex.prefix(32))", "reason": "\(error)"])
      }
    }
    return views
  }

  /// Keeps the files of a new object in memory for the jobs that will read them.
  func keepForJobs(_ files: [PreparedFile], of record: ObjectRecord) {
    var uses: Set<RecentFiles.Use> = takesSynthetic ? [] : [.pixelCheck]
    if models.encoder != nil { uses.insert(.embedding) }
    recentFiles.keep(files, of: record, for: uses)
  }

  /// Returns a coder for the object, which takes each file from ``recentFiles``, or else fetches it
  /// from the masters.
  ///
  /// - Parameter use: the job that is done with a recent file afterwards.
  func coder(of view: CaseView, for use: RecentFiles.Use? = nil) -> ObjectCoder {
    ObjectCoder(view, by: readers) { [self] in try await file($0, of: view, for: use) }
  }

  private func file(_ number: UInt32, of view: CaseView, for use: RecentFiles.Use?) async throws
    -> PlainFile
  {
    let id = view.record.files.first { $0.number == number }?.fileID ?? []
    if let recent = FileID(id).flatMap({ recentFiles.file($0, for: use) }),
      let original = try await compute({ recent.original })
    {
      return .whole(original)
    }
    let context = CallContext.background()
    let (file, sealed) = try await context.retrying(attempts: 4) { [master] in
      let call = try await master.open(MasterCloudMethods.fetchFiles, CallOptions(within: context))
      try await call.sendLast(FetchFilesRequest(fileIDs: [id], objectID: view.id.bytes))
      guard let file = try await call.receiveMessage()?.records.first?.files.first,
        file.number == number
      else { throw PipelineError.foreignRecord("asked for file \(number) of \(view.id)") }
      guard file.sealedBytes <= FetchBatch.contentBytes else { return (file, [UInt8]?.none) }
      return (file, try await call.receiveBulk(count: file.sealedBytes, maximum: .max))
    }
    let opened = try view.open(file)
    return try await opened.content(
      permit: opened.custodyPermit, sealed: sealed,
      from: MasterReads(leader: master).source(of: opened.id, in: view.id) { .background() },
      wholeFileBytes: limits.wholeFileBytes)
  }
}
