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

  private func reseal(_ request: ResealImageRequest) async -> Reason? {
    await rpcError { try await harness.owner.ask(MasterCloudMethods.resealImage, request) }?.reason
  }

  private func usage() async -> [UInt64]? {
    await harness.master.leaderReport(erasure: nil)?.usage.map(\.records)
  }

  @Test func aUserWithoutAGrantGetsNothingOnAnyPath() async throws {
    let shared = try await harness.store(TestImage(1, in: "research"))
    let closed = try await harness.store(TestImage(2))
    let user = try harness.channel(.imageUser, "north/mu-1")
    #expect(try await user.paths(to: shared) == [])
    try await publish(
      .master(grants: [Grant(collection: "mo-1:research", site: "north", node: "north/mu-1")]))
    #expect(try await user.paths(to: shared) == ReadPath.allCases)
    #expect(try await user.paths(to: closed) == [])
    for other in ["north/mu-2", "south/mu-1"] {
      #expect(try await harness.channel(.imageUser, other).paths(to: shared) == [])
    }
    try await publish(.master())
    #expect(try await user.paths(to: shared) == [])
  }

  @Test func changesDoNotRevealTheUploadsOfAnOwnerThatSharesNothing() async throws {
    _ = try await TestImage(1).put(on: harness.channel(.imageOwner, "north/mo-1"))
    let user = try harness.channel(.imageUser, "north/mu-1")
    let first = try await user.collect(MasterCloudMethods.streamChanges, .init())
    _ = try await harness.store(TestImage(2))
    let next = try await user.collect(
      MasterCloudMethods.streamChanges, .init(position: first.last?.position))
    #expect(next.flatMap(\.changes) == [] && next.last?.images == 1)
  }

  @Test(arguments: [KeyName.index, .image(CollectionName(owner: "mo-1"))])
  func aClosedKeyRefusesNewRecordsAndLosesResealedOnes(key: KeyName) async throws {
    var image = try await harness.store(TestImage(1))
    try await publish(.master(versions: 2, closed: [key]))
    #expect(await rpcError { try await harness.store(TestImage(2)) }?.reason == .keyClosed)
    #expect(await reseal(image.resealing()) == .keyClosed)
    #expect(await usage() == [1])
    let request = image.resealing {
      $0.imageKeyVersion = 2
      $0.pictures[0].code?.indexKeyVersion = 2
    }
    for _ in 0..<2 { #expect(await reseal(request) == nil) }
    #expect(await reseal(image.resealing()) == .recordChanged)
    #expect(await usage() == [0])
    #expect(try await !harness.user.paths(to: image).contains(.search))
    image.record = try #require(request.record)
    #expect(try await harness.user.paths(to: image) == ReadPath.allCases)
  }

  @Test func rewrappedThresholdsNeedOnlyTheNewKey() async throws {
    let images = try await [harness.store(TestImage(1)), harness.store(TestImage(2))]
    #expect(try await harness.owner.delete(images[1].removal))
    try await publish(.master(thresholds: 1...2, closed: [.threshold]))
    #expect(await usage() == [2])
    try await harness.master.upkeep.rewrapThresholds()
    #expect(await usage() == [0])
    let again = try await harness.restart(keys: .unchanging(.master(thresholds: 2...2))) {
      $0.undoDays = 14
    }
    try await again.owner.ask(MasterCloudMethods.restoreImage, images[1].removal)
    for image in images { #expect(try await again.user.paths(to: image) == ReadPath.allCases) }
  }
}
