import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct SeveralFilesTests {
  /// Its files cross stripes and windows.
  private let contents = [70, 300_000, 3 << 20, 2 << 20, 5000].map { SystemEntropy().bytes($0) }
  private let object: SampleObject
  private var ids: [[UInt8]] { object.record.files.map(\.fileID) }

  init() { object = SampleObject(seed: 1, contents: contents) }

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
        file.record.files[0].sealed == SampleObject.description(number)
      else { continue }
      numbers.append(number)
    }
    return numbers
  }

  private func erase(_ numbers: [Int], _ harness: MasterHarness, order: UInt64? = nil) async throws
  {
    let named = numbers.map { ids[$0] }
    let erase = EraseFiles(
      fileIDs: named, removedUntilMilliseconds: .max >> 1,
      order: order.map { ErasureOrder(number: $0, site: "main", subjectIDs: named) })
    try await harness.master.log.propose(.eraseFiles(erase)).check()
  }

  @Test func anObjectWithErasedFilesIsRepairedUntilItIsWrittenAnew() async throws {
    let harness = try await harness()
    _ = try await object.put(on: harness.owner)
    #expect(await intact(harness) == [0, 1, 2, 3, 4])
    try await erase([1, 4], harness, order: 1)
    let before = try #require(try await harness.master.state.object(object.objectID))
    let holders = before.placements.map { place in harness.slaves.first { $0.node == place.slave }!
    }
    await holders[0].kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    for holder in holders[1...2] { await holder.kill() }
    #expect(await intact(harness) == [0, 2, 3])
    #expect(try await harness.status().files == 3)
  }

  @Test func lostFilesAreCountedAndNotCalledStored() async throws {
    let harness = try await harness()
    _ = try await harness.store(object)
    for slave in harness.slaves { await slave.kill() }
    try await harness.master.poller.poll()
    try await harness.repairRound()
    #expect(try await harness.status().repair?.lostFiles == 5)
    #expect(
      try await harness.owner.ask(MasterCloudMethods.hasFiles, .init(names: [ids[1]])).stored == [
        false
      ])
    let listed = try await harness.owner.ask(MasterCloudMethods.listFiles, .init())
    #expect(listed.records.flatMap(\.files).map(\.fileID) == ids)
  }

  @Test func anObjectGoesWithItsLastFile() async throws {
    let harness = try await harness()
    _ = try await object.put(on: harness.owner)
    try await harness.owner.remove(object, files: [0, 1])
    var status = try await harness.status()
    #expect((status.files, status.removedFiles) == (3, 2))
    // Its only picture belongs to a removed file.
    let search = SearchCodesRequest(codes: [MaskedCode(test: 0)], count: 5)
    let call = try await harness.user.open(
      MasterCloudMethods.searchCodes, CallOptions(timeout: .seconds(300)))
    try await call.sendLast(search)
    #expect(try await call.receiveMessage() == nil)
    // Without an order only removed files expire.
    try await erase([0, 1, 2], harness)
    try await harness.owner.remove(object, files: [])
    #expect(await intact(harness) == [2, 3, 4])
    try await erase([2, 3, 4], harness, order: 1)
    status = try await harness.status()
    #expect(
      (status.files, status.removedFiles, status.fileBytes, status.shadows) == (0, 0, 0, 0))
    // Its instances stay out.
    var again = SampleObject(2)
    again.record.files[0].instanceToken = object.record.files[2].instanceToken
    #expect(await rpcError { try await harness.store(again) }?.reason == .instanceErased)
  }

  @Test func anObjectWithFalseOrTakenFilesIsRefused() async throws {
    let harness = try await harness()
    let changes: [(inout ObjectRecord) -> Void] = [
      { $0.fileCount = 4 }, { $0.partBytes[0] += 1 }, { $0.partBytes.removeLast() },
      { $0.files[1].number = 0 },
      { $0.files[1].salt = [] }, { $0.files[1].erased = true }, { $0.pictures[0].file = 5 },
      { $0.files[1].fileID = $0.objectID },
    ]
    for change in changes {
      var wrong = object
      change(&wrong.record)
      let error = await #expect(throws: RPCError.self) { try await wrong.put(on: harness.owner) }
      #expect(error?.code == .invalidArgument)
    }
    _ = try await object.put(on: harness.owner)
    var twice = SampleObject(2, files: 2)
    twice.record.files[1].fileID = twice.fileID
    for other in [twice, object.copy(3)] {
      #expect(await rpcError { try await harness.store(other) }?.reason == .instanceExists)
    }
    #expect(await intact(harness) == [0, 1, 2, 3, 4])
  }
}
