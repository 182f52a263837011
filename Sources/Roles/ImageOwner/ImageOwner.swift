import Base
import Enrollment
import ImagePipeline
import Jobs
import Keys
import Logging
import OwnerCore
import OwnerErasures
import OwnerHistory
import OwnerModels
import OwnerPatients
import OwnerPixels
import OwnerReports
import OwnerRetention
import OwnerSenders
import OwnerTraining
import OwnerTransfer
import OwnerUpkeep
import PictureReading
import RPC
import SiteMessages

/// The image owner (MO, medical image owner): the role that receives files from its hospital,
/// encrypts them, and sends them to the masters. It also labels, shares and removes stored files.
///
/// This type only joins the core with its features.
public final class ImageOwner: Sendable {
  package let core: Owner
  /// The features. Their commit rules and their purges run in this order.
  package let features: [any OwnerFeature]
  package let jobs: JobQueue
  private let status: NodeStatus

  public init(
    identity: Identity, certificateExpiresAt: @escaping @Sendable () -> Timestamp,
    models: ModelSet, readers: ReaderPool, keys: KeySource, master: ServiceClient,
    anyMaster: ServiceClient? = nil, textDetector: TextDetector? = nil,
    limits: ImageOwnerLimits = ImageOwnerLimits(), rules: [CollectionRule] = [],
    pseudonymises: Bool = true, takesSynthetic: Bool = false, headApproval: HeadApproval? = nil,
    audit: (any AuditTrail)? = nil, entropy: any Entropy = Runtime.entropy, logger: Logger
  ) {
    let core = Owner(
      identity: identity, models: models, readers: readers, keys: keys, master: master,
      anyMaster: anyMaster, limits: limits, rules: rules, pseudonymises: pseudonymises,
      takesSynthetic: takesSynthetic, audit: audit, entropy: entropy, logger: logger)
    self.core = core
    features = [
      UpkeepFeature(core), RetentionFeature(core), CoreService(core), ErasureFeature(core),
      PixelFeature(core, detector: textDetector), ReportFeature(core), PatientFeature(core),
      ModelFeature(core), HistoryFeature(core), SenderFeature(core),
      TrainingFeature(core, approval: headApproval),
      TransferFeature(core, importers: [StatementImporter()]),
    ]
    jobs = core.makeQueue()
    status = NodeStatus(
      identity: identity, certificateExpiresAt: certificateExpiresAt,
      models: models, keys: keys, master: master)
    for feature in features {
      core.add(feature.commitRules)
      core.add(carriers: feature.carriers)
      feature.addJobs(to: jobs)
      core.doubtHandlers.withLock { $0 += feature.doubtHandlers }
    }
  }

  /// The facts about this owner that the daemon logs at its start, as metadata of that log message.
  public var facts: Logger.Metadata { status.facts }

  /// The interceptors that the owner's RPC server must install. They refuse callers of other sites,
  /// and raise an alarm about damaged data.
  public var interceptors: [any ServerInterceptor] { [SiteGate(core.identity), core.damage] }

  /// Starts the owner's jobs and its other background workers.
  ///
  /// - Parameter runsJobs: returns false while another owner of the site does the site's jobs.
  public func start(on workers: Workers, runsJobs: @escaping @Sendable () -> Bool = { true }) {
    for feature in features { feature.start(on: workers) }
    jobs.start(on: workers, runsJobs: runsJobs)
  }

  /// Adds the handlers of all methods of the image owner's service to an RPC router.
  public func register(on router: inout Router) {
    for feature in features { feature.register(on: &router) }
    router.unary(ImageOwnerMethods.ownerStatus) { [self] _, context in
      var reply = await status.reply(context, link: core.link)
      for feature in features { await feature.describe(in: &reply, context) }
      reply.jobs = jobs.statuses
      return reply
    }
  }

  /// Takes what officers have erased out of the rows and the memory that outlast it
  /// (docs/design/archive.md, section 7).
  package func purge() async throws {
    for feature in features { try await feature.purge() }
  }
}
