import Base
import Enrollment
import Foundation
import Logging
import Messages
import RPC
import RPCTesting
import SegmentStore
import TestScheduling
import TestSupport
import Testing

@testable import SlaveCloud

@Suite(.calls, .teardown) struct SlaveServiceTests {
  private let options = CallOptions(timeout: .seconds(120))
  private let directory: TemporaryDirectory

  init() throws { directory = try TemporaryDirectory("slave") }

  static var configuration: SegmentStoreConfiguration {
    var configuration = SegmentStoreConfiguration()
    configuration.maximumSegmentSizeBytes = 64 << 10
    return configuration
  }

  static var settings: MaintenanceConfiguration {
    var settings = MaintenanceConfiguration()
    settings.scrubBytesPerSecond = 0
    settings.compactionBytesPerSecond = 0
    return settings
  }

  private func segments(
    on disk: any Disk = SystemDisk(), _ log: CapturedLog
  ) throws -> (ReopenableStore, SegmentMaintenance) {
    let segments = try ReopenableStore(
      directory: directory.path("segments"), disk: disk, configuration: Self.configuration,
      logger: log.logger)
    _ = Teardown { await segments.stop() }
    return (segments, maintenance(of: segments, log))
  }

  private func maintenance(
    of segments: ReopenableStore, scrubBytesPerSecond: Int = 0, _ log: CapturedLog
  ) -> SegmentMaintenance {
    var settings = Self.settings
    settings.scrubBytesPerSecond = scrubBytesPerSecond
    return SegmentMaintenance(
      segments: segments, configuration: settings, workers: Workers(logger: log.logger),
      running: RunningClock(in: segments.store, lastDeletion: nil, clock: SystemClock()), audit: nil
    )
  }

  private func name(_ number: Int) -> [UInt8] {
    [UInt8](repeating: 0, count: 12) + withUnsafeBytes(of: UInt32(number).bigEndian) { Array($0) }
  }

  private func fill(_ store: SegmentStore, _ numbers: Range<Int>) async throws {
    for number in numbers {
      _ = try await store.append(
        key: name(number), payload: [UInt8](repeating: UInt8(number & 255), count: 10_000))
    }
  }

  private func damage(_ path: String, at offset: UInt64) throws {
    let file = try FileHandle(forUpdating: URL(fileURLWithPath: path))
    try file.seek(toOffset: offset)
    let byte = try #require(try file.read(upToCount: 1)).first!
    try file.seek(toOffset: offset)
    try file.write(contentsOf: Data([byte ^ 4]))
    try file.close()
  }

  @Test func scrubbingFindsDamagedShadowsAndContinuesAfterARestart() async throws {
    let log = CapturedLog()
    var (segments, maintenance) = try segments(log)
    try await fill(segments.store, 0..<300)
    #expect(await maintenance.scrub(steps: 10_000))
    let first = segments.scrub.withLock { $0 }
    #expect(first.progress.lastFullAt != nil && first.badNames == [])
    #expect(first.progress.sizeBytes >= 3_000_000 && first.progress.position == .start)
    // Damage the 7th segment. The scrub stops before it, and another process continues.
    try damage(directory.path("segments/0000000000000007.segment"), at: 20_000)
    #expect(await maintenance.scrub(steps: 3))
    let half = segments.scrub.withLock { $0.progress }
    #expect(half.position.segmentIdentifier == 4 && half.position != .start)
    await segments.stop()
    (segments, maintenance) = try self.segments(log)
    #expect(segments.report.hintedSegments > 40 && segments.report.damages == [])
    let saved = try await segments.store.scrubProgress()
    #expect(saved == half)
    segments.scrub.withLock { $0.progress = saved }
    #expect(await maintenance.scrub(steps: 10_000))
    let second = segments.scrub.withLock { $0 }
    #expect(second.badNames.count == 1 && second.lastFindings == 1)
    #expect(second.progress.lastFullAt == half.passStartedAt)
    let bad = try #require(second.badNames.first)
    await #expect(throws: SegmentStoreError.self) { try await segments.store.read(key: bad) }
    #expect(log.contains("scrubbing found damage"))
  }

  /// A pass continues without a pause, ends, and is not due again.
  @Test func aScrubPassRunsInSteps() async throws {
    let (segments, off) = try segments(CapturedLog())
    try await fill(segments.store, 0..<100)
    #expect(await !off.scrubIfDue(steps: 3))
    #expect(segments.scrub.withLock { $0.progress } == ScrubProgress())
    let maintenance = maintenance(of: segments, scrubBytesPerSecond: 1 << 40, CapturedLog())
    var rounds = 0
    while await maintenance.scrubIfDue(steps: 3) { rounds += 1 }
    #expect(rounds >= 5)
    let progress = segments.scrub.withLock { $0.progress }
    #expect(progress.position == .start && progress.lastFullAt != nil)
    #expect(progress.sizeBytes >= 1_000_000)
    #expect(await !maintenance.scrubIfDue(steps: 3))
    #expect(segments.scrub.withLock { $0.progress } == progress)
    // A closed store cannot be read, so there is no reason to retry at once.
    await segments.stop()
    segments.scrub.withLock { $0.progress.lastFullAt = nil }
    #expect(await !maintenance.scrubIfDue(steps: 3))
  }

