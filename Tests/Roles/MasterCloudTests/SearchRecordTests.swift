import Base
import Enrollment
import Keys
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The searchable part of a record: its limits, and who receives which part.
@Suite(.calls, .teardown) struct SearchRecordTests {
  private static let options = CallOptions(timeout: .seconds(30))

  private static func object(
    _ seed: UInt64, codes: [UInt64], hasRegions: Bool = true
  ) -> SampleObject {
    var object = SampleObject(seed: seed, bytes: 500)
    object.record.pictures = codes.enumerated().map { frame, code in
      SearchablePicture(
        frame: UInt32(frame), code: MaskedCode(test: code),
        entropy: SeededEntropy(seed: seed * 100 + UInt64(frame)), hasRegions: hasRegions)
    }
    return object
  }

  private static func regions(
    _ ids: [[UInt8]], on channel: Channel
  ) async throws(RPCError) -> [ObjectRegions] {
    let call = try await channel.open(MasterCloudMethods.fetchRegions, options)
    try await call.sendLast(FetchRegionsRequest(objectIDs: ids))
    var messages: [ObjectRegions] = []
    while let message = try await call.receiveMessage() { messages.append(message) }
    return messages
  }

  @Test func regionsAreSentOnlyOnRequest() async throws {
    let harness = try await MasterHarness(slaves: 3)
    var objects = (1...25).map { Self.object($0, codes: Array(repeating: 0, count: 32)) }
    objects.append(Self.object(26, codes: [1, 2], hasRegions: false))
    for object in objects { _ = try await object.put(on: harness.owner) }
    var expected = objects[3].record
    for index in expected.pictures.indices { expected.pictures[index].sealedRegions = [] }
    let results = try await MasterServiceTests.search(0, 30, on: harness.user).compactMap(\.record)
    #expect(results.first { $0.objectID == expected.objectID }?.pictures == expected.pictures)
    // Regions arrive in the requested order, without unknown objects and objects that have none, in
    // messages that fit a frame.
    let asked = objects.reversed().map(\.record.objectID) + [[UInt8](repeating: 0, count: 16)]
    let messages = try await Self.regions(asked, on: harness.user)
    #expect(messages.count > 1)
    #expect(messages.allSatisfy { $0.encoded().count < 900_000 })
    let found = messages.flatMap(\.regions)
    let wanted = objects.dropLast().reversed().flatMap { object in
      object.record.pictures.map { (object.record.objectID, $0) }
    }
    #expect(found.map(\.objectID) == wanted.map(\.0))
    #expect(found.map(\.frame) == wanted.map(\.1.frame))
    #expect(found.map(\.sealedRegions) == wanted.map(\.1.sealedRegions))
    #expect(found.allSatisfy { $0.encoder == 7 })
    try await harness.owner.remove(objects[0])
    #expect(try await Self.regions([objects[0].id], on: harness.user).isEmpty)
    for ids in [Array(repeating: objects[0].id, count: 1001), [[1, 2, 3]]] {
      let error = await rpcError { try await Self.regions(ids, on: harness.user) }
      #expect(error?.code == .invalidArgument)
    }
    let refused = await rpcError { try await Self.regions([], on: harness.owner) }
    #expect(refused?.code == .permissionDenied)
  }

  /// An object with several pictures is one result, with the distance of its nearest picture.
  @Test func anObjectWithSeveralPicturesIsFoundOnce() async throws {
    let harness = try await MasterHarness(slaves: 3)
    let objects = [
      Self.object(1, codes: [0xffff, 0x0001, 0x0003]), Self.object(2, codes: [0x0007]),
      Self.object(3, codes: [0x000f, 0x0000]), Self.object(4, codes: []),
    ]
    for object in objects { _ = try await object.put(on: harness.owner) }
    for count in 1...5 {
      let results = try await MasterServiceTests.search(0, UInt32(count), on: harness.user)
      let expected = [objects[2], objects[0], objects[1]].prefix(count)
      #expect(results.map(\.record?.objectID) == expected.map(\.record.objectID))
      #expect(results.map(\.distance) == Array([0, 1, 3].prefix(count)))
    }
    try await harness.owner.remove(objects[0])
    #expect(try await MasterServiceTests.search(0xffff, 9, on: harness.user).count == 2)
  }

