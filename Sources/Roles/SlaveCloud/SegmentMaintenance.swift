import Base
import Logging
import Messages
import RPC
import SegmentStore

/// A slave's settings for verifying its stored bytes (scrubbing), freeing the space of deleted data
/// (compaction), keeping disk space free, and destroying deleted shadows.
public struct MaintenanceConfiguration: Sendable {
  /// The bytes that scrubbing reads per second to find damage. It reads faster if a pass would
  /// otherwise take more than half of ``scrubInterval``. A value of 0 turns scrubbing off.
  public var scrubBytesPerSecond = 4 << 20
  /// The interval between the starts of two scrub passes, each of which verifies all stored bytes.
  public var scrubInterval = Duration.seconds(7 * 24 * 3600)
  /// The fraction (0.05 to 1) of a slave's append-only file (a segment) that must be deleted data
  /// before the slave compacts that file: it copies the live data, and deletes the file.
  public var garbageFraction = 0.5
  /// The limit for the bytes per second that a slave reads and writes to free the space of deleted
  /// data in its files (compaction); 0 for no limit.
  public var compactionBytesPerSecond = 32 << 20
  /// The free space in bytes at which a store that ran out of space accepts writes again.
  public var freeBytesToReopen: UInt64 = 1 << 30
  /// The free space in bytes below which masters send this slave no new objects. Below half of it
  /// the slave refuses all shadows. That leaves room to record deletions and to compact segment
  /// files, which frees space.
  public var reserveBytes: UInt64 = 512 << 20

  /// The number of days for which a slave keeps a deleted shadow or journal block, so that the
  /// deletion can be undone. Only the time during which the slave runs counts.
  public var undoDays = 14

  public init() {}
}

/// The progress and the findings of scrubbing.
struct ScrubState: Sendable {
  var progress = ScrubProgress()
  /// Damaged places in this pass and in the last complete one, including those in garbage.
  var findings = 0
  var lastFindings = 0
  /// Stored shadows that a scrub or a read found unreadable.
  var badNames: Set<[UInt8]> = []
  /// Whether an operator requested a pass.
  var isRequested = false

  static let maximumBadNames = 100_000

  mutating func addBad(_ key: [UInt8]) {
    if let name = ShadowParts.name(ofKey: key), badNames.count < Self.maximumBadNames {
      badNames.insert(name)
    }
  }
}

/// Empties the trash, scrubs and compacts the segments and reopens the store, one task at a time.
struct SegmentMaintenance: Sendable {
  let segments: ReopenableStore
  let configuration: MaintenanceConfiguration
  let workers: Workers
  let running: RunningClock
  let audit: (any AuditTrail)?
  /// The prefix of the names of this maintenance's workers.
  var label = ""
  /// The value of ``CompactionSettings/promptSegmentBytes``.
  var promptSegmentBytes: UInt64 = 0
  /// Starts a scrub that an operator has requested.
  let wakeup = Wakeup()
  private var logger: Logger { workers.logger }
  private var clock: any Clock { workers.clock }

  /// The bytes that one scrub step reads. Steps are large, because each reads up to a MiB that the
  /// next one reads again, and a bucket charges for that.
  private static let stepBytes = 16 << 20
  /// The number of steps after which a scrub saves its progress and lets other work run.
  private static let stepsBetweenSaves = 8

  func start() {
    var isLoaded = false
    workers.start(Worker(label + "segments", every: .seconds(30), wakeOn: wakeup)) {
      if !exchange(&isLoaded, with: true) { await load() }
      await segments.reopenIfSpaceIsFree(configuration.freeBytesToReopen)
      if segments.store.status == .readWrite { try await expire() }
      await compact()
      // Continue a running pass without a pause, to keep the configured rate.
      return await scrubIfDue() ? .busy : .idle
    }
    guard segments.store.bucketStatus != nil else { return }
    let backoff = Backoff(first: .seconds(10), longest: .seconds(60))
    workers.start(Worker(label + "object lock", every: .seconds(6 * 3600), backoff: backoff)) {
      try await segments.store.extendLocks(days: configuration.undoDays)
        ? .idle : .after(.seconds(2))
    }
    workers.start(
      Worker(
        label + "bucket", every: .seconds(1),
        backoff: Backoff(first: .seconds(1), longest: .seconds(10)))
    ) {
      await reportHiddenObjects()
      if try await segments.store.synchronizeBucket() {
        logger.error("the bucket has lost segments; they are uploaded again or scrubbed")
        segments.scrub.withLock { $0.isRequested = true }
        wakeup.signal()
      }
      return .idle
    }
  }

  private func reportHiddenObjects() async {
    guard case let count = segments.store.takeHiddenObjects(), count > 0 else { return }
    logger.error("somebody has hidden objects in the bucket", metadata: ["objects": "\(count)"])
    try? await audit?.record(
      AuditEvent(
        action: "objects hidden",
        detail: "somebody has deleted or overwritten \(count) of the objects in"
          + " \(segments.store.bucketStatus?.name ?? ""); the slave reads its own versions",
        isAlarm: true))
  }

