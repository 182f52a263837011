import Base
import Enrollment
import Glibc
import Messages
import RPC
import SegmentStore
import TestScheduling
import TestSupport
import Testing

@testable import SlaveCloud

/// The journal on one slave.
@Suite(.calls, .teardown) struct BlockStoreTests {
  private let clock = ManualClock()
  private let disk = FillableDisk()
  private let slave: ServedSlave
  private let options = CallOptions(timeout: .seconds(120))

  init() throws { slave = try ServedSlave(on: disk, clock: clock) }

  private func block(_ sequence: UInt64) -> SealedBlock {
    let name = BlockName(generation: 1, sequence: sequence, digest: BlockName.digest(of: []))
    return SealedBlock(name: name, bytes: SystemEntropy().bytes(1000))
  }

  private func put(_ blocks: SealedBlock...) async throws {
    let headers = blocks.map { BlockHeader(name: $0.name.bytes, sizeBytes: UInt64($0.bytes.count)) }
    try await put(headers, bytes: blocks.flatMap(\.bytes))
  }

  private func put(_ headers: [BlockHeader], bytes: [UInt8]) async throws {
    let call = try await slave.channel.open(SlaveCloudMethods.putBlocks, options)
    try await call.send(PutBlocksHeader(blocks: headers))
    try await call.send(bulk: bytes)
    try await call.finishSending()
    _ = try await call.receiveOnly()
  }

  private func get(_ key: [UInt8]) async throws -> [UInt8] {
    let call = try await slave.channel.open(SlaveCloudMethods.getBlock, options)
    try await call.sendLast(BlockRequest(key: key))
    let count = try await call.receiveMessage()?.sizeBytes ?? 0
    return try await call.receiveBulk(count: count, maximum: 1000)
  }

  private func list(after key: [UInt8] = []) async throws -> ListBlocksReply {
    try await slave.call(SlaveCloudMethods.listBlocks, BlockRequest(key: key))
  }

  @Test func aLaterArrivalDoesNotBecomeTheFirstRootOfItsKeys() async throws {
    func root(_ sequence: UInt64, keys: UInt8) -> SealedBlock {
      let name = BlockName(
        isRoot: true, generation: 7, sequence: sequence, digest: BlockName.digest(of: [keys]))
      return SealedBlock(name: name, bytes: [1])
    }
    try await put(root(5, keys: 1))
    try await put(root(4, keys: 1), root(6, keys: 1), root(3, keys: 2))
    #expect(try await list().keys.map { BlockName($0)?.sequence } == [3, 5, 6])
  }

  @Test(arguments: ["segments", "segments/\(StoreCopy.journalFolder)"], [false, true])
  func aSlaveWithoutItsFolderFailsUntilItReturns(name: String, isReplaced: Bool) async throws {
    let path = slave.directory.path(name)
    try disk.rename(path, to: slave.directory.path("away"))
    if isReplaced { try disk.createDirectories(path) }
    let calls: [() async throws -> Void] = [
      { _ = try await slave.status() },
      { try await put(block(1)) },
      { try await slave.put([1], named: Array(0..<16)) },
    ]
    for call in calls {
      let error = await #expect(throws: RPCError.self) { try await call() }
      #expect(error?.reason == .storageFailed && error?.message.contains(path) == true)
    }
    try disk.removeTree(path)
    try disk.rename(slave.directory.path("away"), to: path)
    for call in calls { try await call() }
  }

  @Test(arguments: [ESTALE, EIO])
  func aSlaveThatCannotReadFailsUntilItCan(code: Int32) async throws {
    let stored = block(1)
    try await put(stored)
    disk.readError.withLock { $0 = code }
    await #expect(throws: RPCError.self) { try await get(stored.key) }
    let error = await #expect(throws: RPCError.self) { try await slave.status() }
    #expect(error?.reason == .storageFailed)
    disk.readError.withLock { $0 = nil }
    _ = try await slave.status()
    #expect(try await get(stored.key) == stored.bytes)
  }

