import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// One member takes all resources it can get, or never answers, while others work.
@Suite(.calls, .teardown) struct GreedyMemberTests {
  @Test func otherOwnersStoreObjectsInTime() async throws {
    let harness = try await MasterHarness { $0.maximumUploadBytesInMemory = 64 << 20 }
    let greedy = try (0..<40).map { _ in try harness.channel(.imageOwner, "mo-greedy") }
    var held: [ClientCall<PutObjectHeader, PutObjectReply>] = []
    for (number, channel) in greedy.enumerated() {
      for part in 0..<4 {
        let object = SampleObject(seed: UInt64(1000 + 4 * number + part), bytes: 100)
        var header = PutObjectHeader(record: object.record, commit: object.commit)
        header.record?.partBytes = [9, 4 << 20 - 9]
        header.record?.sealedBytes = 4 << 20
        guard
          let call = try? await channel.open(
            MasterCloudMethods.putObject, CallOptions(timeout: .seconds(200)))
        else { continue }
        try? await call.send(header)
        // Memory is counted only when bytes arrive.
        try? await call.send(bulk: [UInt8](repeating: 0, count: 300_000))
        held.append(call)
      }
    }
    await eventually { harness.master.uploadsInMemory.load.waiting > 0 }
    var times: [Double] = []
    for seed in 1...100 {
      let object = SampleObject(seed: UInt64(seed), bytes: 20_000, code: UInt64(seed))
      let begin = SystemClock().monotonicNanoseconds()
      _ = try await object.put(on: harness.owner)
      #expect(try await MasterServiceTests.search(UInt64(seed), 1, on: harness.user).count == 1)
      times.append(Double(SystemClock().monotonicNanoseconds() - begin) / 1e9)
    }
    // An upload behind the greedy owner waits for minutes. A busy machine causes a few seconds.
    times.sort()
    #expect(times[50] < 2 && times[99] < 15, "\(times[50]), \(times.suffix(5))")
    for call in held { call.cancel() }
  }

  /// Each call holds a whole object in the master's memory for as long as the user does not read.
  @Test func aUserThatDoesNotReadLeavesMemoryForOthers() async throws {
    let harness = try await MasterHarness { $0.maximumFetchBytesInMemory = 16 << 20 }
    let object = try await harness.store(SampleObject(seed: 1, bytes: 3 << 20))
    let greedy = try harness.channel(.imageUser, "mu-greedy")
    let request = FetchFilesRequest(fileIDs: [object.fileID])
    var held: [ClientCall<FetchFilesRequest, FetchFilesHeader>] = []
    for _ in 0..<20 {
      let call = try await greedy.open(
        MasterCloudMethods.fetchFiles, CallOptions(timeout: .seconds(100)))
      try await call.sendLast(request)
      held.append(call)
    }
    let memory = harness.master.fetchesInMemory
    await eventually { memory.load.waiting > 0 }
    #expect(memory.load.bytes <= 12 << 20)
    #expect(try await harness.returns(object))
    for call in held { call.cancel() }
    await eventually { memory.load == (0, 0, 0) }
  }

  /// Bytes that wait for a reader count as load, and a server with too much load refuses all calls.
  @Test func anObjectThatIsNotReadAddsLittleLoad() async throws {
    let harness = try await MasterHarness(slaves: 3)
    let object = try await harness.store(SampleObject(seed: 1, bytes: 4 << 20))
    let call = try await harness.user.open(
      MasterCloudMethods.fetchFiles, CallOptions(timeout: .seconds(60)))
    try await call.sendLast(FetchFilesRequest(fileIDs: [object.fileID]))
    // More than the header: the object waits.
    await eventually { harness.server.waitingBytes > 100_000 }
    #expect(harness.server.waitingBytes <= 1 << 20)
    call.cancel()
  }

  /// An endless message from one slave would make the cluster status too large for a message.
  @Test func longMessagesFromASlaveAreTruncated() async throws {
    let authority = try TestAuthority()
    let slave = try SlowSlave(
      "scs-9", authority, problem: String(repeating: "x", count: 1_000_000))
    let harness = try await MasterHarness(slaves: 5, extra: [slave], authority: authority)
    let status = try await harness.status()
    let message = try #require(status.slaves.first { $0.node == "scs-9" }).message
    #expect((100...200).contains(message.utf8.count))
  }

  /// The slave answers status calls, so it looks healthy.
  ///
  /// An object with 5 shadows can do without one. An object with 4 must be stored on other slaves.
  @Test(arguments: [5, 4]) func aSlaveThatStoresNoShadowsDelaysNoUpload(shadows: Int) async throws {
    let authority = try TestAuthority()
    let slow = try SlowSlave("scs-9", authority, takesShadows: false)
    let harness = try await MasterHarness(
      slaves: 5, extra: [slow], sharing: Sharing(threshold: 3, shadowCount: shadows),
      authority: authority)
    let objects = (1...12).map { SampleObject(seed: UInt64($0), bytes: 20_000) }
    let begin = SystemClock().monotonicNanoseconds()
    for object in objects { _ = try await object.put(on: harness.owner) }
    // Waiting for the slave in each upload would take 30 s every time.
    #expect(SystemClock().monotonicNanoseconds() - begin < 25_000_000_000)
    for object in objects { #expect(try await harness.returns(object)) }
  }
}
