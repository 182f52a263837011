import Base
import Campaigns
import Foundation
import Logging
import RPC

/// Starts a trainer when a job needs one, and keeps withheld patients from it. Runs one job at a
/// time, which the caller must ensure.
actor LocalTrainer {
  /// The actor's own thread, because its work with files blocks.
  private let queue = BlockingQueue()
  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  private let site: TrainingSite
  private let setup: TrainerSetup
  private var process: (any TrainerConnection)?
  /// The last scan of the pictures. Invariant: it and `exclusions` describe what ``process`` knows.
  private var scan: (pictures: [PictureIdentity], at: Instant)?
  private var exclusions = Exclusions()
  /// The files that the masters have a record of.
  private var recorded: Set<String> = []
  private static let rescanInterval = Duration.seconds(86_400)

  init(_ site: TrainingSite, _ setup: TrainerSetup) {
    self.site = site
    self.setup = setup
  }

  func run(
    _ request: TrainerRequest, bulk: [UInt8] = [], _ supervisor: Supervisor = { _ in .working }
  ) async throws -> (reply: TrainerReply, bulk: [UInt8]) {
    if process == nil { try await start() }
    if scan.map({ site.clock.now - $0.at > Self.rescanInterval }) ?? true {
      guard case .scanned(let pictures) = try await call(.scan, [], supervisor).reply else {
        throw TrainingError.unexpectedReply
      }
      scan = (pictures, site.clock.now)
      exclusions.version = nil
    }
    _ = try await excludesMore()
    return try await call(request, bulk, supervisor)
  }

  /// Updates the exclusions from the masters, through the owner. Returns whether the last job has
  /// used pictures that are now excluded.
  func excludesMore() async throws -> Bool {
    let before = exclusions.files
    exclusions = try await site.owner.exclusions(among: scan?.pictures ?? [], known: exclusions)
    if exclusions.files != before { process?.send(.exclude(files: exclusions.files.sorted())) }
    return !exclusions.files.isSubset(of: before)
  }

  /// Records that the campaign learns from these files.
  func record(_ files: [String], for terms: CampaignTerms) async throws {
    let new = Set(files).subtracting(recorded)
    let pictures = scan?.pictures.filter { new.contains($0.file) } ?? []
    try await site.owner.record(pictures, for: terms)
    recorded.formUnion(new)
  }

  func stop() async {
    let stopped = process
    process = nil
    scan = nil
    exclusions = Exclusions()
    recorded = []
    await stopped?.stop()
  }

  /// Stops the trainer, and deletes its checkpoints.
  func wipe() async throws {
    await stop()
    guard try Runtime.disk.contains(setup.workFolder) else { return }
    try FileManager.default.removeItem(atPath: setup.workFolder)
    try Runtime.disk.synchronizeDirectory(setup.workFolder.parentFolder)
  }

  private func start() async throws {
    guard site.settings.trainsNetworks else {
      throw TrainingError.jobFailed(
        "add [training] to the participant's configuration and restart it")
    }
    try Runtime.disk.createSecretDirectory(setup.workFolder)
    process = site.startTrainer()
    // No pause yet: the child must first arrange to die with the daemon.
    guard case .ready(let missing) = try await call(.setup(setup), [], { _ in .working }).reply
    else { throw TrainingError.unexpectedReply }
    if !missing.isEmpty {
      site.workers.logger.warning(
        "the kernel lacks protections for the trainer",
        metadata: ["missing": "\(missing.joined(separator: ", ").shortened(toBytes: 200))"])
    }
  }

  private func call(_ request: TrainerRequest, _ bulk: [UInt8], _ supervisor: Supervisor)
    async throws -> (reply: TrainerReply, bulk: [UInt8])
  {
    guard let process else { throw CancellationError() }
    do {
      let result = try await process.run(request, bulk: bulk, supervisor)
      guard case .failed(let reason) = result.reply else { return result }
      throw TrainingError.jobFailed(reason.shortened(toBytes: 400))
    } catch {
      await stop()
      throw error
    }
  }
}
