import Base
import RPC
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct AdmissionGateTests {
  private func entering(_ gate: AdmissionGate, _ bytes: Int = 0) -> Task<AdmissionPass, any Error> {
    Task { try await gate.enter(sizeBytes: bytes) }
  }

  @Test func aReleasedPlaceGoesToTheNextWaiter() async throws {
    let gate = AdmissionGate(name: "things", places: 2, bytes: 100, queueLimit: 10)
    let first = try await gate.enter()
    let second = try await gate.enter()
    let third = entering(gate)
    await eventually { gate.load.waiting == 1 }
    #expect(gate.load.places == 2)
    first.leave()
    first.leave()
    let passed = try await third.value
    #expect(gate.load == (2, 0, 0))
    second.leave()
    passed.leave()
    #expect(gate.load == (0, 0, 0))
  }

  @Test func smallJobsDoNotStarveALargeOne() async throws {
    let gate = AdmissionGate(name: "things", places: 10, bytes: 100, queueLimit: 10)
    let first = try await gate.enter(sizeBytes: 60)
    let large = entering(gate, 80)
    await eventually { gate.load.waiting == 1 }
    // Small jobs overtake the large one, but together they use at most a quarter.
    let small = try await gate.enter(sizeBytes: 20)
    let late = entering(gate, 10)
    await eventually { gate.load.waiting == 2 }
    #expect(gate.load.bytes == 80)
    first.leave()
    let passed = try await large.value
    #expect(gate.load == (2, 95, 1))
    small.leave()
    let last = try await late.value
    #expect(gate.load == (2, 85, 0))
    passed.leave()
    last.leave()
    // A job that needs more than all bytes enters too.
    let giant = try await gate.enter(sizeBytes: 1 << 40)
    #expect(gate.load == (1, 75, 0))
    giant.leave()
  }

  @Test func aFullQueueRefusesMoreJobs() async throws {
    let gate = AdmissionGate(name: "things", places: 1, bytes: 1, queueLimit: 1)
    let inside = try await gate.enter()
    let waiting = entering(gate)
    await eventually { gate.load.waiting == 1 }
    let error = await #expect(throws: RPCError.self) { try await gate.enter() }
    #expect((error?.code, error?.reason) == (.resourceExhausted, .queueFull))
    inside.leave()
    try await waiting.value.leave()
    try await gate.enter().leave()
  }

  @Test func aCancelledWaiterNoLongerBlocksOthers() async throws {
    let gate = AdmissionGate(name: "things", places: 10, bytes: 100, queueLimit: 10)
    let inside = try await gate.enter(sizeBytes: 50)
    let large = entering(gate, 100)
    await eventually { gate.load.waiting == 1 }
    let small = entering(gate, 30)
    await eventually { gate.load.waiting == 2 }
    large.cancel()
    let error = await #expect(throws: RPCError.self) { try await large.value }
    #expect(error?.code == .cancelled)
    let pass = try await small.value
    #expect(gate.load == (2, 80, 0))
    inside.leave()
    pass.leave()
    let late = Task {
      withUnsafeCurrentTask { $0?.cancel() }
      return try await gate.enter()
    }
    // A cancelled task may still get a free place, but no place is lost.
    (try? await late.value)?.leave()
    #expect(gate.load == (0, 0, 0))
  }

  @Test func releasingAPassReturnsItsPlace() async throws {
    let gate = AdmissionGate(name: "things", places: 1, bytes: 1, queueLimit: 1)
    do { _ = try await gate.enter() }
    #expect(gate.load.places == 0)
  }

  @Test func concurrentJobsNeverExceedTheLimit() async throws {
    let gate = AdmissionGate(name: "things", places: 3, bytes: 1000, queueLimit: 1000)
    let inside = Locked((now: 0, most: 0))
    try await withThrowingTaskGroup(of: Void.self) { group in
      for index in 0..<300 {
        group.addTask {
          let pass = try await gate.enter(sizeBytes: index % 7)
          inside.withLock {
            $0.now += 1
            $0.most = max($0.most, $0.now)
          }
          await Task.yield()
          inside.withLock { $0.now -= 1 }
          pass.leave()
        }
      }
      try await group.waitForAll()
    }
    #expect((1...3).contains(inside.withLock { $0.most }))
    #expect(gate.load == (0, 0, 0))
  }

  @Test func oneCallerCannotUseAllPlaces() async throws {
    let gate = AdmissionGate(name: "things", places: 8, bytes: 800, queueLimit: 8)
    let greedy = try #require(Identity(cluster: "test", role: .operator, node: "greedy"))
    let other = try #require(Identity(cluster: "test", role: .operator, node: "other"))
    var passes: [AdmissionPass] = []
    for _ in 0..<6 { passes.append(try await gate.enter(sizeBytes: 100, for: greedy)) }
    // The tasks arrive in any order, and only six fit. So each must return its own place.
    let waiting = (0..<7).map { _ in
      Task { try await gate.enter(sizeBytes: 100, for: greedy).leave() }
    }
    await eventually { gate.load.waiting == 7 }
    let refusal = await #expect(throws: RPCError.self) { try await gate.enter(for: greedy) }
    #expect(refusal?.reason == .queueFull)
    for _ in 0..<2 { passes.append(try await gate.enter(sizeBytes: 100, for: other)) }
    for pass in passes { pass.leave() }
    for task in waiting { try await task.value }
    #expect(gate.load == (0, 0, 0))
  }
}
