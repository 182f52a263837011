import Base
import Cases
import ImagePipeline
import Jobs
import Keys
import Logging
import Messages
import PictureReading
import RPC

/// The core of an image owner: it stores files, and makes all changes of stored data. Each
/// ``OwnerFeature`` builds on it.
package final class Owner: Sendable {
  package let identity: Identity
  package let models: ModelSet
  package let keys: KeySource
  package let master: ServiceClient
  package let limits: ImageOwnerLimits
  package let rules: [CollectionRule]
  let pseudonymises: Bool
  /// Whether new files are marked as synthetic, so that their pixels are not checked.
  package let takesSynthetic: Bool
  package let entropy: any Entropy
  package let logger: Logger
  package let uploads = UploadActivity()
  let uploadStarts = UploadStarts()
  package let rows: SiteRows
  let alarms: ChangeAlarms
  package let audit: (any AuditTrail)?
  package let damage: DamageAlarm
  package let link = MasterLink()
  /// Limits the files that arrive or are prepared.
  package let filesInWork: AdmissionGate
  /// Limits the deflated files that are sealed at the same time.
  let inflating: AdmissionGate
  /// Limits the prepared files until the masters have them.
  package let waitingFiles: AdmissionGate
  /// Limits the small objects of all streams, so that the connection to the leader keeps room for
  /// other calls. `waitingFiles` bounds the queue.
  let smallObjects = AdmissionGate(name: "small objects", places: 128, bytes: 1, queueLimit: .max)
  let unpacker: Unpacker
  /// Limits the calls that hold many rows in memory.
  private let changes = AdmissionGate(name: "changes", places: 8, bytes: 1, queueLimit: 256)
  package let readers: ReaderPool
  package let recentFiles: RecentFiles
  /// The jobs for which `recentFiles` keeps new files.
  let recentUses = Locked<Set<RecentFiles.Use>>([])
  /// The commits of this daemon that have succeeded.
  package let commits = JobEvents<CommitSummary>()
  private let addedRules = Locked<[any CommitRule]>([])
  private let addedCarriers = Locked<[any AttachmentCarrier]>([])
  /// Whether the last lookup has shown imported erasures. An upload without a lookup needs that.
  let hasImports = Locked(false)
  let diagnosisVerdicts = Locked<DiagnosisVerdicts?>(nil)
  private let knownNaming = Locked<SiteNaming?>(nil)
  let listing: FileListing
  /// The features' handlers. They are added before the first commit.
  package let doubtHandlers = Locked<[any DoubtHandler]>([])

  package init(
    identity: Identity, models: ModelSet, readers: ReaderPool, keys: KeySource,
    master: ServiceClient, anyMaster: ServiceClient?, limits: ImageOwnerLimits,
    rules: [CollectionRule], pseudonymises: Bool, takesSynthetic: Bool, audit: (any AuditTrail)?,
    entropy: any Entropy, logger: Logger
  ) {
    self.identity = identity
    self.models = models
    self.readers = readers
    self.keys = keys
    self.master = master
    self.limits = limits
    recentFiles = RecentFiles(maximumBytes: limits.recentBytes)
    self.rules = rules
    self.pseudonymises = pseudonymises
    self.takesSynthetic = takesSynthetic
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
    listing = FileListing(
      masters: MasterReads(leader: master, any: anyMaster, link: link), keys: keys)
  }

  /// The rules of each commit, in their order.
  package var commitRules: [any CommitRule] { addedRules.withLock { $0 } }

  /// Appends rules to those of each commit. Call it before the first commit.
  package func add(_ rules: [any CommitRule]) { addedRules.withLock { $0 += rules } }

  /// The carriers of all attachments, in the order of the table.
  package var carriers: [any AttachmentCarrier] {
    let all = addedCarriers.withLock { $0 }
    return StudyAttachment.allCases.flatMap { kind in all.filter { $0.attachments.first == kind } }
  }

  /// Adds the carriers of a feature. Call it before the first commit.
  package func add(carriers: [any AttachmentCarrier]) { addedCarriers.withLock { $0 += carriers } }

  /// Keeps the files of new objects in memory for a job that reads each of them.
  package func keepRecentFiles(for use: RecentFiles.Use) {
    recentUses.withLock { _ = $0.insert(use) }
  }

  /// Runs a call that works on many rows, within the limit for such calls and outside the event
  /// loops, which it would delay.
  package func admitted<Value: Sendable>(
    _ context: CallContext, _ body: @Sendable () async throws -> Value
  ) async throws -> Value {
    try await link.require(context)
    return try await changes.run(for: context.caller) { try await computeStream(body) }
  }

  /// Derives the site's ids and tokens. The id secret is never rotated, so its keys are derived
  /// only once.
  package var naming: SiteNaming {
    get throws {
      if let known = knownNaming.withLock({ $0 }) { return known }
      let naming = try SiteNaming(site: identity.site, keys: keys.ring)
      knownNaming.withLock { $0 = naming }
      return naming
    }
  }

  /// Calls the leader, and retries until the deadline.
  package func ask<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ context: CallContext
  ) async throws -> Reply {
    try await context.retrying {
      try await master.unary(method, request, CallOptions(within: context))
    }
  }
}

extension Router {
  /// Adds the handler of a method that works on many rows, and runs it in
  /// ``Owner/admitted(_:_:)``.
  package mutating func unary<Request, Reply>(
    _ method: Method<Request, Reply>, admittedBy owner: Owner,
    _ answer: @escaping @Sendable (Request, CallContext) async throws -> Reply
  ) {
    unary(method) { request, context in
      try await owner.admitted(context) { try await answer(request, context) }
    }
  }
}
