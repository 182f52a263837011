import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct PackTests {
  /// Its files cross stripes and windows.
  private let contents = [70, 300_000, 3 << 20, 2 << 20, 5000].map { SystemEntropy().bytes($0) }
  private var pack = TestImage(seed: 1, bytes: 16)
  private let ids: [[UInt8]]

  init() {
    let random = SystemEntropy()
    let parts =
      contents.indices.map { FileDescription(sealedTags: [UInt8($0)]).encoded() } + contents
    ids = contents.map { _ in random.bytes(16) }
    pack.sealed = parts.reduce([], +)
    pack.record.sealedBytes = UInt64(pack.sealed.count)
    pack.record.sealedTag = contents[4].suffix(16)
    pack.record.tokens = StudyTokens(study: random.bytes(16), series: random.bytes(16))
    (pack.record.fileCount, pack.record.partBytes) = (5, parts.map { UInt32($0.count) })
    pack.record.files = zip(UInt32(0)..., ids).map {
      ObjectFile(number: $0, objectID: $1, instanceToken: random.bytes(16), salt: random.bytes(16))
    }
  }

  private func harness() async throws -> MasterHarness {
    try await MasterHarness(
      slaves: 5, sharing: Sharing(threshold: 2, shadowCount: 4), background: false
    ) {
      RepairTests.repairAtOnce(&$0)
      $0.undoDays = 14
    }
  }

  /// The numbers of the files that come back.
  private func intact(_ harness: MasterHarness) async -> [Int] {
    var numbers: [Int] = []
    for (number, id) in ids.enumerated() {
      guard let file = try? await fetch(id, on: harness.user), file.bytes == contents[number],
        file.record.packedFile?.sealed?.sealedTags == [UInt8(number)]
      else { continue }
      numbers.append(number)
    }
    return numbers
  }

  private func erase(_ numbers: [Int], _ harness: MasterHarness, order: UInt64? = nil) async throws
  {
    let named = numbers.map { ids[$0] }
    let erase = EraseFiles(
      objectIDs: named, removedUntilMilliseconds: .max >> 1,
      order: order.map { ErasureOrder(number: $0, site: "main", objectIDs: named) },
      completesOrder: true)
    try await harness.master.log.propose(.eraseFiles(erase)).check()
  }

  @Test func repairSkipsAnErasedFileAndRebuildsTheOthers() async throws {
    let harness = try await harness()
    _ = try await pack.put(on: harness.owner)
    #expect(await intact(harness) == [0, 1, 2, 3, 4])
    try await erase([1, 4], harness, order: 1)
    let before = try #require(try await harness.master.state.image(pack.record.objectID))
    let holders = before.placements.map { place in harness.slaves.first { $0.node == place.slave }!
    }
    await holders[0].kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    for holder in holders[1...2] { await holder.kill() }
    #expect(await intact(harness) == [0, 2, 3])
    #expect(try await harness.status().images == 3)
  }

  @Test func aPackGoesWithItsLastFile() async throws {
    let harness = try await harness()
    _ = try await pack.put(on: harness.owner)
    for id in ids[..<2] {
      try await harness.owner.ask(MasterCloudMethods.deleteImage, .init(objectID: id))
    }
    var status = try await harness.status()
    #expect((status.images, status.removedImages) == (3, 2))
    // Its only picture belongs to a removed file.
    let search = SearchCodesRequest(codes: [MaskedCode(test: 0)], count: 5)
    let call = try await harness.user.open(
      MasterCloudMethods.searchCodes, CallOptions(timeout: .seconds(300)))
    try await call.sendLast(search)
    #expect(try await call.receiveMessage() == nil)
    // Without an order only removed files expire.
    try await erase([0, 1, 2], harness)
    #expect(
      try await !harness.owner.ask(MasterCloudMethods.restoreImage, .init(objectID: ids[0])).existed
    )
    #expect(await intact(harness) == [2, 3, 4])
    try await erase([2, 3, 4], harness, order: 1)
    status = try await harness.status()
    #expect(
      (status.images, status.removedImages, status.imageBytes, status.shadows) == (0, 0, 0, 0))
    // Its instances stay out.
    await #expect(throws: RPCError.self) { try await pack.put(on: harness.owner) }
  }

  @Test func aPackWithFalseOrTakenFilesIsRefused() async throws {
    let harness = try await harness()
    let changes: [(inout ObjectRecord) -> Void] = [
      { $0.fileCount = 4 }, { $0.partBytes[0] += 1 }, { $0.partBytes.removeLast() },
      { $0.files[1].objectID = $0.files[0].objectID }, { $0.files[1].number = 0 },
      { $0.files[1].salt = [] }, { $0.files[1].erased = true }, { $0.pictures[0].frame = 5 },
      { $0.packID = $0.objectID }, { $0.files[1].objectID = $0.objectID },
    ]
    for change in changes {
      var wrong = pack
      change(&wrong.record)
      let error = await #expect(throws: RPCError.self) { try await wrong.put(on: harness.owner) }
      #expect(error?.code == .invalidArgument)
    }
    _ = try await pack.put(on: harness.owner)
    var (other, single) = (pack, TestImage(seed: 2, bytes: 99))
    (other.record.objectID, single.record.objectID) = (single.record.objectID, ids[2])
    let error = await #expect(throws: RPCError.self) { try await other.put(on: harness.owner) }
    #expect(error?.reason == .instanceExists)
    #expect(try await single.put(on: harness.owner).existed)
    #expect(await intact(harness) == [0, 1, 2, 3, 4])
  }
}
