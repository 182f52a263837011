import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls, .stopsServers) struct DetailsTests {
  private static func entry(_ key: String, _ bytes: Int) -> MetadataEntry {
    MetadataEntry(key: key, value: [UInt8](repeating: 7, count: bytes))
  }

  /// Returns the error that a client receives if the handler throws `error`.
  private func answered(_ error: RPCError) async throws -> RPCError {
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in throw error }
    }
    let channel = try harness.channel()
    return try #require(
      await failure { try await channel.unary(SlaveCloudMethods.slaveStatus) })
  }

  @Test func theCallerReceivesTheDetailsOfAnError() async throws {
    let sent = RPCError(
      .aborted, "later", reason: .overloaded, details: [Self.entry("a.B", 3), Self.entry("c.D", 0)])
    let received = try await answered(sent)
    #expect(received == sent)
    #expect(!received.wasNotStarted)
  }

  @Test func theCallerReceivesTheLeadersAddress() async throws {
    let received = try await answered(.notLeader(node: "mcs-2", address: "10.0.0.2:7443", term: 9))
    #expect(received.code == .unavailable && received.reason == .notLeader)
    #expect(received.wasNotStarted)
    let leader = try #require(received.notLeader)
    #expect(leader.node == "mcs-2" && leader.address == "10.0.0.2:7443" && leader.term == 9)
    #expect(received.retryAfterMilliseconds == nil)
  }

  @Test func theCallerReceivesTheRetryDelay() async throws {
    let busy = RPCError(.overloaded, "busy")
      .retry(afterMilliseconds: 250)
    #expect(try await answered(busy).retryAfterMilliseconds == 250)
    // A later delay replaces an earlier one.
    let patient = busy.retry(afterMilliseconds: 300)
    #expect(patient.retryAfterMilliseconds == 300 && patient.details.count == 1)
    #expect(RPCError(.notFound, "").retry(afterMilliseconds: 1).retryAfterMilliseconds == nil)
  }

  @Test func theSenderDropsDetailsAboveTheLimits() async throws {
    let many = (0..<40).map { Self.entry("entry.\($0)", 10) }
    #expect(
      try await answered(RPCError(.aborted, "", details: many)).details
        == Array(many.prefix(16)))
    // A large detail does not displace the smaller ones after it.
    let sizes = [5000, 5000, 100, 9000, 3000]
    let mixed = sizes.map { Self.entry("e", $0) }
    let sent = Trailer(answering: RPCError(.aborted, "", details: mixed))
    #expect(sent.details.map(\.value.count) == [5000, 100, 3000])
  }

  @Test func theReceiverDropsDetailsAboveTheLimits() {
    var trailer = Trailer(
      status: StatusCode.aborted.rawValue, details: (0..<1000).map { _ in Self.entry("k", 100) })
    let error = RPCError(receivedIn: trailer)
    #expect(error?.details.count == 16)
    trailer.details = [Self.entry("k", 100_000), Self.entry(NotLeader.protobufName, 5)]
    let second = RPCError(receivedIn: trailer)
    #expect(second?.details.count == 1)
    // A detail that cannot be decoded is ignored.
    #expect(second?.notLeader == nil)
  }

  @Test func theMessageIsBoundedInBytes() {
    // One character can have more than a thousand scalars.
    let long = "e" + String(repeating: "\u{301}", count: 50_000)
    #expect(Trailer(answering: RPCError(.aborted, long)).message.utf8.count <= 4000)
  }

  /// If a daemon passes on the refusal of a nested call, it has already begun its own call.
  @Test func theRefusalOfANestedCallDoesNotRefuseTheOuterOne() async throws {
    let inner = try await answered(.notLeader(node: "mcs-2", term: 3))
    #expect(inner.wasNotStarted)
    let outer = try await answered(inner)
    #expect(outer == inner)
    #expect(!outer.wasNotStarted)
    let unsent = RPCError(.unavailable, "cannot connect").asUnsent
    #expect(try await !answered(unsent).wasNotStarted)
  }

  @Test func aCallThatCannotConnectWasNotStarted() async throws {
    let harness = try Harness { _ in }
    let channel = try harness.channel()
    await harness.stop()
    let error = await failure { try await channel.unary(SlaveCloudMethods.slaveStatus) }
    #expect(error?.code == .unavailable)
    #expect(error?.wasNotStarted == true)
  }
}

@Suite(.calls) struct GoAwayTests {
  /// The others continue.
  @Test func callsAboveTheLastStreamWereNotStarted() throws {
    let scripted = ScriptedConnection(.client)
    defer { scripted.end() }
    let streams = (0..<3).compactMap { _ in
      scripted.connection.open("test", [], deadlineNanoseconds: .max)
    }
    let goAway = GoAway(
      lastStream: 2, status: StatusCode.unavailable.rawValue, message: "shutting down")
    scripted.transport.receive(frame(FrameType.goAway.rawValue, goAway.encoded()))
    let outcome = streams.map { stream -> RPCError? in
      if case .finished(let error) = stream.finish { error } else { nil }
    }
    scripted.connection.close(RPCError(.unavailable, "the test is over"))
    #expect(outcome.count == 3)
    #expect(outcome[0] == nil && outcome[1] == nil)
    let error = try #require(outcome[2])
    #expect(error.code == .unavailable && error.reason == .draining && error.wasNotStarted)
  }
}
