import Base
import Catalogue
import Keys
import Logging
import Messages

/// Keeps an embedded index on disk: a checkpoint, and the changes since
/// (docs/design/site.md#the-index).
///
/// It has a thread of its own, because it blocks on the disk. ``IndexKeeper`` waits for each call.
actor SavedIndex {
  nonisolated let folder: IndexFolder
  private let logger: Logger
  private let queue = BlockingQueue()
  /// The file of changes, or nil after a failure. The next checkpoint or listing begins another
  /// file.
  private var file: ChangeFile?
  private var changesInFile = 0
  private var pace = CheckpointPace()
  private var problem = ""

  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  init(path: String, site: String, logger: Logger) {
    folder = IndexFolder(path: path, site: site)
    self.logger = logger
  }

  /// Loads the checkpoint into the index, or returns nil if there is no usable one. In both cases
  /// ``next()`` returns the later changes.
  func load(into index: CatalogueIndex, keys: KeyRing) async -> (
    progress: IndexProgress, mark: ObjectChanges
  )? {
    defer { attempt(openFile) }
    do { return try await index.load(keys: keys) } catch {
      logger.warning(
        "the saved index is damaged or outdated, and is fetched again",
        metadata: ["reason": "\(error)"])
      attempt(clear)
      return nil
    }
  }

  func next() -> ObjectChanges? {
    var message: ObjectChanges?
    attempt { message = try file?.next() }
    changesInFile += message?.changes.count ?? 0
    return message
  }

  func append(_ message: ObjectChanges) {
    attempt {
      if message.startsAgain {
        try folder.dropCheckpoint()
        try openFile()
      }
      guard let file else { return }
      try folder.prepare(forBytes: 0)
      try file.append(message)
      changesInFile += max(1, message.changes.count)
    }
  }

  /// Writes a checkpoint if one is due, and removes unused files.
  func maintain(_ index: CatalogueIndex, at mark: ObjectChanges, keys: KeyRing) async {
    let isSlow = await index.hasRebuiltTexts
    if pace.isDue(
      changes: changesInFile, isBroken: file == nil || isSlow || !folder.isIntact, at: .now)
    {
      _ = await save(index, at: mark, keys: keys, purges: false)
    }
    do { try folder.sweep() } catch { report(error) }
  }

  /// Replaces the saved files, so that no key opens anything that the compacted index lacks. If the
  /// checkpoint fails, the saved index is deleted.
  func purge(_ index: CatalogueIndex, at mark: ObjectChanges, keys: KeyRing) async throws {
    try await save(index, at: mark, keys: keys, purges: true) ? folder.sweep() : clear()
  }

  /// Removes deleted and replaced records from the saved files, and leaves the rest in place. If
  /// that fails, all files are replaced.
  func purgeChanged(_ index: CatalogueIndex, at mark: ObjectChanges, keys: KeyRing) async throws {
    do {
      // The checkpoint comes first, because it must not keep an object whose removal is gone.
      if mark.position?.index ?? 0 > 0, folder.isIntact, let file,
        let counts = try file.changeCounts(),
        try await index.removeFromCheckpoint(Set(counts.keys), keys: keys),
        try file.keepOnlyLastChanges(counts)
      {
        return try folder.sweep()
      }
    } catch {
      logger.warning("the saved index is replaced for a purge", metadata: ["reason": "\(error)"])
    }
    try await purge(index, at: mark, keys: keys)
  }

  private func save(_ index: CatalogueIndex, at mark: ObjectChanges, keys: KeyRing, purges: Bool)
    async -> Bool
  {
    // Without a position the next update replaces the index.
    guard mark.position?.index ?? 0 > 0 else { return false }
    let start = Instant.now
    do { try await index.save(at: mark, keys: keys, purges: purges) } catch {
      report(error)
      pace.noteFailure(at: .now)
      return false
    }
    pace.noteCheckpoint(from: start, to: .now)
    problem = ""
    attempt(openFile)
    return true
  }

  private func clear() throws {
    file = nil
    try folder.dropCheckpoint()
    if Runtime.disk.exists(folder.changesPath) {
      try Runtime.disk.removeDurably(folder.changesPath)
    }
  }

  private func openFile() throws {
    if !Runtime.disk.exists(folder.changesPath) { try folder.prepare(forBytes: 0) }
    file = try ChangeFile(path: folder.changesPath)
    changesInFile = 0
  }

  private func attempt(_ body: () throws -> Void) {
    do { try body() } catch {
      file = nil
      report(error)
    }
  }

  private func report(_ error: any Error) {
    guard exchange(&problem, with: "\(error)") != problem else { return }
    logger.warning(
      "the index cannot be saved, so it takes more memory and starts more slowly",
      metadata: ["reason": "\(error)"])
  }
}

/// Decides when a checkpoint is due. It weighs the time that checkpoints take against the changes
/// that a start must apply again.
struct CheckpointPace {
  private var next = Instant.now
  private var nextAfterMany = Instant.now

  private static let fewChanges = 2000
  /// The number of changes that shortens the pause. So many come only from a listing or an import.
  private static let manyChanges = 10_000

  func isDue(changes: Int, isBroken: @autoclosure () -> Bool, at now: Instant) -> Bool {
    changes >= Self.manyChanges
      ? nextAfterMany <= now : next <= now && (changes >= Self.fewChanges || isBroken())
  }

  mutating func noteCheckpoint(from start: Instant, to end: Instant) {
    // A suspended machine inflates the duration.
    let duration = min(start.duration(to: end), .seconds(60))
    next = end + duration * 20
    nextAfterMany = end + duration * 3
  }

  mutating func noteFailure(at now: Instant) {
    next = now + .seconds(60)
    nextAfterMany = next
  }
}
