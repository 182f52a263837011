import Base
import Glibc
import Logging
import Messages
import RPC
import SegmentStore

/// The slave's segment store, which can be reopened after it became read-only.
///
/// Reopening recovers the segments from their bytes, as after a crash, and trusts nothing that was
/// not synchronized.
final class ReopenableStore: Sendable {
  let directory: String
  private let disk: any Disk
  private let configuration: SegmentStoreConfiguration
  private let logger: Logger
  /// The folder of the slave's store of shadows, which shows whether the disk is still the same.
  private let dataFolder: String
  /// The identity of the store in `dataFolder`, or nil if it could not be read.
  private let identity: [UInt8]?
  private struct State {
    var store: SegmentStore
    var trash: Trash
    var report: RecoveryReport
    /// The folder as it was when the store was opened, or nil if it could not be examined.
    var folder: FileStatus?
    var isReopening = false
    var isStopped = false
    /// A new random number each time the store is opened.
    var instance = Runtime.entropy.uniform(below: .max)
  }
  private let state: Locked<State>
  let scrub = Locked(ScrubState())

  /// Opens the segments, which blocks on the disk.
  init(
    directory: String, below dataFolder: String? = nil, disk: any Disk,
    configuration: SegmentStoreConfiguration, logger: Logger
  ) throws(SegmentStoreError) {
    self.dataFolder = dataFolder ?? directory
    self.directory = directory
    self.disk = disk
    self.configuration = configuration
    self.logger = logger
    let (store, report) = try SegmentStore.open(
      directory: directory, disk: disk, configuration: configuration)
    identity = try? SegmentStore.identity(in: dataFolder ?? directory, disk: disk)
    let folder = try? disk.status(of: directory, followingLinks: true)
    state = Locked(State(store: store, trash: Trash(in: store), report: report, folder: folder))
    log(report)
  }

  var store: SegmentStore { state.withLock { $0.store } }
  var trash: Trash { state.withLock { $0.trash } }
  var parts: ShadowParts { trash.parts }
  var report: RecoveryReport { state.withLock { $0.report } }
  var instance: UInt64 { state.withLock { $0.instance } }

  /// Whether the folder was deleted, moved, unmounted or replaced since the store was opened. Its
  /// open files may still work then, but a restart would not find them. This blocks on the disk.
  func hasLostFolder() -> Bool {
    guard let opened = state.withLock({ $0.folder }),
      let present = try? disk.status(of: directory, followingLinks: true)
    else { return true }
    return present.identity != opened.identity
  }

  /// Makes the leader compare the shadows with its placements, as after a restart.
  func requestReconciliation() {
    state.withLock { $0.instance = Runtime.entropy.uniform(below: .max) }
  }

  /// Adds this store's faults and the figures of its bucket to a status reply, which may have those
  /// of another store already.
  func addCondition(to reply: inout SlaveStatusReply) {
    let store = store
    reply.damages += UInt64(report.damages.count) + store.statistics().damagedReads
    if case .readOnly(let reason) = store.status, !reply.readOnly {
      reply.readOnly = true
      reply.readOnlyReason = "\(reason)"
    }
    guard let own = store.bucketStatus else { return }
    if own.isFenced, !reply.readOnly {
      reply.readOnly = true
      reply.readOnlyReason = own.problem
    }
    var bucket = reply.bucket ?? SlaveBucket(name: own.name, lockIsKnown: true)
    bucket.uploadedBytes += own.uploadedBytes
    bucket.backlogBytes += own.backlogBytes
    bucket.backlogSeconds = max(bucket.backlogSeconds, own.backlogSeconds)
    bucket.lagMilliseconds = max(bucket.lagMilliseconds, own.lagMilliseconds)
    bucket.requests += own.requests
    if bucket.problem.isEmpty { bucket.problem = own.problem }
    let lock = own.lock ?? LockStatus()
    bucket.lockIsKnown = bucket.lockIsKnown && own.lock != nil
    bucket.lockDays = max(bucket.lockDays, UInt32(clamping: lock.days))
    bucket.unlockedBytes += lock.unlockedBytes
    if bucket.lockProblem.isEmpty || lock.fails { bucket.lockProblem = lock.problem }
    bucket.lockingFails = bucket.lockingFails || lock.fails
    reply.bucket = bucket
  }

