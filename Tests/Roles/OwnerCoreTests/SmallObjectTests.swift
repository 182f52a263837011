import Base
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Many pictures that are objects of their own.
@Suite(.calls, .teardown) struct SmallObjectTests {
  /// Stores objects through groups, and records the calls. A group stores its even objects.
  private struct Calls: Sendable {
    let clock = ManualClock()
    let expectsMore = Locked(true)
    let groups: ObjectGroups
    let sizes = Locked<[Int]>([])
    let alone = Locked<Set<UInt64>>([])

    init() {
      groups = ObjectGroups(clock: clock) { [expectsMore] in expectsMore.withLock { $0 } }
    }

    /// Stores an object whose size is its number, and expects its own reply.
    func put(_ number: UInt64) async {
      let header = GroupedObject(record: ObjectRecord(sealedBytes: number))
      let reply = try? await groups.put((header, [])) { group in
        sizes.withLock { $0.append(group.count) }
        return group.map(\.header.sealedBytes).map {
          GroupedReply(commit: $0.isMultiple(of: 2) ? CommitReply() : nil, shadowBytes: $0)
        }
      } alone: {
        alone.withLock { _ = $0.insert(number) }
        return GroupedReply(shadowBytes: number)
      }
      #expect(reply?.shadowBytes == number)
    }
  }

  @Test(arguments: [true, false])
  func aGroupLeavesWhenItIsFullOrNoMoreComeOrItHasWaitedLong(isOverdue: Bool) async {
    let calls = Calls()
    await withTaskGroup(of: Void.self) { tasks in
      for number in 0..<70 as Range<UInt64> { tasks.addTask { await calls.put(number) } }
      await eventually { calls.sizes.withLock { $0 } == [32, 32] && calls.groups.load == (0, 6) }
      calls.expectsMore.withLock { $0 = isOverdue }
      calls.groups.reconsider()
      await eventually {
        if isOverdue { calls.clock.advance(by: ObjectGroups.patience) }
        return calls.groups.load.waiting == 0
      }
    }
    #expect(calls.sizes.withLock { $0 } == [32, 32, 6] && calls.groups.load == (0, 0))
    #expect(calls.alone.withLock { $0 } == Set(stride(from: 1, to: 70, by: 2)))
  }

  @Test func aSingleObjectWaitsForNothing() async {
    let calls = Calls()
    calls.expectsMore.withLock { $0 = false }
    await calls.put(2)
    #expect(calls.alone.withLock { $0 } == [2] && calls.sizes.withLock { $0.isEmpty })
  }

  /// The first call waits, so the other objects gather.
  @Test(arguments: [true, false]) func picturesShareTheirCallsAndSurviveAFailure(isLost: Bool)
    async throws
  {
    let fixture = try OwnerFixture()
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.putObject, at: gate)
    if isLost {
      fixture.master.loseAnswer(of: MasterCloudMethods.putObject)
    } else {
      fixture.master.fail(MasterCloudMethods.putObject, with: [RPCError(.unavailable, "away")])
    }
    async let replies = fixture.store(all: (0..<17).map(TestImages.png), name: "a.png")
    func sizes() -> [Int] {
      fixture.master.requests(MasterCloudMethods.putObject).map { max(1, $0.group.count) }
    }
    await eventually { sizes().reduce(0, +) == 17 }
    #expect(sizes().count < 17)
    gate.open()
    #expect(try await replies.count { $0.failure == nil && !$0.existed } == 17)
    #expect(try await fixture.network.status().files == 17)
  }

  @Test func aLonePictureNeedsNoLookupAndNoLaterRows() async throws {
    let fixture = try OwnerFixture()
    try await fixture.store(TestImages.png())
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 1)
    for job in ["patients", "attributes", "forms"] { try await fixture.pass(job) }
    #expect(fixture.master.calls(MasterCloudMethods.commit) == 0)
    #expect(try await fixture.store(TestImages.png()).existed)
  }
}
