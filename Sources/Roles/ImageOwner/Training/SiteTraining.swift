import Base
import Campaigns
import Enrollment
import Federation
import Foundation
import Logging
import Messages
import Monitoring
import Processes
import RPC

/// Training at a hospital: the campaigns that its people have accepted, and checks of its pictures
/// (docs/design/federation.md).
public actor SiteTraining {
  let site: TrainingSite
  /// The campaign that was accepted last. A site takes part in one at a time, so that `cores` and
  /// `memory_mib` hold.
  var current: Participant?
  let consentChanges = AdmissionGate(name: "changes of consent", places: 1, bytes: 1, queueLimit: 4)
  private let checks = AdmissionGate(name: "checks of pictures", places: 1, bytes: 1, queueLimit: 4)
  /// Why the stored campaign could not be loaded.
  private var damage: (any Error)?

  init(
    _ settings: TrainingSettings, owner: ImageOwner, identity: NodeIdentity,
    coordinator: CoordinatorRoute,
    workers: Workers
  ) throws {
    guard let key = SigningKey(pem: identity.credentials.privateKeyPEM) else {
      throw TrainingError.jobFailed("the node's key is not a P-256 key")
    }
    let program = "\(ChildProcess.programFolder)/sfmedir-trainer"
    let site = TrainingSite(
      settings: settings, owner: owner, uploads: owner.uploads, coordinator: coordinator,
      nodeSecret: key.secret, nodeKey: try StandardCryptography().nodeKey(of: key.secret),
      clock: workers.clock, workers: workers
    ) { TrainerProcess(program: program, clock: workers.clock) }
    self.init(site)
  }

  init(_ site: TrainingSite) { self.site = site }

  /// Resumes the last campaign. A damaged file ends the training, but not the uploads.
  public func start() async {
    do {
      current = try records().last.map { try Participant($0, site) }
      await current?.start()
    } catch {
      damage = error
      site.owner.logger.error("campaigns cannot be loaded", metadata: ["reason": "\(error)"])
    }
  }

  public func stop() async {
    await current?.stop()
    site.coordinator.change(to: nil)
  }

  func records() throws -> [StoredMembership] {
    try PrivateFile.makePrivateDirectory(site.settings.folder)
    return try MemberFiles.records(in: site.settings.folder)
  }

  /// - Parameter name: empty for the campaign that was accepted last.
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

  /// Measures a model on the site's held-out pictures. Nil if it has none.
  public func evaluate(modelPath: String) async throws -> SiteFigures? {
    guard site.settings.trainsNetworks else { return nil }
    let file = try RegularFile.contents(of: modelPath, maximumBytes: 5 * Terms.maximumParameters)
    guard case .evaluated(let figures) = try await runOnce(.evaluate, bulk: file),
      [figures.clean, figures.attacked, figures.chance].allSatisfy((0.0...1.001).contains),
      [figures.queries, figures.database, figures.attackedQueries].allSatisfy(
        (0..<1 << 31).contains)
    else { throw TrainingError.unexpectedReply }
    return figures
  }

  func checkPictures(for terms: Terms?) async throws -> SitePictures {
    if let terms, let head = terms.head {
      let pass = try await checks.enter()
      defer { pass.leave() }
      return try await HeadExamples(for: terms, head, at: site.owner).report
    }
    guard case .checked(let report) = try await runOnce(.check(terms: terms?.bytes)) else {
      throw TrainingError.unexpectedReply
    }
    return SitePictures(report)
  }

  /// A person waits for this job. So it gets a process of its own, which does not pause.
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

  public nonisolated func collect(into page: inout MetricsPage) async {
    let member = await current
    let (status, pace) = (await member?.status, await member?.work.pace)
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

  let settings: TrainingSettings
  let owner: ImageOwner
  let uploads: UploadActivity
  let coordinator: CoordinatorRoute
  let nodeSecret: SecretBytes
  let nodeKey: [UInt8]
  let clock: any Base.Clock
  let workers: Workers
  let startTrainer: @Sendable () -> any TrainerConnection
  let counters = Locked(Counters())

  var name: String { owner.identity.node }
  /// The time of the monotonic clock.
  var seconds: Double { Double(clock.monotonicNanoseconds()) / 1e9 }
}

extension SitePictures {
  /// Bounds all that the trainer reports.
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