  /// Records damaged records for the masters. Deleted ones need no repair.
  func noteBad(_ keys: [[UInt8]]) {
    let trash = trash
    let used = keys.filter { ShadowParts.name(ofKey: $0).map(trash.contains) == false }
    scrub.withLock { state in
      for key in used { state.addBad(key) }
    }
  }

  private func log(_ report: RecoveryReport) {
    noteBad(report.damages.compactMap(\.key))
    if report.rebuiltSegments > 0 {
      logger.notice("rebuilt from the bucket", metadata: ["segments": "\(report.rebuiltSegments)"])
    }
    if let cut = report.tailCut {
      logger.notice("torn tail truncated", metadata: ["bytes": "\(cut.sizeBytes)"])
    }
    for damage in report.damages {
      logger.error("damaged segment", metadata: ["damage": "\(damage)"])
    }
    for segment in report.damagedHints {
      logger.warning("damaged hints; segment read instead", metadata: ["segment": "\(segment)"])
    }
    logger.debug(
      "segments opened",
      metadata: [
        "segments": "\(report.segments)", "by_hints": "\(report.hintedSegments)",
        "hints_written": "\(report.rebuiltHints.count)",
      ])
  }

  /// Reopens a store that went read-only on ENOSPC once there is space.
  func reopenIfSpaceIsFree(_ needed: UInt64) async {
    guard case .readOnly(let reason) = store.status, reason.diskError?.code == ENOSPC,
      let free = try? await blocking({ [disk, directory] in try disk.freeSpaceBytes(directory) }),
      free >= needed
    else { return }
    await reopen()
  }

  /// Reopens the store if it is read-only. Calls fail with UNAVAILABLE meanwhile.
  ///
  /// - Returns: Whether the store accepts writes now.
  @discardableResult
  func reopen() async -> Bool {
    let old: SegmentStore? = state.withLock { state in
      guard state.store.status != .readWrite, !state.isReopening, !state.isStopped else {
        return nil
      }
      state.isReopening = true
      return state.store
    }
    guard let old else { return store.status == .readWrite }
    await old.close()
    let directory = directory
    let disk = disk
    let configuration = configuration
    do {
      let (store, report) = try await blocking { [identity, dataFolder] in
        // The failed disk may be unmounted, and no new store must be made in its place.
        if let identity, try SegmentStore.identity(in: dataFolder, disk: disk) != identity {
          throw SegmentStoreError.invalidConfiguration("\(dataFolder) no longer has its store")
        }
        return try SegmentStore.open(directory: directory, disk: disk, configuration: configuration)
      }
      let folder = await blocking { try? disk.status(of: directory, followingLinks: true) }
      let trash = Trash(in: store)
      let isStopped = state.withLock { state in
        state.store = store
        state.trash = trash
        state.report = report
        state.folder = folder
        state.instance = Runtime.entropy.uniform(below: .max)
        state.isReopening = false
        return state.isStopped
      }
      if isStopped { await store.close() }
      log(report)
      logger.notice("store reopened", metadata: ["status": "\(store.status)"])
    } catch {
      // Keep the closed store, which refuses all calls, until another attempt succeeds.
      state.withLock { $0.isReopening = false }
      logger.error("store could not be reopened", metadata: ["reason": "\(error)"])
    }
    return store.status == .readWrite
  }

  func stop() async {
    let store = state.withLock { state in
      state.isStopped = true
      return state.store
    }
    await store.close()
  }
}
