import Base
import Enrollment
import Messages
import RPC
import SegmentStore
import TestScheduling
import TestSupport
import Testing

@testable import SlaveCloud

/// What a master's key can do to a slave.
@Suite(.calls, .teardown) struct StolenMasterTests {
  private let body = Array("the bytes of a shadow".utf8)
  private let id = [UInt8](repeating: 1, count: 16)

  private func name(of id: [UInt8], site: String = "main") -> [UInt8] {
    ShadowName(id: ObjectID(id)!, site: site, slave: "scs-1").make()
  }

  @Test func aDeletedShadowIsKeptForFourteenDaysDespiteRestartsAndPurges() async throws {
    let clock = ManualClock()
    let name = name(of: id)
    var slave = try ServedSlave(clock: clock)
    try await slave.put(body, named: name)
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [name]))
    #expect(await rpcError { try await slave.put([1], named: name) }?.reason == .shadowNameTaken)
    clock.advance(seconds: 14 * 86_400 - 1)
    await slave.stop()
    clock.advance(seconds: 1000 * 86_400)
    slave = try ServedSlave(in: slave.directory, clock: clock)
    let status = try await slave.call(SlaveCloudMethods.slaveStatus, Empty())
    #expect((status.shadows, status.storedBytes, status.deletedShadows) == (0, 0, 1))
    #expect(try await slave.call(SlaveCloudMethods.listShadows, ListShadowsRequest()).names == [])
    // A repeated deletion does not change the time.
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [name]))
    #expect(try await slave.keeps(body))
    clock.advance(seconds: 1)
    #expect(try await !slave.keeps(body))
    #expect(try await slave.call(SlaveCloudMethods.slaveStatus, Empty()).deletedShadows == 0)
  }

  @Test func aRestoredShadowDoesNotExpire() async throws {
    let clock = ManualClock()
    let names = [name(of: id)]
    let slave = try ServedSlave(clock: clock)
    try await slave.put(body, named: names[0])
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: names))
    let prefix = ListShadowsRequest(prefixes: [Array(names[0].prefix(8))])
    #expect(try await slave.call(SlaveCloudMethods.listShadows, prefix).names == names)
    #expect(
      try await slave.call(SlaveCloudMethods.restoreShadows, .init(names: names)).names == names)
    clock.advance(seconds: 100 * 86_400)
    await slave.stop()
    #expect(try await ServedSlave(in: slave.directory, clock: clock).keeps(body))
  }

  private func slaveWithDeletion(_ clock: ManualClock, on disk: any Disk = SystemDisk())
    async throws -> ServedSlave
  {
    let slave = try ServedSlave(on: disk, clock: clock)
    try await slave.put(body, named: id)
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [id]))
    return slave
  }

  @Test func aMarkerThatHasLostItsTombstoneCountsOnceAndGoesWithTheNewerOne() async throws {
    let slave = try ServedSlave()
    try await slave.put(body, named: id)
    let store = slave.service.maintenance.segments.store
    for time in [5, 9] as [UInt64] {
      let marker = StoredKey.deletion(of: id, runningSeconds: time)
      _ = try await store.append(key: marker.bytes, payload: [0])
    }
    let trash = Trash(in: store)
    #expect(trash.period == 9...9)
    #expect(trash.totals.sizeBytes == store.statistics().liveSizeBytes)
    #expect(try await trash.restore([id]) == [id])
    #expect(trash.period == nil)
    #expect(!Trash(in: store).contains(id))
  }

  @Test(arguments: [1971, 2069] as [UInt64], [false, true])
  func noDateChangesTheDelay(year: UInt64, losesItsClock: Bool) async throws {
    let first = try await slaveWithDeletion(ManualClock())
    await first.stop()
    if losesItsClock {
      try SystemDisk().remove(first.directory.path("segments/journal/store.note"))
    }
    let clock = ManualClock(wallMilliseconds: (year - 1970) * 365 * 86_400_000)
    let slave = try ServedSlave(in: first.directory, clock: clock)
    clock.advance(seconds: 14 * 86_400 - 1)
    #expect(try await slave.keeps(body))
    let status = try await slave.status()
    #expect(status.runningSeconds - status.oldestDeletionSeconds == 14 * 86_400 - 1)
    clock.advance(seconds: 1)
    #expect(try await !slave.keeps(body))
    #expect(try await slave.status().oldestDeletionSeconds == 0)
  }

  @Test func neitherAFullDiskNorTheTimeOverridesAnAlarmAboutLoss() async throws {
    let clock = ManualClock()
    let disk = FillableDisk()
    let slave = try await slaveWithDeletion(clock, on: disk)
    disk.freeBytes = 0
    #expect(try await slave.keeps(body))
    slave.audit.isHolding.withLock { $0 = true }
    clock.advance(seconds: 100 * 86_400)
    #expect(try await slave.keeps(body))
    slave.audit.isHolding.withLock { $0 = false }
    #expect(try await !slave.keeps(body))
  }

  @Test func massDeletionRaisesAnAlarmEvenIfItIsSlow() async throws {
    let slave = try ServedSlave()
    for number in 1...25 {
      let name = name(of: id, site: "site-\(number)")
      try await slave.put(body, named: name)
      try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [name]))
      #expect(slave.audit.events.count(where: \.isAlarm) == (number < 20 ? 0 : 1))
    }
  }

  @Test func deletionsAreListedWhoeverSentTheMarkAndAGapRequestsAnAudit() async throws {
    let slave = try ServedSlave()
    try await slave.put(body, named: id)
    try await slave.call(SlaveCloudMethods.keepMark, MasterMark(appliedIndex: 7), on: slave.other)
    let before = try await slave.status().instance
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [id]))
    let request = ListShadowsRequest(limit: 1, deleted: true)
    #expect(try await slave.call(SlaveCloudMethods.listShadows, request).names == [id])
    #expect(try await slave.status().instance == before)

    let flood = repeatElement(name(of: id), count: 200_000)
    slave.service.deletions.withLock { $0.add(flood) }
    #expect(try await slave.call(SlaveCloudMethods.listShadows, request).hasGap)
    let after = try await slave.status().instance
    #expect(after != before)
    #expect(try await slave.call(SlaveCloudMethods.listShadows, request).hasGap)
    #expect(try await slave.status().instance == after, "one audit covers the gap")
  }

  @Test func theMarkAndThePowerOfAThiefEndWithItsRevocation() async throws {
    var slave = try ServedSlave()
    let forged = MasterMark(generation: 900, appliedIndex: 1 << 60)
    let honest = MasterMark(appliedIndex: 7)
    try await slave.call(SlaveCloudMethods.keepMark, forged, on: slave.other)
    await slave.stop()
    slave = try ServedSlave(in: slave.directory)
    try await slave.call(SlaveCloudMethods.keepMark, honest)
    #expect(try await slave.call(SlaveCloudMethods.slaveStatus, Empty()).mark == forged)

    slave.service.follow(slave.authority.bulletin(voters: ["mcs-1"]))
    slave.service.follow(slave.authority.bulletin(voters: ["mcs-0", "mcs-1"]))
    #expect(try await slave.call(SlaveCloudMethods.slaveStatus, Empty()).markIsVoid)
    slave.service.follow(slave.authority.bulletin(voters: ["mcs-1"]))
    try await slave.call(SlaveCloudMethods.keepMark, honest)
    let refusals = await [
      rpcError { try await slave.call(SlaveCloudMethods.keepMark, forged, on: slave.other) },
      rpcError { try await slave.call(SlaveCloudMethods.deleteShadows, .init(), on: slave.other) },
      rpcError { try await slave.call(SlaveCloudMethods.restoreShadows, .init(), on: slave.other) },
    ]
    #expect(refusals.allSatisfy { $0?.reason == .notAVoter })
    let status = try await slave.call(SlaveCloudMethods.slaveStatus, Empty())
    #expect(status.mark == honest && !status.markIsVoid)
  }
}