  @Test func changesAreStreamedToUsers() async throws {
    let harness = try await MasterHarness(slaves: 3)
    func stream(
      _ reader: inout ChangeReader, on channel: Channel, maximumAge: UInt64 = 0
    ) async throws(RPCError) {
      let call = try await channel.open(MasterCloudMethods.streamChanges, Self.options)
      let request = StreamChangesRequest(
        position: reader.position, maximumAgeMilliseconds: maximumAge)
      try await call.sendLast(request)
      while let message = try await call.receiveMessage() { reader.take(message) }
    }
    var reader = ChangeReader()
    let objects = (1...3).map { Self.object($0, codes: [0, 1]) }
    for object in objects {
      _ = try await object.put(on: harness.owner)
      // The reply includes what was stored before the call.
      try await stream(&reader, on: harness.user)
      #expect(
        reader.objects[object.record.objectID]?.map(\.sealedDescriptor)
          == object.record.pictures.map(\.sealedDescriptor))
    }
    #expect(reader.objects.count == 3 && reader.restarts == 1)
    try await stream(&reader, on: harness.user, maximumAge: 60_000)
    #expect(reader.messages == 4)
    reader.position.index = .max
    let behind = await rpcError { try await stream(&reader, on: harness.user, maximumAge: 60_000) }
    #expect(behind?.reason == .behind)
    try await stream(&reader, on: harness.user)
    #expect(reader.restarts == 2 && reader.objects.count == 3)
    let refused = await rpcError { try await stream(&reader, on: harness.owner) }
    #expect(refused?.code == .permissionDenied)
  }

  @Test func recordsWithUnknownKeysOrCodeSpacesAreRefused() async throws {
    let clock = ManualClock()
    let answer = Locked<KeyRing?>(.master())
    let keys = KeySource(.master(), clock: clock) { _ in
      guard let ring = answer.withLock({ $0 }) else { throw RPCError(.unavailable, "away") }
      return ring
    }
    let harness = try await MasterHarness(slaves: 3, keys: keys)
    func put(_ change: (inout SampleObject) -> Void) async -> RPCError? {
      var object = Self.object(1, codes: [0])
      change(&object)
      return await rpcError { [object] in try await object.put(on: harness.owner) }
    }
    let changes: [(Reason, (inout SampleObject) -> Void)] = [
      (.unknownCodeSpace, { $0.record.pictures[0].code?.codeSpace = "eyes-2" }),
      (.unknownKeyVersion, { $0.record.pictures[0].code?.indexKeyVersion = 2 }),
      (.unknownKeyVersion, { $0.commit.rows[0].sealed[4] = 0 }),
      (.unknownKeyVersion, { $0.commit.rows[0].move(to: "invented") }),
      (.unknownKeyVersion, { $0.commit.rows[0].sealed[4] = .max }),
      (.unknownKeyVersion, { $0.commit.rows[2].sealed[4] = 9 }),
    ]
    for (reason, change) in changes {
      let error = await put(change)
      #expect(error?.code == .failedPrecondition && error?.reason == reason)
      clock.advance(seconds: 10)
    }
    // If the key control entity does not answer, the master cannot decide.
    answer.withLock { $0 = nil }
    #expect(await put(changes[0].1)?.code == .unavailable)
    clock.advance(seconds: 10)
    // New code spaces and keys are known without a restart.
    answer.withLock {
      $0 = .master(versions: 2, codeSpaces: ["radiology-1", "eyes-2"])
    }
    let error = await put {
      $0.record.pictures[0].code = MaskedCode(test: 0, codeSpace: "eyes-2", keyVersion: 2)
    }
    #expect(error == nil)
    clock.advance(seconds: 10)
    let request = SearchCodesRequest(codes: [MaskedCode(test: 0, codeSpace: "feet-3")], count: 1)
    let call = try await harness.user.open(MasterCloudMethods.searchCodes, Self.options)
    try await call.sendLast(request)
    #expect(await rpcError { try await call.receiveMessage() }?.reason == .unknownCodeSpace)
  }

  /// Of two masters, one already has the new key after a rotation. The other must read what it
  /// wrote.
  @Test func aNewThresholdKeyIsFetchedWithoutARestart() async throws {
    let harness = try await MasterHarness(
      slaves: 3, keys: .unchanging(.master(thresholds: 1...2)))
    let object = try await harness.store(Self.object(1, codes: [0]))
    let isKnown = Locked(false)
    let keys = KeySource(.master()) { _ in
      .master(thresholds: isKnown.withLock { $0 } ? 1...2 : 1...1)
    }
    let again = try await harness.restart(keys: keys)
    let stored = try #require(try await again.master.state.object(object.objectID))
    #expect(try EncryptedThreshold(parsing: stored.encryptedThreshold).keyVersion == 2)
    #expect(keys.ring.current(.threshold)?.version == 1)
    isKnown.withLock { $0 = true }
    #expect(try await again.returns(object))
    #expect(keys.ring.current(.threshold)?.version == 2)
  }
}
