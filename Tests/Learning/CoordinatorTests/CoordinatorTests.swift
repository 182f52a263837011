import Base
import Campaigns
import ImageTestSupport
import LearningMessages
import LearningPolicy
import Messages
import Monitoring
import RPC
import Simulator
import TestScheduling
import TestSupport
import Testing

@testable import Coordinator

@Suite(.calls) struct CoordinatorTests {
  private let clock = ManualClock()
  private let first = ParameterBytes.encode(Consortium.first)

  private func coordinator(
    _ sites: Consortium, _ path: String, _ disk: any Disk = SystemDisk()
  ) -> Coordinator {
    Coordinator(path: path, disk: disk, clock: clock, logger: CapturedLog().logger) {
      [enrolled = sites.enrolled] in enrolled
    }
  }

  private func begin(_ coordinator: Coordinator, _ sites: Consortium) async throws -> [UInt8] {
    let id = try await coordinator.start(terms: Consortium.terms(), parameters: first, by: "x").id
    for name in Consortium.names("abc") {
      try await coordinator.step(.consent(from: name, sites.consent(of: name)), in: CampaignID(id))
    }
    return id
  }

  private func isHalted(_ coordinator: Coordinator) -> Bool {
    var page = MetricsPage()
    coordinator.collect(into: &page)
    return page.text.contains("sfmedir_campaign_halted{campaign=\"trial\"} 1")
  }

  @Test func aRestartRenewsTheTimeLimitAndAsksAgainForTheUpdatesOfAMedian() async throws {
    let sites = try Consortium()
    let folder = try TemporaryDirectory("campaigns")
    var present = coordinator(sites, folder.path("all"))
    let id = try await begin(present, sites)
    func answer(_ letters: String) async throws {
      for name in Consortium.names(letters) {
        try await present.step(.judge(from: name, round: 1, objects: false), in: CampaignID(id))
        let view = try await present.follow(FollowRequest(campaign: id), as: name, atMost: .zero)
        let bytes = try #require(try sites.message(of: name, for: view.order))
        try await present.step(.message(from: name, round: 1, bytes), in: CampaignID(id))
      }
    }
    try await answer("abcab")
    clock.advance(seconds: 599)
    present = coordinator(sites, folder.path("all"))
    await present.tick()
    clock.advance(seconds: 599)
    await present.tick()
    try await answer("cab")
    #expect(try await present.list().first?.position == 1)
    for _ in 1...2 {
      #expect(!isHalted(present))
      clock.advance(seconds: 3600)
      await present.tick()
    }
    #expect(isHalted(present))
  }