  @Test func aStoreThatRanOutOfSpaceReopensOnceThereIsSpace() async throws {
    let disk = FillableDisk()
    let (segments, _) = try segments(on: disk, CapturedLog())
    try await fill(segments.store, 0..<10)
    disk.isFull = true
    await #expect(throws: SegmentStoreError.self) { try await fill(segments.store, 10..<11) }
    guard case .readOnly(let reason) = segments.store.status else {
      Issue.record("\(segments.store.status)")
      return
    }
    #expect(reason.diskError?.code == ENOSPC)
    await segments.reopenIfSpaceIsFree(1 << 30)
    #expect(segments.store.status != .readWrite)
    disk.isFull = false
    await segments.reopenIfSpaceIsFree(1 << 30)
    #expect(segments.store.status == .readWrite)
    try await fill(segments.store, 10..<20)
    for number in 0..<20 {
      #expect(try await segments.store.read(key: name(number))?.count == 10_000)
    }
    await segments.stop()
    // A stopped store stays closed.
    #expect(await !segments.reopen() || segments.store.status == .readWrite)
    await #expect(throws: SegmentStoreError.closed) { try await segments.store.read(key: name(1)) }
  }

  @Test func compactionFreesTheSpaceOfDeletedShadows() async throws {
    let (segments, maintenance) = try segments(CapturedLog())
    try await fill(segments.store, 0..<200)
    for number in 0..<180 { try await segments.store.delete(key: name(number)) }
    let before = segments.store.statistics()
    await maintenance.compact()
    let after = segments.store.statistics()
    #expect(after.totalSizeBytes < before.totalSizeBytes / 4, "\(before) \(after)")
    for number in 180..<200 {
      #expect(try await segments.store.read(key: name(number))?.count == 10_000)
    }
  }

  @Test func aSlaveReportsDamagedShadows() async throws {
    let slave = try ServedSlave(EventLoopGroup(count: 1))
    let directory = slave.directory
    let channel = slave.channel
    for number in 0..<20 {
      try await slave.put(
        [UInt8](repeating: UInt8(number), count: 10_000), named: name(number))
    }
    try damage(directory.path("segments/0000000000000001.segment"), at: 15_000)
    let call = try await channel.open(SlaveCloudMethods.getShadow, options)
    try await call.sendLast(GetShadowRequest(names: [name(1)]))
    await #expect(throws: RPCError.self) { _ = try await call.receiveMessage() }
    let list = ListShadowsRequest(limit: 10, bad: true)
    #expect(
      try await channel.unary(SlaveCloudMethods.listShadows, list, options).names == [name(1)])
    let status = try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
    #expect(status.badShadows == 1 && status.damages == 1 && status.shadows == 20)
    let deletion = ShadowNames(names: [name(1)])
    try await slave.call(SlaveCloudMethods.deleteShadows, deletion)
    #expect(try await channel.unary(SlaveCloudMethods.listShadows, list, options).names == [])
  }

  /// The disk may answer slowly, and other calls share the event loop.
  @Test func freeSpaceIsReadOutsideTheEventLoop() async throws {
    let group = EventLoopGroup(count: 1)
    let asked = Locked(0)
    let askedOnLoop = Locked(0)
    let disk = FillableDisk {
      asked.withLock { $0 += 1 }
      if group.loops[0].inLoop { askedOnLoop.withLock { $0 += 1 } }
    }
    disk.freeBytes = 3 << 30
    let slave = try ServedSlave(on: disk, group)
    try await slave.put([1, 2, 3], named: name(1))
    let status = try await slave.channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
    #expect(status.freeBytes == 3 << 30 && status.shadows == 1)
    #expect(asked.withLock { $0 } == 2)
    #expect(askedOnLoop.withLock { $0 } == 0)
  }

  @Test func aRequestedScrubPassRunsAlthoughNoneIsDue() async throws {
    let (segments, _) = try segments(CapturedLog())
    try await fill(segments.store, 0..<20)
    let maintenance = maintenance(of: segments, scrubBytesPerSecond: 1 << 40, CapturedLog())
    while await maintenance.scrubIfDue(steps: 100) {}
    let lastFull = segments.scrub.withLock { $0.progress.lastFullAt }
    let first = try #require(lastFull)
    let earlier = first - Duration.seconds(1)
    segments.scrub.withLock { $0.progress.lastFullAt = earlier }
    #expect(await !maintenance.scrubIfDue(steps: 100))
    #expect(segments.scrub.withLock { $0.progress.lastFullAt } == earlier)
    segments.scrub.withLock { $0.isRequested = true }
    while await maintenance.scrubIfDue(steps: 100) {}
    let second = segments.scrub.withLock { $0.progress.lastFullAt } ?? Timestamp.earliest
    #expect(second >= first)
    #expect(segments.scrub.withLock { !$0.isRequested })
  }

  @Test func aScrubIsFastEnoughForItsPeriod() async throws {
    let (segments, _) = try segments(CapturedLog())
    _ = try await segments.store.append(key: name(1), payload: SystemEntropy().bytes(7 * 86_400))
    #expect(maintenance(of: segments, scrubBytesPerSecond: 1, CapturedLog()).scrubRate == 2)
    #expect(maintenance(of: segments, scrubBytesPerSecond: 9, CapturedLog()).scrubRate == 9)
  }
}
