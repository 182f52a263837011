import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import SlaveCloud

/// What a master's key can do to a slave.
@Suite(.calls, .teardown) struct StolenMasterTests {
  private let body = Array("the bytes of a shadow".utf8)
  private let id = [UInt8](repeating: 1, count: 16)

  private func name(of id: [UInt8], site: String = "main", storedAt time: UInt64 = 5000) -> [UInt8]
  {
    ShadowName(id: id, site: site, slave: "scs-1").make(storedAt: time)
  }

  @Test func aDeletedShadowIsKeptForFourteenDaysDespiteRestartsAndPurges() async throws {
    let (clock, name) = (ManualClock(), name(of: id))
    var slave = try ServedSlave(clock: clock)
    try await slave.put(body, named: name)
    try await slave.call(SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: [name]))
    #expect(await rpcError { try await slave.put([1], named: name) }?.reason == .shadowNameTaken)
    await slave.stop()
    clock.advance(seconds: 14 * 86_400 - 1)
    slave = try ServedSlave(in: slave.directory, clock: clock)
    let status = try await slave.call(SlaveCloudMethods.slaveStatus, Empty())
    #expect((status.shadows, status.storedBytes, status.deletedShadows) == (0, 0, 1))
    #expect(try await slave.call(SlaveCloudMethods.listShadows, ListShadowsRequest()).names == [])
    // A repeated deletion does not change the time.
    try await slave.call(SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: [name]))
    #expect(try await slave.keeps(body))
    clock.advance(seconds: 1)
    #expect(try await !slave.keeps(body))
    #expect(try await slave.call(SlaveCloudMethods.slaveStatus, Empty()).deletedShadows == 0)
  }

  @Test func aRestoredShadowDoesNotExpire() async throws {
    let (clock, names) = (ManualClock(), [name(of: id)])
    let slave = try ServedSlave(clock: clock)
    try await slave.put(body, named: names[0])
    try await slave.call(SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: names))
    let prefix = ShadowNames(names: [Array(names[0].prefix(8))])
    #expect(try await slave.call(SlaveCloudMethods.findShadows, prefix).names == names)
    #expect(
      try await slave.call(SlaveCloudMethods.restoreShadows, .init(names: names)).names == names)
    await slave.stop()
    clock.advance(seconds: 100 * 86_400)
    #expect(try await ServedSlave(in: slave.directory, clock: clock).keeps(body))
  }

  @Test func aGenuineOrderDestroysOnlyTheShadowsOfItsImages() async throws {
    let (slave, other) = (try ServedSlave(), [UInt8](repeating: 2, count: 16))
    let plain = ErasureOrder(number: 1, site: "main", fileIDs: [id])
    let order = slave.authority.signed(plain, at: 6000)
    // Another image, the same id at another site, and the same file stored again.
    let spared = [name(of: other), name(of: id, site: "north"), name(of: id, storedAt: 7000)]
    let erased = name(of: id)
    for name in spared + [erased] { try await slave.put(name == erased ? body : [1], named: name) }
    func destroyed(by order: ErasureOrder, of site: String) async throws -> UInt32 {
      try await slave.call(
        SlaveCloudMethods.deleteShadows,
        DeleteShadowsRequest(
          names: spared + [erased], order: order, site: site, ids: [id, other])
      ).destroyed
    }
    for forged in [plain, try TestAuthority().signed(plain)] {
      #expect(await rpcError { try await destroyed(by: forged, of: "main") }?.reason == .notOrdered)
    }
    #expect(try await destroyed(by: order, of: "north") == 0)
    #expect(try await destroyed(by: order, of: "main") == 1)
    #expect(try await !slave.keeps(body))
    #expect(
      try await slave.call(SlaveCloudMethods.restoreShadows, .init(names: spared)).names.count == 3)
  }

  @Test(arguments: [false, true])
  func aGenuineOrderOverwritesOnlyItsFilesInAShadow(isDeleted: Bool) async throws {
    let (slave, other) = (try ServedSlave(), [UInt8](repeating: 2, count: 16))
    let (shadow, body) = (name(of: [9]), SystemEntropy().bytes(ShadowParts.partBytes + 300))
    let erased = ShadowParts.partBytes - 100..<ShadowParts.partBytes + 100
    // The second one is the same file, stored again after the order.
    let files = [
      (name(of: id), erased), (name(of: id, storedAt: 7000), 0..<50), (name(of: other), 50..<99),
    ]
    let call = try await slave.channel.open(
      SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(120)))
    let contents = ShadowContents(
      files: files.map { ShadowFile(name: $0, ranges: [ByteRange($1)]) })
    try await call.send(
      PutShadowHeader(name: shadow, bodyBytes: UInt64(body.count), contents: contents))
    try await call.send(bulk: body)
    try await call.finishSending()
    _ = try await call.receiveOnly()
    if isDeleted { try await slave.call(SlaveCloudMethods.deleteShadows, .init(names: [shadow])) }
    let plain = ErasureOrder(number: 1, site: "main", fileIDs: [id])
    func request(_ order: ErasureOrder) -> DeleteShadowsRequest {
      DeleteShadowsRequest(
        order: order, site: "main", ids: [id, other], overwritten: isDeleted ? [] : [shadow])
    }
    let refusal = await rpcError {
      try await slave.call(SlaveCloudMethods.deleteShadows, request(plain))
    }
    #expect(refusal?.reason == .notOrdered)
    try await slave.call(
      SlaveCloudMethods.deleteShadows, request(slave.authority.signed(plain, at: 6000)))
    for (part, isKept) in [
      (erased.prefix(100), false), (erased.suffix(100), false), (0..<erased.lowerBound, true),
      (erased.upperBound..<body.count, true),
    ] {
      #expect(try await slave.keeps(Array(body[part.prefix(99)])) == isKept, "\(part)")
    }
  }

  /// With false contents, any genuine order would destroy the shadow at once.
  @Test func contentsCannotBeAttachedToAnotherShadow() async throws {
    let (slave, stored, expected) = (try ServedSlave(), name(of: [8]), name(of: [9]))
    try await slave.put(body, named: stored)
    for victim in [stored, expected] {
      let call = try await slave.channel.open(
        SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(120)))
      let contents = ShadowContents(files: [ShadowFile(name: name(of: id))])
      try await call.send(
        PutShadowHeader(name: victim, bodyBytes: UInt64(body.count), contents: contents))
      try await call.send(bulk: body)
      try await call.finishSending()
      let refusal = await rpcError { try await call.receiveOnly() }
      #expect(refusal?.reason == (victim == stored ? .shadowNameTaken : nil))
    }
    #expect(
      await rpcError { try await slave.put(body, named: expected) }?.reason == .shadowNameTaken)
    let order = slave.authority.signed(
      ErasureOrder(number: 1, site: "main", fileIDs: [id]), at: 6000)
    try await slave.call(
      SlaveCloudMethods.deleteShadows,
      .init(order: order, site: "main", ids: [id], overwritten: [stored]))
    #expect(try await slave.keeps(body))
  }

  @Test func massDeletionRaisesAnAlarmEvenIfItIsSlow() async throws {
    let slave = try ServedSlave()
    for number in 1...25 {
      let name = name(of: id, site: "site-\(number)")
      try await slave.put(body, named: name)
      try await slave.call(SlaveCloudMethods.deleteShadows, DeleteShadowsRequest(names: [name]))
      #expect(slave.audit.events.count(where: \.isAlarm) == (number < 20 ? 0 : 1))
    }
  }

  @Test func theMarkAndThePowerOfAThiefEndWithItsRevocation() async throws {
    var slave = try ServedSlave()
    let (forged, honest) = (
      MasterMark(generation: 900, appliedIndex: 1 << 60), MasterMark(appliedIndex: 7)
    )
    try await slave.call(SlaveCloudMethods.keepMark, forged, on: slave.other)
    await slave.stop()
    slave = try ServedSlave(in: slave.directory)
    try await slave.call(SlaveCloudMethods.keepMark, honest)
    #expect(try await slave.call(SlaveCloudMethods.slaveStatus, Empty()).mark == forged)

    slave.service.follow(slave.authority.bulletin(voters: ["mcs-1"]))
    slave.service.follow(slave.authority.bulletin(voters: ["mcs-0", "mcs-1"]))
    #expect(try await slave.call(SlaveCloudMethods.slaveStatus, Empty()).markIsVoid)
    slave.service.follow(slave.authority.bulletin(voters: ["mcs-1"]))
    try await slave.call(SlaveCloudMethods.keepMark, honest)
    let refusals = await [
      rpcError { try await slave.call(SlaveCloudMethods.keepMark, forged, on: slave.other) },
      rpcError { try await slave.call(SlaveCloudMethods.deleteShadows, .init(), on: slave.other) },
      rpcError { try await slave.call(SlaveCloudMethods.restoreShadows, .init(), on: slave.other) },
    ]
    #expect(refusals.allSatisfy { $0?.reason == .notAVoter })
    let status = try await slave.call(SlaveCloudMethods.slaveStatus, Empty())
    #expect(status.mark == honest && !status.markIsVoid)
  }
}