  @Test func aStoreThatIsReopenedAfterAFailureMayHaveAnotherFolder() async throws {
    disk.isFull = true
    await #expect(throws: (any Error).self) {
      try await slave.service.blocks.put([block(1)], for: nil)
    }
    disk.isFull = false
    let path = slave.service.blocks.segments.directory
    try disk.rename(path, to: slave.directory.path("failed"))
    await #expect(throws: RPCError.self) { try await slave.status() }
    await slave.service.reopen()
    try await put(block(1))
    #expect(try await !slave.status().readOnly)
  }

  @Test func noWriteChangesTheBytesOrTheArrivalOfABlock() async throws {
    let genuine = block(1)
    let forged = block(1)
    let arrival = clock.storedDate
    try await put(genuine)
    clock.advance(seconds: 60)
    try await put(forged, genuine)
    await slave.stop()
    let again = try ServedSlave(in: slave.directory)
    let store = again.service.journalMaintenance.segments.store
    #expect(try await store.read(key: genuine.key) == arrival + genuine.bytes)
    #expect(try await store.read(key: forged.key) == clock.storedDate + forged.bytes)
    #expect(try await again.status().shadows == 0)
  }

  @Test func theRevisionStaysOnlyWhileKeysAreAddedAtTheEnd() async throws {
    let blocks = (1...3).map(block)
    let empty = try await list().revision
    for added in blocks[1...] { try await put(added) }
    #expect(
      try await list(after: blocks[1].key)
        == ListBlocksReply(keys: [blocks[2].key], revision: empty))
    try await put(blocks[0])
    var revisions = [empty, try await list().revision]
    let names = ShadowNames(names: [blocks[1].key])
    try await slave.call(SlaveCloudMethods.deleteShadows, names)
    revisions.append(try await list().revision)
    #expect(try await slave.call(SlaveCloudMethods.restoreShadows, names) == names)
    revisions.append(try await list().revision)
    #expect(try await list().keys == blocks.map(\.key) && Set(revisions).count == 4)
  }

  @Test func aDeletedBlockCanBeReadForFourteenDays() async throws {
    let deleted = block(1)
    try await put(deleted)
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [deleted.key]))
    // A master that is behind sends it again.
    try await put(deleted)
    #expect(try await list().keys == [])
    clock.advance(seconds: 14 * 86_400 - 1)
    #expect(try await slave.keeps(deleted.bytes))
    #expect(try await get(deleted.key) == deleted.bytes)
    clock.advance(seconds: 1)
    #expect(try await !slave.keeps(deleted.bytes))
    #expect(await rpcError { try await get(deleted.key) }?.reason == .noSuchShadow)
  }

  @Test func aScrubTakesARottenBlockOffTheListUntilItIsSentAgain() async throws {
    let rotten = block(1)
    try await put(rotten)
    let before = try await list().revision
    try damageSegments(in: slave.directory.path("segments/journal"), from: 500, every: 10_000)
    await slave.service.maintenance.scrub(steps: 10)
    #expect(try await slave.status().lastFullScrubMilliseconds == 0)
    await slave.service.journalMaintenance.scrub(steps: 10)
    let status = try await slave.status()
    #expect(status.lastFullScrubMilliseconds > 0 && status.scrubFindings == 1)
    let after = try await list()
    #expect(after.keys == [] && after.revision != before)
    try await put(rotten)
    #expect(try await list().keys == [rotten.key])
    #expect(try await get(rotten.key) == rotten.bytes)
  }

  @Test func aDiskTakesBlocksLongerThanShadowsAndAgainAfterItWasFull() async throws {
    disk.freeBytes = 100 << 20
    let name = SystemEntropy().bytes(16)
    #expect(await rpcError { try await slave.put([1], named: name) }?.reason == .diskNearlyFull)
    try await put(block(1))
    disk.isFull = true
    #expect(await rpcError { try await put(block(2)) }?.reason == .diskNearlyFull)
    disk.isFull = false
    try await put(block(2))
    #expect(try await list().keys.count == 2)
  }

  @Test func invalidNamesAndSizesAreRefused() async throws {
    let name = block(1).name.bytes
    for header in [
      BlockHeader(name: [1], sizeBytes: 1), BlockHeader(name: name.map { ~$0 }, sizeBytes: 1),
      BlockHeader(name: name, sizeBytes: .max), BlockHeader(name: name, sizeBytes: 2),
    ] {
      #expect(await rpcError { try await put([header, header], bytes: [1, 2]) } != nil)
    }
    for key in [[], name, name + name + name] {
      #expect(await rpcError { try await get(key) }?.reason == .noSuchShadow)
      #expect(try await list(after: key).keys == [])
    }
  }

  /// The generation of each segment in a folder, which counts its rewrites.
  private func generations(in folder: String) throws -> [UInt8] {
    let path = slave.directory.path(folder)
    return try disk.listDirectory(path).sorted().filter { $0.hasSuffix(".segment") }.map {
      try disk.read("\(path)/\($0)", maximumBytes: 1 << 20)[56]
    }
  }

  private func destroy(_ name: [UInt8]) async throws {
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [name]))
    for job in [slave.service.maintenance, slave.service.journalMaintenance] {
      try await job.segments.trash.expire(until: .max)
    }
  }

  @Test func aPurgeRewritesNoSegmentOfTheJournalForBlocksThatWereDestroyedEarlier() async throws {
    let blocks = (1...200).map { block($0) }
    for block in blocks { try await put(block) }
    try await destroy(blocks[0].key)
    await slave.service.journalMaintenance.compact()
    #expect(try slave.directory.files(containing: blocks[0].bytes).isEmpty)
    #expect(try generations(in: "segments/journal") == [1, 0, 0, 0])
    try await destroy(blocks[80].key)
    #expect(try await !slave.keeps(blocks[80].bytes))
    #expect(try generations(in: "segments/journal") == [1, 1, 0, 0])
  }

  @Test func aPurgeRewritesNoSegmentForTheMarkerOfADeletion() async throws {
    let bodies = (0..<3).map { _ in SystemEntropy().bytes(25_000) }
    let names = (0..<3).map { _ in [0] + SystemEntropy().bytes(15) as [UInt8] }
    for (body, name) in zip(bodies, names) { try await slave.put(body, named: name) }
    try await destroy(names[0])
    #expect(try await !slave.keeps(bodies[0]))
    #expect(try generations(in: "segments") == [1, 0])
  }
}
