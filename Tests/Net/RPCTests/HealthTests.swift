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
    let health = HealthService(services: [Self.service])
    self.health = health
    let everybody = Set(Role.allCases)
    let permissions = PermissionTable([HealthMethods.check.name: everybody])
    harness = try Harness(permissions: permissions) { $0.addHealth(health) }
  }

  private func check(_ service: String) async throws -> ServingStatus {
    let request = HealthCheckRequest(service: service)
    return try await harness.channel(role: .slave).unary(
      HealthMethods.check, request
    ).status
  }

  /// Clients of other projects use these numbers and names.
  @Test func numbers() {
    #expect(ServingStatus.unknown.rawValue == 0)
    #expect(ServingStatus.serving.rawValue == 1)
    #expect(ServingStatus.notServing.rawValue == 2)
    #expect(HealthMethods.check.name == "grpc.health.v1.Health/Check")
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

  @Test func theStatusStaysNotServingAfterAShutdown() async throws {
    health.setAll(.serving)
    health.shutDown()
    #expect(try await check("") == .notServing)
    health.setAll(.serving)
    #expect(try await check("") == .notServing)
  }
}
