import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

/// Several short shadows in one `PutShadow` call.
@Suite(.calls, .teardown) struct ShadowGroupTests {
  private func name(_ number: UInt8) -> [UInt8] { [UInt8](repeating: number, count: 16) }

  /// Sends shadows whose names and bytes repeat a number. Returns the error, if any.
  private func put(_ shadows: [(name: UInt8, byte: UInt8)], to slave: ServedSlave) async
    -> RPCError?
  {
    await rpcError {
      let call = try await slave.channel.open(
        SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(120)))
      let group = shadows.map { GroupedShadow(name: name($0.name), bodyBytes: 16) }
      // A refusal may come before the bytes are sent.
      try? await call.send(PutShadowHeader(group: group))
      try? await call.send(bulk: shadows.flatMap { name($0.byte) })
      try? await call.finishSending()
      return try await call.receiveOnly()
    }
  }

  @Test func aGroupCanBeRepeatedButChangesNoShadow() async throws {
    let slave = try ServedSlave()
    #expect(await put([(1, 1), (2, 2)], to: slave) == nil)
    #expect(await put([(1, 1), (2, 2), (3, 3)], to: slave) == nil)
    #expect(await put([(4, 4), (2, 9)], to: slave)?.reason == .shadowNameTaken)
    #expect(await put([(5, 5), (5, 6)], to: slave)?.reason == .invalidShadow)
    #expect(await put((10...50).map { ($0, $0) }, to: slave)?.reason == .invalidShadow)
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [name(3)]))
    #expect(await put([(6, 6), (3, 3)], to: slave)?.reason == .shadowNameTaken)
    let listed = try await slave.call(SlaveCloudMethods.listShadows, ListShadowsRequest())
    #expect(listed.names == [name(1), name(2)])
  }
}
