import Base
import Cases
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC
import Similarity
import SiteMessages

/// The image owner (MO, medical image owner): the role that receives files from its hospital,
/// encrypts them, and sends them to the masters. It also labels, shares and removes stored files.
public final class ImageOwner: Sendable {
  let identity: Identity
  let models: ModelSet
  let keys: KeySource
  let master: ServiceClient
  let limits: ImageOwnerLimits
  let rules: [CollectionRule]
  let pseudonymises: Bool
  /// Whether new files are marked as synthetic, so that their pixels are not checked.
  let takesSynthetic: Bool
  let headApproval: HeadApproval?
  let entropy: any Entropy
  let logger: Logger
  let uploads = UploadActivity()
  let uploadStarts = UploadStarts()
  let rows: SiteRows
  let alarms: ChangeAlarms
  let audit: (any AuditTrail)?
  let damage: DamageAlarm
  private let link = MasterLink()
  /// Limits the files that arrive or are prepared.
  let filesInWork: AdmissionGate
  /// Limits the deflated files that are sealed at the same time.
  let inflating: AdmissionGate
  /// Limits the prepared files until the masters have them.
  let waitingFiles: AdmissionGate
  /// Limits the small objects of all streams, so that the connection to the leader keeps room for
  /// other calls. `waitingFiles` bounds the queue.
  let smallObjects = AdmissionGate(name: "small objects", places: 128, bytes: 1, queueLimit: .max)
  let unpacker: Unpacker
  /// Limits the calls that hold many rows in memory.
  private let changes = AdmissionGate(name: "changes", places: 8, bytes: 1, queueLimit: 256)
  /// Lets one question about a pooled head run at a time, because each holds thousands of
  /// embeddings.
  let headQuestions = AdmissionGate(name: "sums for heads", places: 1, bytes: 1, queueLimit: 4)
  let readers: ReaderPool
  /// Wakes the re-coding worker when there may be objects to embed or slices to describe.
  let newObjects = Wakeup()
  /// Wakes the rewriting worker when officers may have erased files.
  let erasures = Wakeup()
  let recentFiles: RecentFiles
  let furtherSlices: FurtherSlices
  let encoderSurvey = EncoderSurvey()
  let outdatedSeries = OutdatedSeries()
  let waitingReports = WaitingReports()
  let pixels = PixelQueue()
  let findings: FindingsSource
  /// What looks at pixels. Tests without weights replace it.
  let pixelEye: Locked<PixelEye>
  var eye: PixelEye { pixelEye.withLock { $0 } }
  /// The files that wait for codes or embeddings, according to the masters' last count.
  let backlog = Locked(Backlog())
  /// The number of times that this process has sent new codes or embeddings for each object.
  let recodings = Locked<[ObjectID?: UInt8]>([:])
  /// The ids of objects that cannot be decoded. Re-coding does not try them again.
  let unreadable = Locked<Set<ObjectID>>([])
  /// Whether the last lookup has shown imported erasures. An upload without a lookup needs that.
  let hasImports = Locked(false)
  let diagnosisVerdicts = Locked<DiagnosisVerdicts?>(nil)
  private let knownNaming = Locked<SiteNaming?>(nil)
  private let status: NodeStatus
  private let listing: FileListing

