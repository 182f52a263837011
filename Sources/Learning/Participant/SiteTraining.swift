import Base
import Campaigns
import Foundation
import LearningMessages
import Logging
import Messages
import Monitoring
import RPC
import SiteMessages

/// Training at a hospital: the campaigns that its people have accepted, and checks of its pictures
/// (docs/design/federation.md).
actor SiteTraining {
  /// The actor's own thread, because its work with files blocks.
  private let queue = BlockingQueue()
  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  let site: TrainingSite
  /// The campaign that was accepted last. A site takes part in one at a time, so that `cores` and
  /// `memory_mib` hold.
  var current: Participant?
  let consentChanges = AdmissionGate(name: "changes of consent", places: 1, bytes: 1, queueLimit: 4)
  private let checks = AdmissionGate(name: "checks of pictures", places: 1, bytes: 1, queueLimit: 4)
  /// Why the stored campaign could not be loaded.
  private var damage: (any Error)?
  /// The digests of the terms whose unrecorded rounds the masters know of.
  var reported: Set<[UInt8]> = []
  private let workers: Workers

  init(_ site: TrainingSite) {
    self.site = site
    workers = site.workers.group()
  }

  /// Resumes the last campaign. If its files are damaged, the daemon runs and reports that.
  func start() async {
    workers.start(Worker("record of training", every: .seconds(60))) {
      try await self.reportUnrecordedCampaigns()
      return .idle
    }
    do {
      current = try records().last.map { try Participant($0, site) }
      await current?.start()
    } catch {
      damage = error
      site.workers.logger.error("campaigns cannot be loaded", metadata: ["reason": "\(error)"])
    }
  }

  func stop() async {
    await workers.stop()
    await current?.stop()
    site.coordinator.change(to: nil)
    site.owner.channel.close()
  }

  func records() throws -> [StoredMembership] {
    try Runtime.disk.createSecretDirectory(site.settings.folder)
    return try ParticipantFiles.records(in: site.settings.folder)
  }

  /// Returns the site's status in a campaign. An empty name means the campaign that was accepted
  /// last.
  func status(of name: String) async throws -> MembershipStatus {
    if let current, name.isEmpty || name == current.terms.name { return await current.status }
    if let damage, current == nil { throw damage }
    guard let status = try records().last(where: { $0.status?.name == name })?.status else {
      throw RPCError(
        .notAccepted, "\(site.name) has accepted no \(name.isEmpty ? "" : "such ")campaign")
    }
    return status
  }

  // MARK: Jobs for people

  /// Measures a model on the site's held-out pictures.
  func measure(model file: [UInt8]) async throws -> ModelMeasurement {
    guard case .evaluated(let figures) = try await runOnce(.evaluate, bulk: file),
      [figures.clean, figures.attacked, figures.chance].allSatisfy((0.0...1.001).contains),
      [figures.queries, figures.database, figures.attackedQueries].allSatisfy(
        (0..<1 << 31).contains)
    else { throw TrainingError.unexpectedReply }
    return ModelMeasurement(
      clean: HeldOutPrecision(queries: UInt64(figures.queries), mean: figures.clean.bitPattern),
      attacked: HeldOutPrecision(
        queries: UInt64(figures.attackedQueries), mean: figures.attacked.bitPattern))
  }

  func checkPictures(for terms: CampaignTerms?) async throws -> SitePictures {
    if let terms, let head = terms.head {
      return try await site.owner.head(HeadQuestion(terms, head)).answer.report(for: terms)
    }
    guard case .checked(let report) = try await runOnce(.check(terms: terms?.bytes)) else {
      throw TrainingError.unexpectedReply
    }
    return SitePictures(report)
  }

  /// Runs a job for which a person waits. It gets a process of its own, which does not pause.
  private func runOnce(_ request: TrainerRequest, bulk: [UInt8] = []) async throws -> TrainerReply {
    let pass = try await checks.enter()
    defer { pass.leave() }
    var setup = site.settings.setup
    setup.workFolder += "-check"
    let trainer = LocalTrainer(site, setup)
    do {
      let reply = try await trainer.run(request, bulk: bulk).reply
      try await trainer.wipe()
      return reply
    } catch {
      try await trainer.wipe()
      throw error
    }
  }

  // MARK: Metrics

  nonisolated func collect(into page: inout MetricsPage) async {
    let participant = await current
    let status = await participant?.status
    let pace = await participant?.work.pace
    page.flag(
      "sfmedir_training_active", "Whether the site takes part in a campaign.",
      status?.participation == .active)
    page.gauge(
      "sfmedir_training_round", "The last order of the site's campaign.",
      UInt64(status?.summary?.round ?? 0))
    page.flag(
      "sfmedir_training_paused", "Whether the trainer waits for uploads or for its hours.",
      pace != nil && pace != .working)
    let counts = site.counters.withLock { $0 }
    page.counter(
      "sfmedir_training_uploads_total", "Updates sent to the coordinator.", counts.uploads)
    page.counter(
      "sfmedir_training_declined_total", "Rounds that the site declined.", counts.declined)
    page.counter(
      "sfmedir_training_objections_total", "Common models that the site objected to.",
      counts.objections)
    page.counter(
      "sfmedir_training_trainer_failures_total", "Trainers that died or hung in a round.",
      counts.lostTrainers)
  }
}

/// What all parts of a site's training use.
struct TrainingSite: Sendable {
  struct Counters {
    var uploads: UInt64 = 0
    var declined: UInt64 = 0
    var objections: UInt64 = 0
    var lostTrainers: UInt64 = 0
  }

  let name: String
  let settings: TrainingSettings
  let owner: OwnerLink
  /// Whether the site's uploads need the processors now.
  let isUploading: @Sendable () async -> Bool
  let coordinator: CoordinatorRoute
  let nodeSecret: SecretBytes
  let nodeKey: [UInt8]
  let clock: any Base.Clock
  let entropy: any Entropy
  let workers: Workers
  let startTrainer: @Sendable () -> any TrainerConnection
  let counters = Locked(Counters())
}

extension SitePictures {
  /// Converts the trainer's report, and limits the size of everything in it.
  fileprivate init(_ report: PictureReport) {
    let rows = zip(report.classes, zip(report.training, report.heldOut)).prefix(1000).map {
      ClassPictures(
        name: $0.shortened(toBytes: 128), training: UInt64(clamping: $1.0),
        heldOut: UInt64(clamping: $1.1))
    }
    self.init(
      classes: rows, duplicates: UInt64(clamping: report.duplicates),
      unlabelled: UInt64(clamping: report.unlabelled), excluded: UInt64(clamping: report.excluded),
      unreadable: UInt64(clamping: report.unreadable),
      firstUnreadable: report.firstUnreadable.prefix(10).map { $0.shortened(toBytes: 1000) },
      epochMilliseconds: report.epochsPerHour.prefix(8).map {
        UInt64(exactly: (3_600_000 / $0).rounded(.up)) ?? 0
      },
      obstacle: report.obstacle?.shortened(toBytes: 400) ?? "", hasOneClass: report.hasOneClass)
  }
}
