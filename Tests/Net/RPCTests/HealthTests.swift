import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls, .stopsServers) struct HealthTests {
  private static let service = "sfmedir.v1.MasterCloud"
  private let health: HealthService
  private let harness: Harness

  init() throws {
    let health = HealthService(services: [Self.service], maximumWatchers: 4)
    self.health = health
    let everybody = Set(Role.allCases)
    let permissions = PermissionTable([
      HealthMethods.check.name: everybody, HealthMethods.watch.name: everybody,
    ])
    harness = try Harness(permissions: permissions) { $0.addHealth(health) }
  }

  private func check(_ service: String) async throws -> ServingStatus {
    let request = HealthCheckRequest(service: service)
    return try await harness.channel(role: .slave).unary(
      HealthMethods.check, request
    ).status
  }

  private func watch(
    _ service: String, on channel: Channel
  ) async throws -> ClientCall<HealthCheckRequest, HealthCheckResponse> {
    let call = try await channel.open(HealthMethods.watch)
    try await call.sendLast(HealthCheckRequest(service: service))
    return call
  }

  /// Clients of other projects use these numbers and names.
  @Test func numbers() {
    #expect(ServingStatus.unknown.rawValue == 0)
    #expect(ServingStatus.serving.rawValue == 1)
    #expect(ServingStatus.notServing.rawValue == 2)
    #expect(ServingStatus.serviceUnknown.rawValue == 3)
    #expect(HealthMethods.check.name == "grpc.health.v1.Health/Check")
    #expect(HealthMethods.watch.name == "grpc.health.v1.Health/Watch")
    let response = HealthCheckResponse(status: .notServing)
    #expect(response.encoded() == [0x08, 0x02])
    let request = HealthCheckRequest(service: "a")
    #expect(request.encoded() == [0x0a, 0x01, 0x61])
  }

  @Test func checkReturnsTheStatusOfTheServerAndItsServices() async throws {
    #expect(try await check("") == .notServing)
    #expect(try await check(Self.service) == .notServing)
    health.setAll(.serving)
    #expect(try await check("") == .serving)
    #expect(try await check(Self.service) == .serving)
  }

  @Test func checkOfAnUnknownServiceIsNotFound() async throws {
    let error = await #expect(throws: RPCError.self) { try await check("nobody") }
    #expect(error?.code == .notFound)
  }

  @Test func watchSendsTheStatusAndEachChange() async throws {
    let call = try await watch(Self.service, on: harness.channel())
    #expect(try await call.receiveMessage()?.status == .notServing)
    health.setAll(.serving)
    #expect(try await call.receiveMessage()?.status == .serving)
    // The same status again is no change.
    health.setAll(.serving)
    health.setAll(.notServing)
    #expect(try await call.receiveMessage()?.status == .notServing)
  }

  /// A watch of an unknown service gets no further status.
  @Test func shutdownSendsNotServingAndEndsWatches() async throws {
    health.setAll(.serving)
    let channel = try harness.channel()
    let known = try await watch("", on: channel)
    let unknown = try await watch("nobody", on: channel)
    #expect(try await known.receiveMessage()?.status == .serving)
    #expect(try await unknown.receiveMessage()?.status == .serviceUnknown)
    health.shutDown()
    #expect(try await known.receiveMessage()?.status == .notServing)
    #expect(try await known.receiveMessage() == nil)
    #expect(try await unknown.receiveMessage() == nil)
    // Later changes have no effect, and a later watch gets one status and ends.
    health.setAll(.serving)
    #expect(try await check("") == .notServing)
    let late = try await watch("", on: channel)
    #expect(try await late.receiveMessage()?.status == .notServing)
    #expect(try await late.receiveMessage() == nil)
    #expect(health.watcherCount == 0)
  }

  @Test func aSlowReaderGetsTheLatestStatus() async throws {
    let channel = try harness.channel(limits: .init { $0.streamWindowBytes = 16 << 10 })
    let call = try await watch(Self.service, on: channel)
    let rounds = 20_000
    #expect(try await call.receiveMessage()?.status == .notServing)
    for round in 0..<rounds {
      health.setAll(round.isMultiple(of: 2) ? .serving : .notServing)
    }
    health.setAll(.serviceUnknown)
    var received = 0
    while try await call.receiveMessage()?.status != .serviceUnknown { received += 1 }
    // The window holds about 250 messages of 66 bytes.
    #expect(received < rounds / 2)
  }

  @Test func theNumberOfWatchersIsBounded() async throws {
    let channel = try harness.channel()
    var calls: [ClientCall<HealthCheckRequest, HealthCheckResponse>] = []
    for _ in 0..<4 {
      let call = try await watch("", on: channel)
      _ = try await call.receiveMessage()
      calls.append(call)
    }
    let refused = try await watch("", on: channel)
    let error = await failure { try await refused.receiveMessage() }
    #expect(error?.code == .resourceExhausted)
    #expect(health.watcherCount == 4)
    calls.removeFirst().cancel()
    await eventually { health.watcherCount == 3 }
    let admitted = try await watch("", on: channel)
    #expect(try await admitted.receiveMessage()?.status == .notServing)
    calls = []
    admitted.cancel()
    await eventually { health.watcherCount == 0 }
  }

  @Test func aNameThatIsTooLongIsRefused() async throws {
    let call = try await watch(String(repeating: "x", count: 257), on: harness.channel())
    let error = await failure { try await call.receiveMessage() }
    #expect(error?.code == .invalidArgument)
    #expect(health.watcherCount == 0)
  }
}
