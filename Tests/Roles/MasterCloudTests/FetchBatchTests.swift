import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Several objects in one call.
@Suite(.calls, .teardown) struct FetchBatchTests {
  private func fetch(_ objects: [SampleObject], from harness: MasterHarness) async throws
    -> [[UInt8]]
  {
    let call = try await harness.user.open(
      MasterCloudMethods.fetchFiles, CallOptions(timeout: .seconds(300)))
    try await call.sendLast(FetchFilesRequest(fileIDs: objects.map(\.fileID)))
    let files = try #require(await call.receiveMessage()).records.flatMap(\.files)
    #expect(files.map(\.fileID) == objects.prefix(files.count).map(\.fileID))
    var bodies: [[UInt8]] = []
    for file in files {
      bodies.append(try await call.receiveBulk(count: file.sealedBytes, maximum: 1 << 26))
    }
    #expect(try await call.receive() == nil)
    return bodies
  }

  private func destroy(_ count: Int, of object: SampleObject, in harness: MasterHarness)
    async throws
    -> [ShadowPlacement]
  {
    let places = try #require(try await harness.master.state.object(object.objectID)).placements
    for place in places.prefix(count) {
      let slave = try #require(harness.slaves.first { $0.node == place.slave })
      try await slave.destroy(place.name)
    }
    return Array(places.prefix(count))
  }

  @Test func anAnswerEndsBeforeTheFirstObjectThatFailsOrDoesNotFit() async throws {
    let harness = try await RepairTests.harness(
      slaves: 3, sharing: Sharing(threshold: 2, shadowCount: 3))
    let small = try await RepairTests.put(4, on: harness)
    let large = try await RepairTests.put(2, on: harness, bytes: 3 << 20, seed: 2)
    let absent = SampleObject(99)
    let sealed = small.map(\.sealed)
    #expect(try await fetch(small, from: harness) == sealed)
    #expect(try await fetch([small[0], absent, small[1]], from: harness) == [sealed[0]])
    #expect(await rpcError { try await fetch([absent] + small, from: harness) }?.code == .notFound)
    let mixed = [small[0], large[0], small[1], large[1]]
    #expect(try await fetch(mixed, from: harness) == mixed.prefix(3).map(\.sealed))
    let many = Array(repeating: small[0], count: 100)
    #expect(try await fetch(many, from: harness).count == FetchBatch.maximumFiles)
    #expect(await rpcError { try await fetch([], from: harness) }?.code == .invalidArgument)

    _ = try await destroy(2, of: small[2], in: harness)
    #expect(try await fetch(small, from: harness) == Array(sealed[..<2]))
    let lost = await rpcError { try await fetch(Array(small[2...]), from: harness) }
    #expect(lost?.reason == .notEnoughShadows)
  }

  @Test func onlyTheMissingShadowOfABatchCountsAsBad() async throws {
    let harness = try await RepairTests.harness(
      slaves: 3, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await RepairTests.put(5, on: harness)
    let place = try await destroy(1, of: objects[2], in: harness)[0]
    // A third of the fetches do not ask that slave.
    for _ in 0..<30 { #expect(try await fetch(objects, from: harness) == objects.map(\.sealed)) }
    #expect(harness.master.reader.bad.all == [place.slave: [place.name]])
  }

  @Test func aSilentSlaveGetsOneCallAndDelaysNoObjectForLong() async throws {
    let authority = try TestAuthority()
    let slow = try SlowSlave("scs-9", authority)
    let harness = try await MasterHarness(
      slaves: 2, extra: [slow], sharing: Sharing(threshold: 2, shadowCount: 3),
      authority: authority, background: false)
    let objects = try await RepairTests.put(10, on: harness)
    try await eventually("a read that asks the slow slave") {
      let fetched = try await fetch(objects, from: harness)
      #expect(fetched == objects.map(\.sealed))
      return slow.asked.withLock { $0 } > 0
    }
    #expect(slow.asked.withLock { $0 } == 1 && harness.master.slaves.isLate("scs-9"))
  }
}
