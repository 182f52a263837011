import Base
import Catalogue
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC
import Similarity

/// The medical image user (MU): finds images similar to a query picture, and decrypts them.
///
/// Decrypted images are never written to disk, and queries only sealed.
public final class ImageUser: Sendable {
  let identity: Identity
  let models: ModelSet
  let keys: KeySource
  let master: ServiceClient
  let reads: MasterReads
  let limits: ImageUserLimits
  /// The keys of the labels that summary pictures show besides a coded diagnosis.
  let summaryLabels: Set<String>
  /// The origin of the site's web server, which summary pictures name. Nil if it has none.
  let pageURL: String?
  let logger: Logger
  let readers: ReaderPool
  /// Limits the summary pictures that are drawn at the same time.
  let computing: AdmissionGate
  /// Limits the frames that are decoded, but not yet counted in `imagesInMemory`.
  let decoding: AdmissionGate
  /// Limits the images of all calls in memory.
  let imagesInMemory: AdmissionGate
  /// Limits the decompressed pixels of DICOM files.
  let conversions = AdmissionGate(
    name: "conversions", places: 16, bytes: 768 << 20, queueLimit: 256)
  let index: PictureIndex
  private let audit: (any AuditTrail)?
  private let headKeeper = HeadKeeper()
  let recentFiles = Locked(RecentFiles())
  let shelf: Shelf
  /// The server must use them.
  public let interceptors: [any ServerInterceptor]
  private let status: NodeStatus
  let listing: FileListing

