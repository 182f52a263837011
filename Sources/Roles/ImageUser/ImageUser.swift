import Base
import Catalogue
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC
import SentenceModel
import Similarity
import SiteMessages
import Words

/// The image user (MU, medical image user): the role that finds stored files similar to a query
/// picture, and decrypts them for its site.
///
/// It never writes decrypted files to disk, and it seals the queries that it keeps there.
public final class ImageUser: Sendable {
  let identity: Identity
  let models: ModelSet
  let keys: KeySource
  let master: ServiceClient
  let reads: MasterReads
  let limits: ImageUserLimits
  /// The keys of the labels that summary pictures show besides a coded diagnosis.
  let summaryLabels: Set<String>
  /// The origin of the site's web server, which summary pictures name, or nil if the site has none.
  let pageURL: String?
  let logger: Logger
  let readers: ReaderPool
  /// Limits the summary pictures that are drawn at the same time.
  let computing: AdmissionGate
  /// Limits the frames that are decoded, but not yet counted in `framesInMemory`.
  let decoding: AdmissionGate
  /// Limits the decoded frames that are being sent.
  let framesInMemory: AdmissionGate
  /// Limits the files of all calls in memory.
  let filesInMemory: AdmissionGate
  /// Limits the decompressed pixels of DICOM files.
  let conversions: AdmissionGate
  /// Keeps the lists of objects from filling the connection to the leader.
  let listings: AdmissionGate
  /// Lets one data set be frozen at a time, because its cases are in memory meanwhile.
  let freezing = AdmissionGate(name: "data sets", places: 1, bytes: 1, queueLimit: 8)
  let approvals = ApprovedDiagnoses()
  /// Limits the reviews of quality, each of which takes a processor and up to a few 100 MB.
  let reviews = AdmissionGate(name: "reviews of quality", places: 1, bytes: 1, queueLimit: 16)
  let index: IndexKeeper
  /// The main view's index, which knows the objections, if this is the view for researchers;
  /// otherwise nil.
  let mainIndex: IndexKeeper?
  /// The view for researchers, or nil if this is that view itself.
  let research: ResearchView?
  private let keyControl: Channel?
  private let alarms: RecordAlarms
  let damage: DamageAlarm
  let opener: ObjectOpener
  private let valueRows: [ValueRows]
  private let headKeeper = HeadKeeper()
  /// The heads of findings, or nil in the view for researchers, which has no reports.
  let findingKeeper: FindingKeeper?
  /// The search by meaning, or nil without a sentence model.
  let meanings: MeaningIndex?
  private let growth = Growth()
  let link: MasterLink
  let cache: ObjectCache
  let watch: ChangeWatch
  let readAhead = ReadAhead()
  let arrivals: Arrivals
  let accessReporter: CacheAccessReporter
  let openFrames = OpenFrames()
  /// The revision of the cache up to which the index has all changes.
  private let indexedRevision = Locked<UInt64>(0)
  let queries: KeptQueries
  let lists: CaseLists
  private let settings: SettingRows
  /// The interceptors that the user's RPC server must install. They refuse callers of other sites,
  /// and raise an alarm about damaged data.
  public let interceptors: [any ServerInterceptor]
  private let status: NodeStatus
  let listing: FileListing
  let centralFiles = CentralFiles()
  let findings: PixelCheckSource

