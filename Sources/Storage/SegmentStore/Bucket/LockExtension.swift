import Base

/// How well Object Lock protects the segments in a store's bucket.
public struct LockStatus: Sendable, Equatable {
  /// The most days for which a lock can keep a segment that the store no longer needs.
  public var days: Int
  public var unlockedBytes: UInt64 = 0
  /// Why not all segments are locked; empty if they are.
  public var problem: String
  /// Whether an attempt to lock an object has failed.
  public var fails = false

  public init(days: Int = 0, problem: String = "") {
    self.days = days
    self.problem = problem
  }
}

/// Locks the objects that a store still needs, and extends their locks.
final class LockExtension: Sendable {
  private struct Needed: Sendable {
    let version: ObjectVersion
    /// The size of the segment; 0 for a mark and for the object `owner`.
    let segmentBytes: UInt64
    var retention: Retention?
    var failure: (any Error)?

    var name: [String?] { [version.key, version.id] }
  }

  private struct State {
    /// The retentions that the last pass has seen or set, by key and id.
    var known: [[String?]: Retention] = [:]
    var status: LockStatus?
    /// The size of the locked segments, if new segments get no lock; otherwise nil.
    var onlyLockedBytes: UInt64?
  }

  private let reader: BucketReader
  private let files: SegmentFiles
  private let shared: Monitor<StoreState>
  private let state = Locked(State())
  private var bucket: any Bucket { reader.options.bucket }

  /// A lock that is at most this much too short was extended today, and is left alone.
  private static let slack = Duration.seconds(17 * 3600)

  init(_ reader: BucketReader, _ files: SegmentFiles, _ shared: Monitor<StoreState>) {
    self.reader = reader
    self.files = files
    self.shared = shared
  }

  /// Returns nil until the bucket has said whether it locks.
  func status(uploadedBytes: UInt64) -> LockStatus? {
    state.withLock { state in
      var status = state.status
      if let locked = state.onlyLockedBytes {
        status?.unlockedBytes = uploadedBytes - min(uploadedBytes, locked)
      }
      return status
    }
  }

  /// Extends the locks to `days` from now, the earliest ends first. One object's failure stops no
  /// other, and is thrown at the end. A wrong date cannot lock an object for longer, because S3
  /// refuses a request with such a date.
  ///
  /// - Returns: false if the bucket has no owner yet, so that the pass must be repeated soon.
  func run(days: Int, isStopped: @escaping @Sendable () -> Bool) throws -> Bool {
    do { return try extend(days: days, isStopped: isStopped) } catch {
      // A pass that fails before its first object has extended no lock either.
      state.withLock { state in
        guard !isStopped(), state.status?.fails != true else { return }
        var status = state.status ?? LockStatus(days: days)
        status.problem = "locks cannot be extended: \(error)"
        status.fails = true
        state.status = status
      }
      throw error
    }
  }

  private func extend(days: Int, isStopped: @escaping @Sendable () -> Bool) throws -> Bool {
    let now = reader.options.clock.wallTime()
    var rule: LockRule?
    do throws(BucketError) {
      guard let stated = try bucket.lockRule() else {
        publish(LockStatus(problem: "the bucket has no Object Lock"), onlyLockedBytes: 0)
        return true
      }
      rule = stated
      // A receipt needs this number, and a first pass can take long.
      state.withLock { $0.status = $0.status ?? LockStatus(days: max(days, stated.days)) }
    } catch {
      guard error.kind == .refused else { throw error }
    }
    guard let listed = try neededObjects() else { return false }
    // If the credentials may not read the rule, the newest object shows it.
    let shown = rule == nil ? try bucket.retention(of: listed[0].version) : nil
    guard rule != nil || shown != nil else {
      let problem = "no Object Lock is visible without s3:GetBucketObjectLockConfiguration"
      // A receipt must allow for a lock that these credentials cannot see.
      publish(LockStatus(days: days, problem: problem), onlyLockedBytes: 0)
      return true
    }
    let mode = rule?.mode ?? shown?.mode
    let until = now + Duration.days(days)
    let enough = until - min(Self.slack, Duration.days(days) / 2)
    var needed = inParallel(listed) { [bucket] (object: Needed) in
      var object = object
      if object.retention?.end ?? .earliest >= enough || isStopped() { return object }
      do { object.retention = try bucket.retention(of: object.version) } catch {
        object.failure = error
      }
      return object
    }.compactMap { try? $0.get() }
    needed.sort { $0.retention?.end ?? .earliest < $1.retention?.end ?? .earliest }
    needed = inParallel(needed) { [bucket] (object: Needed) in
      var object = object
      guard days > 0, object.failure == nil, object.retention?.end ?? .earliest < enough,
        let mode = object.retention?.mode ?? mode, !isStopped()
      else { return object }
      do {
        try bucket.setRetention(of: object.version, to: Retention(mode: mode, end: until))
        object.retention = Retention(mode: mode, end: until)
      } catch { object.failure = error }
      return object
    }.compactMap { try? $0.get() }
    if isStopped() { throw SegmentStoreError.closed }
    // The sweep finds lost objects.
    needed.removeAll { ($0.failure as? BucketError)?.kind == .missing }
    conclude(needed, days: max(days, rule?.days ?? 0), hasDefault: mode != nil, at: now)
    if let failure = needed.lazy.compactMap(\.failure).first { throw failure }
    return true
  }

