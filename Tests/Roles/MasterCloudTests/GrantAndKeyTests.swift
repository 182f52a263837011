import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct GrantAndKeyTests {
  private let harness: MasterHarness
  private let delivered = Locked(KeyRing.master())

  init() async throws {
    let keys = KeySource(.master()) { [delivered] _ in delivered.withLock { $0 } }
    harness = try await MasterHarness(slaves: 3, keys: keys, background: false) { $0.undoDays = 14 }
    try await harness.master.state.fillIndex()
  }

  private func publish(_ ring: KeyRing) async throws {
    delivered.withLock { $0 = ring }
    try await harness.keys.refresh()
    try await harness.master.upkeep.storeInventory()
  }

  private func usage() async -> [UInt64]? {
    await harness.master.leaderReport(erasure: nil)?.usage.map(\.records)
  }

  @Test func aUserWithoutAGrantGetsNothingOnAnyPath() async throws {
    let shared = try await harness.store(SampleObject(1, in: "research"))
    let closed = try await harness.store(SampleObject(2))
    let user = try harness.channel(.imageUser, "north/mu-1")
    #expect(try await user.paths(to: shared) == [])
    try await publish(
      .master(grants: [Grant(collection: "main:research", site: "north", node: "north/mu-1")]))
    #expect(try await user.paths(to: shared) == ReadPath.allCases)
    #expect(try await user.paths(to: closed) == [])
    for other in ["north/mu-2", "south/mu-1"] {
      #expect(try await harness.channel(.imageUser, other).paths(to: shared) == [])
    }
    try await publish(.master())
    #expect(try await user.paths(to: shared) == [])
  }

  @Test func changesDoNotRevealTheUploadsOfASiteThatSharesNothing() async throws {
    _ = try await SampleObject(1).put(on: harness.channel(.imageOwner, "north/mo-1"))
    let user = try harness.channel(.imageUser, "north/mu-1")
    let first = try await user.collect(MasterCloudMethods.streamChanges, .init())
    _ = try await harness.store(SampleObject(2))
    let next = try await user.collect(
      MasterCloudMethods.streamChanges, .init(position: first.last?.position))
    #expect(next.flatMap(\.changes) == [] && next.last?.files == 1)
  }

  @Test func aClosedKeyRefusesNewRowsAndLosesRewrappedOnes() async throws {
    let object = try await harness.store(SampleObject(1))
    try await publish(.master(versions: 2, closed: [.image(CollectionName(site: "main"))]))
    #expect(await rpcError { try await harness.store(SampleObject(2)) }?.reason == .keyClosed)
    #expect(await rpcError { try await harness.owner.remove(object) }?.reason == .keyClosed)
    for done in 0...3 {
      #expect(await usage() == [UInt64(3 - done)])
      let outdated = try await harness.owner.rows(.outdated(Empty()))
      #expect(outdated.count == 3 - done)
      try await harness.owner.commit(outdated.prefix(1).map(\.rewrapped))
    }
    #expect(try await harness.user.paths(to: object) == ReadPath.allCases)
  }

  @Test func aClosedIndexKeyLosesItsCodesAlsoThoseOfRemovedFiles() async throws {
    let object = try await harness.store(SampleObject(1))
    try await harness.owner.remove(object)
    try await publish(.master(versions: 2, closed: [.index]))
    #expect(await rpcError { try await harness.store(SampleObject(2)) }?.reason == .keyClosed)
    for version: UInt32 in 1...2 {
      let outdated = try await harness.owner.ask(
        MasterCloudMethods.listRecords, .init(selection: .outdated(Empty())))
      #expect(outdated.records.map(\.pictures) == [object.record.pictures])
      let recoded = object.recoding(MaskedCode(test: 0, keyVersion: version))
      try await harness.owner.ask(MasterCloudMethods.setCodes, .init(objects: [recoded]))
      #expect(await usage() == [UInt64(2 - version)])
    }
  }

  @Test func rewrappedThresholdsNeedOnlyTheNewKey() async throws {
    let objects = try await [harness.store(SampleObject(1)), harness.store(SampleObject(2))]
    try await harness.owner.remove(objects[1])
    try await publish(.master(thresholds: 1...2, closed: [.threshold]))
    let blocks = try await harness.master.journal.status().blocks
    #expect(await usage() == [2 + blocks])
    try await harness.master.upkeep.rewrapThresholds()
    #expect(await usage() == [blocks])
    try await harness.master.journal.checkpointIfDue(at: SystemClock().wallTime())
    #expect(await usage() == [0])
    let again = try await harness.restart(keys: .unchanging(.master(thresholds: 2...2))) {
      $0.undoDays = 14
    }
    try await again.owner.remove(objects[1], files: [])
    for object in objects { #expect(try await again.user.paths(to: object) == ReadPath.allCases) }
  }
}