  @Test func withoutTheRegisterNoParticipantIsRemoved() async throws {
    let sites = try Consortium()
    let folder = try TemporaryDirectory("campaigns")
    let id = try await begin(coordinator(sites, folder.path), sites)
    let blind = Coordinator(
      path: folder.path, disk: SystemDisk(), clock: clock, logger: CapturedLog().logger
    ) { nil }
    await blind.tick()
    #expect(
      await rpcError { try await blind.step(.pause, in: CampaignID(id)) }?.code == .unavailable)
    #expect(try await blind.list().first?.state == .running)
  }

  @Test func aFullDiskChangesNothingAndCostsTheParticipantsNoTime() async throws {
    let sites = try Consortium()
    let disk = SimulatedDisk()
    let present = coordinator(sites, "/campaigns", disk)
    let id = try await begin(present, sites)
    disk.limitCapacity(0)
    clock.advance(seconds: 3599)
    #expect(
      await rpcError { try await present.step(.pause, in: CampaignID(id)) }?.code == .unavailable)
    #expect(isHalted(present))
    disk.limitCapacity(.max)
    clock.advance(seconds: 3599)
    await present.tick()
    let summary = try await present.step(
      .judge(from: "a", round: 1, objects: false), in: CampaignID(id))
    #expect(summary.state == .running)
    #expect(!isHalted(present))
  }

  @Test func aStartIsCheckedAndNeverReplacesACampaign() async throws {
    let sites = try Consortium()
    let folder = try TemporaryDirectory("campaigns")
    var present = coordinator(sites, folder.path("all"))
    func refusal(_ terms: [UInt8], _ parameters: [UInt8]? = nil) async -> Reason? {
      await rpcError {
        try await present.start(terms: terms, parameters: parameters ?? first, by: "alice")
      }?.reason
    }
    #expect(await refusal(Consortium.terms("../x")) == .badTerms)
    #expect(await refusal(Consortium.terms(), [1, 2, 3]) == .badParameters)
    #expect(await refusal(Consortium.terms(), ParameterBytes.encode([.nan])) == .badParameters)
    for name in ["trial", "b", "c", "d", "trial"] {
      #expect(await refusal(Consortium.terms(name)) == nil)
    }
    #expect(await refusal(Consortium.terms("e")) == .tooManyCampaigns)
    #expect(await refusal(Consortium.terms(named: "abd")) == .campaignExists)
    try folder.write("all/trial/state", text: "damaged")
    present = coordinator(sites, folder.path("all"))
    #expect(await refusal(Consortium.terms()) == .campaignExists)
    #expect(try await present.list().count { $0.state == .registered } == 3)
    #expect(isHalted(present))
  }

  @Test func theServiceWakesFollowersAndRefusesHostileCalls() async throws {
    typealias Methods = FederationMethods
    let sites = try Consortium()
    let network = try TestNetwork()
    let service = FederationService(coordinator(sites, "/campaigns", SimulatedDisk()), clock: clock)
    let server = try network.serve(
      .coordinator, "coordinator-1", permissions: .learning, service.register
    ).server
    func channel(of name: String, as role: Role = .participant) throws -> Channel {
      try network.channel(to: server.address, of: .coordinator, as: role, name)
    }
    let officer = try channel(of: "alice", as: .officer)
    let a = try channel(of: "a")
    let d = try channel(of: "d")
    var header = StartCampaignHeader(terms: Consortium.terms(), sizeBytes: .max)
    #expect(await rpcError { try await officer.stream(Methods.startCampaign, header) } != nil)
    header.sizeBytes = 8
    let id = try await officer.stream(Methods.startCampaign, header, first).id
    for name in Consortium.names("abc") {
      try await channel(of: name).call(Methods.consent, sites.consent(of: name, in: id))
    }
    let seen = try await a.call(Methods.follow, FollowRequest(campaign: id)).sequence
    let request = FollowRequest(campaign: id, sequence: seen)
    try await withThrowingTaskGroup(of: CampaignView.self) { group in
      // The second call ends the first one, so it waits when the officer calls.
      for _ in 1...2 { group.addTask { try await a.call(Methods.follow, request) } }
      let replaced = try await group.next()
      try await officer.call(Methods.pauseCampaign, CampaignName(name: "trial"))
      let woken = try await group.next()
      #expect(replaced?.sequence == seen)
      #expect(woken?.summary?.state == .paused)
    }

    let huge = UpdateHeader(campaign: id, round: 1, sizeBytes: .max)
    let model = CommonModelRequest(campaign: id, round: 1)
    let refusals = await [
      rpcError { try await a.stream(Methods.upload, huge) },
      rpcError { try await d.stream(Methods.upload, huge) },
      rpcError { try await d.stream(Methods.getCommonModel, model) },
      rpcError { try await officer.stream(Methods.exportCampaign, .init(name: "trial", stage: 9)) },
      a.refusal(Methods.follow),
    ]
    #expect(
      refusals.map { $0?.reason } == [
        .badLength, .unknownParticipant, .unknownParticipant, .noResult, .noSuchCampaign,
      ])
    for _ in 1...FederationService.consentBurst { _ = await d.refusal(Methods.leave) }
    #expect(await d.refusal(Methods.leave)?.code == .resourceExhausted)
    var silent: [ClientCall<UpdateHeader, Empty>] = []
    await eventually {
      if let call = try? await d.open(Methods.upload, Channel.patient) { silent.append(call) }
      return await rpcError { try await d.stream(Methods.upload, huge) }?.code == .resourceExhausted
    }
    #expect(await rpcError { try await a.stream(Methods.upload, huge) }?.reason == .badLength)
    for call in silent { call.cancel() }
    await network.stop([server])
  }
}

extension Channel {
  fileprivate static let patient = CallOptions(timeout: .seconds(280))

  @discardableResult
  fileprivate func call<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request)
    async throws -> Reply
  {
    try await unary(method, request, Self.patient)
  }

  fileprivate func refusal<Request, Reply>(_ method: Method<Request, Reply>) async -> RPCError? {
    await rpcError { try await call(method, Request()) }
  }

  fileprivate func stream<Request, Reply>(
    _ method: Method<Request, Reply>, _ header: Request, _ bulk: [UInt8] = []
  ) async throws -> Reply {
    let call = try await open(method, Self.patient)
    try await call.send(header)
    try await call.send(bulk: bulk)
    try await call.finishSending()
    return try await call.receiveOnly()
  }
}