  /// - Parameter indexPath: file that keeps the sealed index over restarts. Nil keeps it only in
  ///   memory.
  public init(
    identity: Identity, certificateExpiresAtMilliseconds: @escaping @Sendable () -> UInt64,
    models: ModelSet, readers: ReaderPool, keys: KeySource, master: ServiceClient,
    anyMaster: ServiceClient? = nil, shelf: Shelf,
    limits: ImageUserLimits = ImageUserLimits(), indexPath: String? = nil,
    database: IndexDatabase? = nil,
    summaryLabels: Set<String> = [], pageURL: String? = nil,
    audit: (any AuditTrail)? = nil, logger: Logger
  ) {
    self.identity = identity
    self.models = models
    self.readers = readers
    self.keys = keys
    self.master = master
    reads = MasterReads(leader: master, any: anyMaster)
    (self.limits, self.summaryLabels) = (limits, summaryLabels)
    (self.shelf, self.pageURL, self.logger) = (shelf, pageURL, logger)
    computing = AdmissionGate(
      name: "summary pictures", places: limits.workers, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    decoding = AdmissionGate(
      name: "frames", places: 2 * limits.workers, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    imagesInMemory = AdmissionGate(
      name: "images in memory", places: limits.queueLimit, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    self.audit = audit
    interceptors = [SiteGate(identity)]
    status = NodeStatus(
      identity: identity, certificateExpiresAtMilliseconds: certificateExpiresAtMilliseconds,
      models: models, keys: keys, master: master)
    listing = FileListing(masters: reads, keys: keys)
    index = PictureIndex(
      models: models, keys: keys, path: indexPath, database: database,
      sources: Self.sources(leader: master, any: anyMaster), logger: logger)
  }

  /// Reads the index from disk, and keeps it and the heads up to date between queries.
  public func start(on workers: Workers) {
    var wasSound = true
    workers.start(Worker("index", every: .seconds(5))) { [self] in
      recentFiles.withLock { $0.removeExpired() }
      _ = await heads(of: index.current(timeout: .seconds(3600)))
      // Only this daemon can tell that a stolen master or owner has overwritten records.
      let problem = await index.unopenedText(of: site)
      if exchange(&wasSound, with: problem == nil), let problem {
        try await audit?.record(
          AuditEvent(action: "records unreadable", detail: problem, isAlarm: true))
      }
      return .idle
    }
    shelf.start(on: workers)
    workers.start(Worker("database", every: .seconds(30), after: .seconds(5))) { [self] in
      let snapshot = await index.snapshot
      guard let tables = snapshot.index.tables else { return .done }
      if case let outage = await index.outage, !outage.isEmpty {
        throw RPCError(.indexDatabaseFailed, outage)
      }
      // Indexes would only slow down the initial fill.
      try await tables.maintain(buildsIndexes: snapshot.isComplete)
      return .idle
    }
  }

  /// Removes the records of erased images and retired keys from the files of index and shelf.
  public func purge(through logIndex: UInt64) async throws -> [String] {
    let remarks = try await index.purge()
    let snapshot = await index.snapshot
    _ = await heads(of: snapshot)
    recentFiles.withLock { $0 = RecentFiles() }
    guard snapshot.isComplete else {
      throw RPCError(.catalogueBehind, "the catalogue is being filled")
    }
    let deadline = Runtime.clock.monotonicNanoseconds() + Duration.seconds(600).wholeNanoseconds
    let context = CallContext(method: "purge", caller: nil, deadlineNanoseconds: deadline)
    try await shelf.purge(
      keeping: CatalogueView(index: snapshot.index, user: self, context: context),
      followsErasure: logIndex > 0)
    return remarks.map { "\(identity.node): \($0)" }
  }

  /// See ``HeadKeeper``. During the initial fill there are no heads.
  func heads(of snapshot: PictureIndex.Snapshot, waits: Bool = false) async
    -> (heads: [Head], statuses: [HeadStatus])
  {
    guard snapshot.isComplete else { return ([], []) }
    return await headKeeper.current(of: snapshot.index, models, waits: waits)
  }

  /// Age limit for reads from any master while there is no leader.
  private static let maximumAgeMilliseconds: UInt64 = 24 * 3_600_000

  private static func sources(leader: ServiceClient, any: ServiceClient?) -> [PictureIndex.Source] {
    let first: PictureIndex.Source = {
      try await changes(from: leader, since: $0, within: $1, take: $2)
    }
    guard let any else { return [first] }
    return [
      first,
      { request, timeout, take in
        var request = request
        request.maximumAgeMilliseconds = maximumAgeMilliseconds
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

  /// Metadata for the log message at the start of the daemon.
  public var facts: Logger.Metadata { status.facts }

  public func register(on router: inout Router) {
    ShelfCalls(user: self).register(on: &router)
    router.streaming(ImageUserMethods.similar) { [self] in try await similar($0) }
    router.streaming(ImageUserMethods.getFrame) { [self] in
      try await FrameService(user: self).serve($0)
    }
    router.streaming(ImageUserMethods.getHeaders) { [self] in
      try await InstanceService(user: self, context: $0.context).heads($0)
    }
    router.streaming(ImageUserMethods.getPixels) { [self] in
      try await InstanceService(user: self, context: $0.context).pixels($0)
    }
    router.streaming(ImageUserMethods.queryImages) { [self] in try await queryImages($0) }
    router.streaming(ImageUserMethods.getFile) { [self] in try await getFile($0) }
    router.streaming(ImageUserMethods.listSeries) { [self] in
      try await SeriesListing.run($0, at: self)
    }
    router.unary(ImageUserMethods.completeID) { [self] in try await listing.complete($0, $1) }
    router.unary(ImageUserMethods.masterStatus) { [self] _, context in
      try await context.retrying(attempts: 4) {
        try await master.unary(
          MasterCloudMethods.clusterStatus, Empty(), CallOptions(within: context))
      }
    }
    router.unary(ImageUserMethods.userStatus) { [self] _, context in
      var reply = await status.reply(context)
      // The status should not lag behind an upload that has just ended.
      if !reply.master.isEmpty {
        let snapshot = await index.current(timeout: .seconds(1))
        if models.encoder != nil { reply.heads = await heads(of: snapshot, waits: true).statuses }
      }
      if reply.problem.isEmpty { reply.problem = await index.outage }
      if reply.problem.isEmpty { reply.problem = await index.unopenedText(of: site) ?? "" }
      await index.describe(in: &reply)
      return reply
    }
  }

  var site: String { identity.site }
}