  private func load() async {
    do throws(SegmentStoreError) {
      let progress = try await segments.store.scrubProgress()
      segments.scrub.withLock { $0.progress = progress }
    } catch {
      logger.warning(
        "scrub progress cannot be read; scrubbing restarts", metadata: ["reason": "\(error)"])
    }
  }

  /// Destroys the deleted shadows whose time is over.
  func expire() async throws {
    if audit?.holdsExpiry == true { return }
    let now = running.seconds
    try await segments.trash.expire(
      until: now - min(now, UInt64(configuration.undoDays) * 86_400))
  }

  /// Compacts until no segment has enough garbage.
  func compact() async {
    var settings = CompactionSettings(
      garbageFraction: configuration.garbageFraction,
      maximumBytesPerSecond: configuration.compactionBytesPerSecond)
    settings.promptSegmentBytes = promptSegmentBytes
    while segments.store.status == .readWrite, !Task.isCancelled {
      do throws(SegmentStoreError) {
        guard let result = try await segments.store.compact(settings) else { return }
        logger.log(
          level: result.sizeBytesBefore > 4 * promptSegmentBytes ? .info : .debug,
          "segments compacted",
          metadata: [
            "segments": "\(result.segments)", "bytes_before": "\(result.sizeBytesBefore)",
            "bytes_after": "\(result.sizeBytesAfter)",
          ])
      } catch .damaged(let damage) {
        logger.error("damaged segment not compacted", metadata: ["damage": "\(damage)"])
      } catch {
        if case .closed = error { return }
        logger.warning("compaction failed", metadata: ["reason": "\(error)"])
        return
      }
    }
  }

  /// Runs some steps of a pass that is due or running.
  ///
  /// - Returns: Whether the pass made progress and is not complete.
  func scrubIfDue(steps: Int = stepsBetweenSaves) async -> Bool {
    // A request during a pass asks for another one, because this one has already read the first
    // segments.
    let isRequested = segments.scrub.withLock { state in
      guard state.progress.position == .start else { return false }
      defer { state.isRequested = false }
      return state.isRequested
    }
    guard configuration.scrubBytesPerSecond > 0 else { return false }
    let before = segments.scrub.withLock { $0.progress }
    let now = clock.wallTime()
    let last = before.lastFullAt ?? .earliest
    let next = last + configuration.scrubInterval
    let isDue = isRequested || before.position != .start || now >= next || now < last
    guard isDue else { return false }
    await scrub(steps: steps)
    let after = segments.scrub.withLock { $0.progress.position }
    if after == .start, before.position != .start {
      return segments.scrub.withLock { $0.isRequested }
    }
    return after != .start && after != before.position
  }

  /// Continues the running pass or starts one, and saves the progress. Returns false if the store
  /// is closed.
  @discardableResult
  func scrub(steps: Int) async -> Bool {
    for _ in 0..<steps {
      let began = clock.now
      let position = segments.scrub.withLock { state in
        if state.progress.position == .start {
          state.progress.passStartedAt = clock.wallTime()
          state.progress.sizeBytes = 0
          state.findings = 0
        }
        return state.progress.position
      }
      let step: ScrubStep
      do throws(SegmentStoreError) {
        step = try await segments.store.scrub(from: position, maximumBytes: Self.stepBytes)
      } catch {
        if case .closed = error { return false }
        // The pass has not begun, so it must stay due.
        if position == .start { segments.scrub.withLock { $0.isRequested = true } }
        logger.warning("scrubbing interrupted", metadata: ["reason": "\(error)"])
        return true
      }
      record(step)
      guard step.next != nil else { break }
      await keepPace(bytes: step.sizeBytes, since: began)
      if Task.isCancelled { break }
    }
    let progress = segments.scrub.withLock { $0.progress }
    do throws(SegmentStoreError) { try await segments.store.save(progress) } catch {
      if case .closed = error { return false }
      logger.warning("scrub progress not saved", metadata: ["reason": "\(error)"])
    }
    return true
  }

  private func record(_ step: ScrubStep) {
    for finding in step.findings {
      logger.error(
        "scrubbing found damage",
        metadata: ["damage": "\(finding.damage)", "shadows": "\(finding.keys.count)"])
    }
    segments.noteBad(step.findings.flatMap(\.keys))
    segments.scrub.withLock { state in
      state.findings += step.findings.count
      state.progress.sizeBytes += step.sizeBytes
      if let next = step.next {
        state.progress.position = next
      } else {
        state.progress.position = .start
        state.progress.lastFullAt = state.progress.passStartedAt
        state.lastFindings = state.findings
      }
    }
  }

  /// The rate of scrubbing in bytes per second. A pass takes at most half of its interval, which
  /// leaves time for outages.
  var scrubRate: UInt64 {
    let seconds = UInt64(max(1, configuration.scrubInterval.components.seconds))
    let needed = 2 * segments.store.statistics().totalSizeBytes / seconds
    return max(UInt64(configuration.scrubBytesPerSecond), needed)
  }

  private func keepPace(bytes: UInt64, since began: Instant) async {
    guard configuration.scrubBytesPerSecond > 0 else { return }
    let due = Duration.nanoseconds(bytes * 1_000_000_000 / scrubRate)
    let taken = clock.now - began
    if due > taken { try? await Runtime.clock.sleep(for: due - taken) }
  }
}