  /// Returns the newest object `owner`, and then the versions of all uploads in use. Returns nil if
  /// the bucket has no owner.
  private func neededObjects() throws -> [Needed]? {
    let listing = try reader.objects.list()
    guard try BucketClaim(reader.options, files).verify() != nil,
      let owner = listing.readable[BucketClaim.key]?.last
    else { return nil }
    var needed = [Needed(version: owner, segmentBytes: 0)]
    for segment in shared.withLock({ $0.segments }) {
      guard let name = segment.file.state.upload?.name else { continue }
      if let own = listing.own(name.segmentKey) {
        needed.append(Needed(version: own, segmentBytes: segment.sizeBytes))
      }
      needed += (listing.readable[name.markKey] ?? []).map { Needed(version: $0, segmentBytes: 0) }
    }
    let known = state.withLock { $0.known }
    for place in needed.indices { needed[place].retention = known[needed[place].name] }
    return needed
  }

  private func conclude(_ needed: [Needed], days: Int, hasDefault: Bool, at now: Timestamp) {
    let locked = needed.filter { $0.failure == nil && $0.retention?.end ?? .earliest > now }
    let failed = needed.filter { $0.failure != nil }
    let longest = needed.compactMap(\.retention?.end).max()?.duration(since: now) ?? .zero
    // Round up, but not for the hour by which the clocks and the pass may differ.
    let longestDays = Int((longest.wholeMilliseconds + 23 * 3_600_000) / 86_400_000)
    var status = LockStatus(days: hasDefault || longest > .zero ? max(days, longestDays) : 0)
    if let failure = failed.first?.failure {
      status.unlockedBytes = failed.reduce(0) { $0 + $1.segmentBytes }
      status.problem = "\(failed.count) locks cannot be extended: \(failure)"
      status.fails = true
    } else if !hasDefault {
      status.problem = "the bucket has no default retention"
    }
    let known = needed.compactMap { object in object.retention.map { (object.name, $0) } }
    state.withLock { $0.known = Dictionary(known) { $1 } }
    publish(status, onlyLockedBytes: hasDefault ? nil : locked.reduce(0) { $0 + $1.segmentBytes })
  }

  private func publish(_ status: LockStatus, onlyLockedBytes: UInt64?) {
    state.withLock {
      $0.status = status
      $0.onlyLockedBytes = onlyLockedBytes
    }
  }
}

extension SegmentStore {
  /// Extends S3's protection against deletion (Object Lock) to `days` from now, for all uploaded
  /// files that the store still uses, and updates ``BucketStatus/lock``. Call it every six hours.
  /// Does nothing without a bucket.
  ///
  /// - Returns: false if the store has not claimed its bucket yet; call it again soon.
  @discardableResult
  public func extendLocks(days: Int) async throws -> Bool {
    guard let job = uploader?.locks, let bucket = files.bucket?.options.bucket else { return true }
    let isCancelled = Locked(false)
    return try await withTaskCancellationHandler {
      try await remoteReaders.run { [remoteReaders] () throws(SegmentStoreError) in
        try failing {
          try job.run(days: days) { isCancelled.withLock { $0 } || remoteReaders.isClosed }
        }
      }
    } onCancel: {
      isCancelled.withLock { $0 = true }
      bucket.interrupt()
    }
  }
}