  /// Creates the main view of a user's daemon.
  ///
  /// - Parameters:
  ///   - unreportedPath: the file that keeps the reads which the masters' audit lacks so far.
  ///   - indexPath: the folder that keeps the sealed index over restarts. If it is nil, the index
  ///     is only in memory.
  init(
    identity: Identity, certificateExpiresAt: @escaping @Sendable () -> Timestamp,
    models: ModelSet, readers: ReaderPool, keys: KeySource, master: ServiceClient,
    anyMaster: ServiceClient? = nil, queries: KeptQueries, cache folder: CacheFolder,
    unreportedPath: String, limits: ImageUserLimits = ImageUserLimits(), indexPath: String? = nil,
    database: IndexDatabase? = nil, wordLists: WordLists = .builtIn,
    sentences: (any SentenceEmbedder)? = nil, summaryLabels: Set<String> = [],
    pageURL: String? = nil,
    keyControl: Channel? = nil, audit: (any AuditTrail)? = nil, logger: Logger
  ) {
    self.identity = identity
    self.models = models
    self.readers = readers
    self.keys = keys
    self.master = master
    self.keyControl = keyControl
    mainIndex = nil
    meanings = sentences.map { MeaningIndex($0, lists: wordLists) }
    link = MasterLink()
    accessReporter = CacheAccessReporter(path: unreportedPath)
    framesInMemory = AdmissionGate(
      name: "frames in memory", places: 256, bytes: 512 << 20, queueLimit: 256)
    conversions = AdmissionGate(name: "conversions", places: 16, bytes: 768 << 20, queueLimit: 256)
    listings = AdmissionGate(name: "lists of objects", places: 32, bytes: 1, queueLimit: 8192)
    reads = MasterReads(leader: master, any: anyMaster, link: link)
    cache = ObjectCache(folder, site: identity.site, keys: keys)
    arrivals = Arrivals(limits)
    watch = ChangeWatch { [cache, arrivals] in
      cache.noteChanges(of: $0)
      arrivals.note($0 ?? [])
    }
    self.limits = limits
    self.summaryLabels = summaryLabels
    self.queries = queries
    self.pageURL = pageURL
    self.logger = logger
    computing = AdmissionGate(
      name: "summary pictures", places: limits.workers, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    decoding = AdmissionGate(
      name: "frames", places: 2 * limits.workers, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    filesInMemory = AdmissionGate(
      name: "files in memory", places: limits.queueLimit, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    alarms = RecordAlarms(audit: audit)
    damage = DamageAlarm(audit: audit)
    opener = ObjectOpener(site: identity.site, keys: keys, master: master, damage: damage)
    let rows = SiteRows(site: identity.site, keys: keys, master: master)
    findings = PixelCheckSource(site: identity.site, keys: keys, master: master)
    let listRows = ValueRows(kind: .list, rows: rows, damage: damage, logger: logger)
    let settingRows = ValueRows(kind: .setting, rows: rows, damage: damage, logger: logger)
    valueRows = [listRows, settingRows]
    lists = CaseLists(rows: listRows)
    settings = SettingRows(settingRows, alarms: alarms)
    findingKeeper = FindingKeeper(
      store: FindingStore(rows: settingRows, lists: wordLists), models: models, site: identity.site)
    interceptors = [SiteGate(identity), damage]
    status = NodeStatus(
      identity: identity, certificateExpiresAt: certificateExpiresAt,
      models: models, keys: keys, master: master)
    listing = FileListing(masters: reads, keys: keys)
    let sources = Self.sources(leader: master, any: anyMaster)
    research = ResearchView(besides: indexPath, database: database, sources: sources)
    index = IndexKeeper(
      models: models, lists: wordLists, keys: keys, site: identity.site, path: indexPath,
      database: database, sources: sources, alarms: alarms, opener: opener, link: link,
      logger: logger, reports: LongReportSource(site: identity.site, rows: rows))
  }

  /// Creates the view for researchers. It shares connections and budgets with the main view, but
  /// nothing that the main view has decrypted.
  init(_ view: ResearchView, of main: ImageUser) {
    identity = main.identity
    models = main.models
    readers = main.readers
    master = main.master
    reads = main.reads
    link = main.link
    limits = main.limits
    logger = main.logger
    computing = main.computing
    decoding = main.decoding
    framesInMemory = main.framesInMemory
    filesInMemory = main.filesInMemory
    conversions = main.conversions
    listings = main.listings
    alarms = main.alarms
    damage = main.damage
    opener = main.opener
    accessReporter = main.accessReporter
    arrivals = main.arrivals
    queries = main.queries
    lists = main.lists
    settings = main.settings
    status = main.status
    findings = main.findings
    research = nil
    meanings = nil
    mainIndex = main.index
    keyControl = nil
    pageURL = nil
    summaryLabels = []
    valueRows = []
    findingKeeper = nil
    interceptors = []
    keys = KeySource(pseudonymised: main.keys)
    cache = ObjectCache(
      CacheFolder(), site: identity.site, keys: keys)
    watch = ChangeWatch(forget: cache.noteChanges)
    listing = FileListing(masters: reads, keys: keys)
    index = IndexKeeper(
      models: models, lists: main.index.lists, keys: keys, site: identity.site, path: view.path,
      database: view.database, sources: view.sources, alarms: alarms, opener: nil, link: link,
      logger: logger)
  }

  /// The view that opens only pseudonymised files.
  var pseudonymised: ImageUser { research?.user(besides: self) ?? self }

  /// Returns the view that answers a call: the pseudonymised one for a researcher. Each method that
  /// returns cases must use it.
  func view(for context: CallContext) -> ImageUser {
    guard context.identity.isResearcher else { return self }
    research?.noteResearcher()
    return pseudonymised
  }

  /// Starts the user's background workers. They read the index from disk, keep the index, the heads
  /// and the cache up to date between queries, raise alarms, and delete expired queries.
  public func start(on workers: Workers) {
    workers.start(Worker("index", every: .seconds(5), wakeOn: cache.reviewWakeup)) { [self] in
      openFrames.removeExpired()
      cache.folder.removeExpired()
      _ = try await heads(of: followMasters())
      await research?.follow()
      try await raiseAlarms()
      return .idle
    }
    if let findingKeeper, models.encoder != nil {
      workers.start(
        Worker("findings", every: .seconds(2), wakeOn: findingKeeper.wakeup, priority: .utility)
      ) { [self] in
        try await findingKeeper.learn(from: index.snapshot)
        return .idle
      }
    }
    // The pause bounds the calls while changes keep coming.
    link.start(on: workers, every: .milliseconds(20)) { [self] in
      try await watch.listen(to: master, within: $0, waits: $1)
    }
    link.watchForCuts(on: workers) { [master] in await master.contact() }
    accessReporter.start(on: workers, to: master)
    arrivals.start(on: workers, at: self)
    startEmbeddingReports(on: workers)
    damage.start(on: workers)
    opener.start(on: workers)
    DatasetService.start(on: workers, at: self)
    growth.start(on: workers, with: index)
    models.encoders.watch(on: workers)
    workers.start(Worker("lists", every: .seconds(45), after: .seconds(45), priority: .utility)) {
      try await self.openValueRows()
      return .idle
    }
    workers.start(Worker("queries", every: .seconds(5))) { [self] in
      try await queries.removeExpired()
      return .idle
    }
    workers.start(Worker("database", every: .seconds(30), after: .seconds(5))) { [self] in
      let snapshot = await index.snapshot
      guard let tables = snapshot.index.tables else { return .done }
      if case let outage = await index.outage, !outage.isEmpty {
        throw RPCError(.indexDatabaseFailed, outage)
      }
      // Indexes would only slow down the initial fill.
      try await tables.maintain(buildsIndexes: snapshot.isComplete)
      if let other = await research?.active?.index.snapshot {
        try await other.index.tables?.maintain(buildsIndexes: other.isComplete)
      }
      return .idle
    }
  }

  /// Updates the index, and removes from the cache what may no longer be shown.
  func followMasters() async throws -> IndexSnapshot {
    let revision = cache.revision
    let snapshot = await index.caughtUp(timeout: .seconds(3600))
    if note(snapshot, at: revision) {
      try await cache.review(by: snapshot.index, through: revision)
    }
    return snapshot
  }

  func currentIndex(timeout: Duration) async -> IndexSnapshot {
    let revision = cache.revision
    let snapshot = await index.current(timeout: timeout)
    _ = note(snapshot, at: revision)
    return snapshot
  }

  /// Advances `indexedRevision` if the update has succeeded, and returns whether it has.
  private func note(_ snapshot: IndexSnapshot, at revision: UInt64) -> Bool {
    guard snapshot.isComplete, snapshot.problem.isEmpty else { return false }
    indexedRevision.withLock { $0 = max($0, revision) }
    return true
  }

  /// Whether the index has all changes that the watch has reported.
  var indexHasKnownChanges: Bool { indexedRevision.withLock { $0 } == cache.revision }

  private func completeID(_ request: CompletionRequest, _ context: CallContext) async throws
    -> CompletionReply
  {
    if link.outage == nil {
      do { return try await listing.complete(request, context) } catch  where link.outage != nil {
        // The outage has begun during the call.
      }
    }
    if request.maximumAgeMilliseconds == 0,
      let prefix = IDPrefix(request.digits)
    {
      let index = try await CaseAccess(user: self, context: context)
        .offlineIndex().index
      let ids = Set(
        try await index.ownIDs(startingWith: prefix)
          + cache.folder.files.map(\.bytes).filter(prefix.matches))
      if !ids.isEmpty { return CompletionReply(ids: Array(ids.prefix(2))) }
    }
    return try await listing.complete(request, context)
  }

  /// Opens all lists and settings to detect damage. The index does not see these rows, because no
  /// object's record has them.
  func openValueRows() async throws {
    for rows in valueRows { _ = try await rows.all(.background(seconds: 30)) }
  }

  func raiseAlarms() async throws {
    try await alarms.raise(unopened: index.unopenedText(of: site)) { await index.awaitsKeys() }
  }

  /// Returns the heads and their statuses from the ``HeadKeeper``. During the initial fill there
  /// are none.
  func heads(of snapshot: IndexSnapshot, waits: Bool = false, slot: UInt8? = nil) async
    -> (heads: [Head], statuses: [HeadStatus])
  {
    guard snapshot.isComplete else { return ([], []) }
    return await headKeeper.current(of: snapshot.index, models, waits: waits, slot: slot)
  }

  private static func sources(leader: ServiceClient, any: ServiceClient?) -> [IndexKeeper.Source] {
    let first: IndexKeeper.Source = {
      try await changes(from: leader, since: $0, within: $1, take: $2)
    }
    guard let any else { return [first] }
    return [
      first,
      { request, timeout, take in
        var request = request
        request.maximumAgeMilliseconds = ImageUserLimits.outageMilliseconds
        try await changes(from: any, since: request, within: timeout, take: take)
      },
    ]
  }

  private static func changes(
    from master: ServiceClient, since request: StreamChangesRequest, within timeout: Duration,
    take: @Sendable (ObjectChanges) async throws -> Void
  ) async throws {
    let call = try await master.open(
      MasterCloudMethods.streamChanges, CallOptions(timeout: timeout))
    try await call.sendLast(request)
    while let changes = try await call.receiveMessage() { try await take(changes) }
  }

  /// The facts about this user that the daemon logs at its start, as metadata of that log message.
  public var facts: Logger.Metadata { status.facts }

  /// Adds the handlers of all methods of the image user's service to an RPC router.
  public func register(on router: inout Router) {
    ListService(user: self).register(on: &router)
    router.streaming(ImageUserMethods.keepQuery) { [self] in try await keepQuery($0) }
    router.streaming(ImageUserMethods.syncSettings) { [self] call in
      try await link.require(call.context)
      try await link.run { try await self.settings.serve(call) }
    }
    router.unary(ImageUserMethods.listFindings) { [self] in
      try await describeFindings(after: nil, $1)
    }
    router.unary(ImageUserMethods.changeFinding) { [self] in
      try await describeFindings(after: $0.change, $1)
    }
    DatasetService.register(on: &router, at: self)
    router.streaming(ImageUserMethods.similar) { [self] in try await similar($0) }
    router.streaming(ImageUserMethods.getFrame) { [self] call in
      let request = try await call.receiveMessage()
      let user = request.purpose == .research ? pseudonymised : view(for: call.context)
      try await FrameService(user: user).serve(request, call)
    }
    router.streaming(ImageUserMethods.getHeaders) { [self] in
      try await InstanceService(user: view(for: $0.context), context: $0.context).headers($0)
    }
    router.streaming(ImageUserMethods.getPixels) { [self] in
      try await InstanceService(user: view(for: $0.context), context: $0.context, use: .viewer)
        .pixels($0)
    }
    router.streaming(ImageUserMethods.queryImages) { [self] in
      try await view(for: $0.context).queryImages($0)
    }
    router.streaming(ImageUserMethods.getFile) { [self] call in
      let request = try await call.receiveMessage()
      let isResearch = request.purpose == .research
      try await (isResearch ? pseudonymised : view(for: call.context)).getFile(request, call)
    }
    router.streaming(ImageUserMethods.listSeries) { [self] in
      try await SeriesListing.run(
        .init(listing: $0.receiveMessage()), $0, at: view(for: $0.context))
    }
    router.streaming(ImageUserMethods.listPriors) { [self] in
      try await SeriesListing.run(.init(priors: $0.receiveMessage()), $0, at: view(for: $0.context))
    }
    router.streaming(ImageUserMethods.reviewQuality) { [self] in
      try await SeriesListing.run(
        .init(quality: $0.receiveMessage()), $0, at: view(for: $0.context))
    }
    router.unary(ImageUserMethods.completeID) { [self] in try await view(for: $1).completeID($0, $1)
    }
    router.unary(ImageUserMethods.siteHealth) { [self] _, context in
      let options = CallOptions(within: context, atMost: .seconds(4))
      async let cluster = try? link.run {
        try await self.master.unary(MasterCloudMethods.clusterStatus, Empty(), options)
      }
      async let daemons = try? keyControl?.unary(TrustMethods.progress, Empty(), options)
      let own = await ownStatus(context)
      return await SiteHealthReply(cluster: cluster, user: own, daemons: daemons)
    }
    router.unary(ImageUserMethods.getGrowth) { [self] _, _ in try await growth.reply(from: index) }
    router.unary(ImageUserMethods.userStatus) { [self] in await ownStatus($1) }
  }

  private func ownStatus(_ context: CallContext) async -> NodeStatusReply {
    var reply = await status.reply(context, link: link)
    // The status should not lag behind an upload that has just ended.
    if !reply.master.isEmpty {
      let snapshot = await index.current(timeout: .seconds(1))
      if models.encoder != nil { reply.heads = await heads(of: snapshot, waits: true).statuses }
      reply.findings = await findingKeeper?.status(of: snapshot)
      if snapshot.isComplete, snapshot.problem.isEmpty {
        reply.seriesToDerive = (try? await snapshot.index.seriesToDerive(at: site)) ?? 0
      }
    }
    if reply.problem.isEmpty { reply.problem = await index.outage }
    if reply.problem.isEmpty { reply.problem = await index.unopenedText(of: site) ?? "" }
    await index.describe(in: &reply)
    reply.sentenceModel = meanings?.model.name ?? ""
    reply.reportsToEmbed = UInt64(await meanings?.waitingSeries ?? 0)
    return reply
  }

  var site: String { identity.site }
}
