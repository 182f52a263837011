import Base
import DeepHash
import Foundation

/// Why the folder of a training run cannot be used.
public enum RunFolderError: Error, Sendable, Equatable, CustomStringConvertible {
  case disk(String)
  case damagedCheckpoint(path: String, reason: String)
  case damagedLog(path: String, reason: String)
  case locked(path: String)
  /// A training cannot resume, because the checkpoint in its folder was written with the options
  /// `theirs`, and this training has the options `ours`.
  case otherTraining(theirs: String, ours: String)
  /// The checkpoint has the same options as this training, but other pictures or initial
  /// parameters.
  case otherOrigin(what: String)
  /// The folder at `path` has the files of an earlier training, and resuming that training was not
  /// requested.
  case inUse(path: String)

  public var description: String {
    switch self {
    case .disk(let text): text
    case .damagedCheckpoint(let path, let reason): "cannot resume from \(path): \(reason)"
    case .otherTraining(let theirs, let ours):
      "the checkpoint belongs to another training:\n  it was  \(theirs)\n  this is \(ours)"
    case .otherOrigin(let what): "the checkpoint belongs to a training with other \(what)"
    case .inUse(let path): "\(path) already contains a training"
    case .damagedLog(let path, let reason): "\(path) cannot be read: \(reason)"
    case .locked(let path): "another training is writing to \(path)"
    }
  }
}

/// The folder of a training, with its checkpoint, log and models. A lock ensures that only one
/// training uses it.
public struct RunFolder: Sendable {
  public let path: String
  private let lock: any DiskLock

  public init(path: String) throws {
    self.path = path
    do {
      try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    } catch {
      throw RunFolderError.disk("cannot create \(path): \(error.localizedDescription)")
    }
    do {
      guard let lock = try Runtime.disk.lock(path + "/lock") else {
        throw RunFolderError.locked(path: path)
      }
      self.lock = lock
      try AtomicFile.removeTemporaryFiles(in: path)
    } catch let error as DiskError {
      throw RunFolderError.disk("\(error)")
    }
  }

  private static func onDisk<Result>(_ body: () throws -> Result) throws -> Result {
    do { return try body() } catch { throw RunFolderError.disk("\(error)") }
  }

  /// Throws if there is already a checkpoint, a log or a model.
  func checkIsUnused() throws {
    let names = try Self.onDisk { try Runtime.disk.listDirectory(path) }
    if names.contains(where: { $0 == "log.jsonl" || $0.hasSuffix(".safetensors") }) {
      throw RunFolderError.inUse(path: path)
    }
  }

  public var checkpointPath: String { path + "/checkpoint.safetensors" }
  public var logPath: String { path + "/log.jsonl" }

  public var hasCheckpoint: Bool { FileManager.default.fileExists(atPath: checkpointPath) }

  private static let maximumCheckpointBytes = 8 << 30
  private static let maximumLogBytes = 256 << 20
  /// The largest valid epoch number. A larger one in the log means damage.
  private static let maximumEpochs = 1 << 30

  /// Writes a file in the run's folder atomically and durably, replacing any file with that name.
  public func write(_ bytes: [UInt8], to name: String) throws {
    do {
      let file = try AtomicFile("\(path)/\(name)")
      try file.write(bytes)
      try file.commit()
    } catch {
      throw RunFolderError.disk("\(error)")
    }
  }

  func readCheckpoint() throws -> Safetensors? {
    guard hasCheckpoint else { return nil }
    do {
      return try Safetensors(
        bytes: Runtime.disk.read(
          checkpointPath, maximumBytes: Self.maximumCheckpointBytes))
    } catch {
      throw RunFolderError.damagedCheckpoint(path: checkpointPath, reason: "\(error)")
    }
  }

  // MARK: - The log

  func clearLog() throws { try write([], to: "log.jsonl") }

  private static func line(_ report: EpochReport) throws -> Data {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys]
    return try encoder.encode(report) + Data([0x0A])
  }

  /// Appends to the log. The log must be durable before the checkpoint that follows the epoch.
  func append(_ report: EpochReport) throws {
    let line = try Self.line(report)
    try Self.onDisk {
      let file = try Runtime.disk.open(logPath, mode: .readWrite)
      try file.write([UInt8](line), at: file.sizeBytes())
      try file.synchronize()
    }
  }

  /// Reads the reports of the completed epochs from the log. Skips lines that an interruption
  /// truncated, because those epochs are repeated.
  public func log() throws -> [EpochReport] {
    guard FileManager.default.fileExists(atPath: logPath) else { return [] }
    let bytes: [UInt8]
    do {
      bytes = try Runtime.disk.read(logPath, maximumBytes: Self.maximumLogBytes)
    } catch {
      throw RunFolderError.damagedLog(path: logPath, reason: "\(error)")
    }
    let decoder = JSONDecoder()
    return bytes.split(separator: 0x0A).compactMap { line -> EpochReport? in
      guard let report = try? decoder.decode(EpochReport.self, from: Data(line)),
        (1...Self.maximumEpochs).contains(report.epoch)
      else { return nil }
      return report
    }
  }

  /// Removes the entries after the checkpoint from which a run is resumed.
  func cutLog(before position: TrainingRun.Position, stages: [String], plan: TrainingPlan) throws {
    let kept = try log().filter { report in
      guard let stage = stages.firstIndex(of: report.stage) else { return false }
      guard stage == position.stage else { return stage < position.stage }
      let round = (report.epoch - 1) / plan.localEpochs
      guard round == position.round else { return round < position.round }
      let clients = plan.selection(stage: stage, round: round)
      let turn = clients.firstIndex(of: report.client) ?? 0
      guard turn == position.turn else { return turn < position.turn }
      return (report.epoch - 1) % plan.localEpochs < position.epoch
    }
    let lines = try kept.reduce(into: Data()) { $0 += try Self.line($1) }
    try write([UInt8](lines), to: "log.jsonl")
  }
}
