import Base
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import ImageOwner

/// Many pictures that are objects of their own.
@Suite(.calls, .teardown) struct SmallObjectTests {
  @Test func aRoundStartsWhenItIsAsLargeAsWhatStillRuns() async {
    let clock = ManualClock()
    let rounds = ObjectRounds(clock: clock)
    let gate = TestGate()
    var running: Set<Int> = []
    await withTaskGroup(of: Void.self) { tasks in
      for count in 1...100 {
        tasks.addTask { await rounds.run { try? await gate.pass() } }
        await eventually { rounds.load.running + rounds.load.waiting == count }
        running.insert(rounds.load.running)
      }
      // The others start anyway when they have waited long.
      await eventually {
        clock.advance(by: .seconds(1))
        return rounds.load == (100, 0)
      }
      gate.open()
    }
    #expect(running == [1, 2, 4, 8, 16, 32, 64] && rounds.load == (0, 0))
  }

  @Test func manyAreStoredAtOnceAndABadOneFailsAlone() async throws {
    let fixture = try OwnerFixture()
    let gate = TestGate()
    fixture.master.stop(MasterCloudMethods.putObject, at: gate)
    fixture.master.fail(MasterCloudMethods.putObject, with: [RPCError(.invalidArgument, "bad")])
    async let replies = fixture.store(all: (0..<17).map(TestImages.png), name: "a.png")
    await eventually { fixture.master.runningCalls > ObjectTurns.fewObjects }
    gate.open()
    #expect(try await replies.count { $0.failure == nil } == 16)
    #expect(try await fixture.network.status().files == 16)
  }

  @Test func aLonePictureNeedsNoLookupAndNoLaterRows() async throws {
    let fixture = try OwnerFixture()
    #expect(try await fixture.owner.keepsTypedRows)
    try await fixture.store(TestImages.png())
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 1)
    for job in [PatientRegister.job, .attributes, .forms] { try await job.pass(at: fixture.owner) }
    #expect(fixture.master.calls(MasterCloudMethods.commit) == 0)
    #expect(try await fixture.store(TestImages.png()).existed)
  }
}