  public init(
    identity: Identity, certificateExpiresAt: @escaping @Sendable () -> Timestamp,
    models: ModelSet, readers: ReaderPool, keys: KeySource, master: ServiceClient,
    anyMaster: ServiceClient? = nil, textDetector: TextDetector? = nil,
    limits: ImageOwnerLimits = ImageOwnerLimits(), rules: [CollectionRule] = [],
    pseudonymises: Bool = true, takesSynthetic: Bool = false, headApproval: HeadApproval? = nil,
    audit: (any AuditTrail)? = nil,
    entropy: any Entropy = Runtime.entropy, logger: Logger
  ) {
    self.identity = identity
    self.models = models
    self.readers = readers
    self.keys = keys
    self.master = master
    self.limits = limits
    recentFiles = RecentFiles(maximumBytes: limits.recentBytes)
    furtherSlices = FurtherSlices(folder: limits.slicesFolder)
    self.rules = rules
    self.pseudonymises = pseudonymises
    self.takesSynthetic = takesSynthetic
    pixelEye = Locked(PixelEye(readers, textDetector))
    findings = FindingsSource(site: identity.site, keys: keys, master: master)
    self.headApproval = headApproval
    self.audit = audit
    alarms = ChangeAlarms(audit: audit)
    damage = DamageAlarm(audit: audit)
    self.entropy = entropy
    self.logger = logger
    var unpacker = Unpacker(spoolFolder: limits.spoolFolder, wholeFileBytes: limits.wholeFileBytes)
    unpacker.program = readers.program
    self.unpacker = unpacker
    rows = SiteRows(site: identity.site, keys: keys, master: master)
    waitingFiles = AdmissionGate(
      name: "waiting files", places: 16_384, bytes: limits.waitingBytes,
      queueLimit: 2 * limits.filesInWork)
    filesInWork = AdmissionGate(
      name: "files in work", places: limits.filesInWork, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    // Every waiting file already has a place in `filesInWork`, which limits the queue.
    inflating = AdmissionGate(
      name: "deflated files", places: min(limits.workers, 4) + 1, bytes: 1,
      queueLimit: limits.filesInWork)
    status = NodeStatus(
      identity: identity, certificateExpiresAt: certificateExpiresAt,
      models: models, keys: keys, master: master)
    listing = FileListing(
      masters: MasterReads(leader: master, any: anyMaster, link: link), keys: keys)
  }

  /// The facts about this owner that the daemon logs at its start, as metadata of that log message.
  public var facts: Logger.Metadata { status.facts }

  /// The interceptors that the owner's RPC server must install. They refuse callers of other sites,
  /// and raise an alarm about damaged data.
  public var interceptors: [any ServerInterceptor] { [SiteGate(identity), damage] }

  /// Starts the owner's background workers. They watch the link to the masters, seal rows under the
  /// current keys after a key rotation, rewrite objects to drop erased files and to merge small
  /// objects, and compute missing hash codes and embeddings.
  ///
  /// - Parameter runsJobs: returns whether this owner should do the sealing, rewriting and
  ///   computing now. It returns false while another owner of the site does them.
  public func start(on workers: Workers, runsJobs: @escaping @Sendable () -> Bool = { true }) {
    damage.start(on: workers)
    link.start(on: workers, every: .seconds(2)) { [master] timeout, _ in
      _ = try await master.unary(
        MasterCloudMethods.listMasters, Empty(), CallOptions(timeout: timeout))
    }
    Rewrapping(owner: self).start(on: workers, if: runsJobs)
    Rewriting(owner: self).start(on: workers, if: runsJobs)
    for job in Backfill.all { job.start(on: workers, at: self, if: runsJobs) }
    PixelChecker(owner: self).start(on: workers, if: runsJobs)
    outdatedSeries.start(on: workers, at: self)
    waitingReports.start(on: workers, at: self, if: runsJobs)
    TombstoneFilling(owner: self).start(on: workers, if: runsJobs)
    PatientRegister.startReview(on: workers, at: self, if: runsJobs)
    ReviewJob(owner: self).start(on: workers, if: runsJobs)
    startRecoding(on: workers, if: runsJobs)
  }

  /// Adds the handlers of all methods of the image owner's service to an RPC router.
  public func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.store) { [self] in
      try await link.require($0.context)
      try await StoreStream.answer($0, at: self)
    }
    StoredCheck.register(on: &router, at: self)
    router.unary(ImageOwnerMethods.getPixelStatus) { [self] _, _ in pixelStatus }
    router.unary(ImageOwnerMethods.checkPixels) { [self] request, context in
      let series = try await admitted(context) { try await requestChecks(request, context) }
      return await awaitChecks(of: series, request)
    }
    registerChanges(on: &router)
    registerTraining(on: &router)
    registerListings(on: &router)
    router.unary(ImageOwnerMethods.completeID) { [self] in try await listing.complete($0, $1) }
    router.unary(ImageOwnerMethods.ownerStatus) { [self] _, context in
      var reply = await status.reply(context, link: link)
      // 'upload --wait' needs a count from after its uploads.
      if !reply.master.isEmpty {
        let counts = try? await master.unary(
          MasterCloudMethods.countCodes, Empty(), CallOptions(within: context, atMost: .seconds(2)))
        if let counts { updateBacklog(counts.counts) } else { reply.master = "" }
      }
      let left = backlog.withLock { $0 }
      reply.filesToRecode = left.filesToRecode
      reply.filesToEmbed = left.filesToEmbed
      reply.pixels = pixelStatus
      return reply
    }
  }

  private func registerChanges(on router: inout Router) {
    router.unary(ImageOwnerMethods.setLabels) { [self] request, context in
      try await admitted(context) {
        try await LabelCall.answer(request, isPreview: false, at: self, context)
      }
    }
    router.unary(ImageOwnerMethods.previewLabels) { [self] request, context in
      try await admitted(context) {
        try await LabelCall.answer(request, isPreview: true, at: self, context)
      }
    }
    router.unary(ImageOwnerMethods.remove) { [self] request, context in
      try await admitted(context) {
        try await Removal.answer(request, restores: false, at: self, context)
      }
    }
    router.unary(ImageOwnerMethods.restore) { [self] request, context in
      try await admitted(context) {
        try await Removal.answer(request, restores: true, at: self, context)
      }
    }
    router.unary(ImageOwnerMethods.importKeptOut) { [self] request, context in
      try await admitted(context) {
        try await KeptOutTransfer(owner: self, context: context).store(
          request.parts, as: CommandID(request.command))
      }
    }
    router.unary(ImageOwnerMethods.move) { [self] request, context in
      try await admitted(context) { try await Sharing.answer(request, at: self, context) }
    }
    router.unary(ImageOwnerMethods.withhold) { [self] request, context in
      try await admitted(context) { try await Withholding(request, at: self, context).answer() }
    }
    router.streaming(ImageOwnerMethods.listObjections) { [self] call in
      _ = try await call.receiveMessage()
      try await link.require(call.context)
      for patients in try await Withholding.objections(at: self, call.context).parts(of: 500) {
        try await call.send(Objections(patients: patients))
      }
    }
    router.streaming(ImageOwnerMethods.getPatients) { [self] call in
      try await admitted(call.context) { try await PatientReports.answer(call, at: self) }
    }
    for act in PatientAct.allCases {
      router.unary(act.method) { [self] request, context in
        try await admitted(context) {
          try await PatientActs.answer(act, request, at: self, context)
        }
      }
    }
    ReviewCall.register(on: &router, at: self)
    RetentionCall.register(on: &router, at: self)
    router.streaming(ImageOwnerMethods.history) { [self] call in
      try await admitted(call.context) { try await HistoryReport.answer(call, at: self) }
    }
    UndoPlan.register(on: &router, at: self)
  }

  /// Runs a call that works on many rows, within the limit for such calls and outside the event
  /// loops, which it would delay.
  func admitted<Value: Sendable>(
    _ context: CallContext, _ body: @Sendable () async throws -> Value
  ) async throws -> Value {
    try await link.require(context)
    return try await changes.run(for: context.caller) { try await computeStream(body) }
  }

  private func registerListings(on router: inout Router) {
    router.unary(ImageOwnerMethods.listEntries) { [self] in try await listEntries($0, $1) }
    router.unary(ImageOwnerMethods.readReport) { [self] request, context in
      ReportText(text: try await text(ofReport: request, context))
    }
    router.unary(ImageOwnerMethods.listWaitingReports) { [self] request, context in
      try await admitted(context) {
        try await WaitingReports.list(after: request.after, at: self, context)
      }
    }
    router.unary(ImageOwnerMethods.exportKeptOut) { [self] request, context in
      try await admitted(context) {
        try await KeptOutTransfer(owner: self, context: context).page(after: request.after)
      }
    }
    router.unary(ImageOwnerMethods.findErasureSubjects) { [self] request, context in
      try await admitted(context) {
        try await ErasedPatients(draft: Draft(at: self, context)).subjects(of: request)
      }
    }
  }

  private func listEntries(_ request: ListEntriesRequest, _ context: CallContext) async throws
    -> ListEntriesReply
  {
    if request.target != nil { try await link.require(context) }
    var names: [[UInt8]] = []
    if let target = request.target {
      switch try await TargetResolver(Draft(at: self, context)).resolve([target], .samples)[0] {
      case .success(let subjects): names = subjects.map(\.bytes)
      case .failure(let error) where error.reason == .notStored: return ListEntriesReply()
      case .failure(let error): throw error
      }
    }
    return try await listing.page(request, of: names, at: identity.site, context)
  }

  /// Derives the site's ids and tokens. The id secret is never rotated, so its keys are derived
  /// only once.
  var naming: SiteNaming {
    get throws {
      if let known = knownNaming.withLock({ $0 }) { return known }
      let naming = try SiteNaming(site: identity.site, keys: keys.ring)
      knownNaming.withLock { $0 = naming }
      return naming
    }
  }

  /// Moves all rows and codes from closed keys to the current ones, and returns their number.
  func rewrap() async throws -> Int {
    let rewrapping = Rewrapping(owner: self)
    let codes: Int
    do { codes = try await rewrapping.codes() } catch {
      _ = try await rewrapping.rows()
      throw error
    }
    return try await codes + rewrapping.rows()
  }

  /// Lists records for background work, as long as `take` returns true.
  func forEachPage(_ first: ListRecordsRequest, _ take: ([ObjectRecord]) async throws -> Bool)
    async throws
  {
    var request = first
    while true {
      let page = try await ask(MasterCloudMethods.listRecords, request, .background())
      guard try await take(page.records), page.more, let last = page.records.last,
        request.after.lexicographicallyPrecedes(last.objectID)
      else { return }
      request.after = last.objectID
    }
  }

  /// Calls the leader, and retries until the deadline.
  func ask<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ context: CallContext
  ) async throws -> Reply {
    try await context.retrying {
      try await master.unary(method, request, CallOptions(within: context))
    }
  }
}
