import Base
import Campaigns
import DaemonSupport
import Enrollment
import Federation
import ImageTestSupport
import LearningMessages
import LearningPolicy
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Participant

/// Answers at once, unless a test holds the training.
final class FakeTrainer: TrainerConnection {
  struct State {
    var report = PictureReport()
    var pictures = [10, 30]
    var objects = false
    var deaths = 0
    var holds = false
    /// Not nil while a training is held.
    var pace: Pace?
    var trainings = 0
    var excluded: [String] = []
    /// Files besides the three with patients.
    var further: [String] = []
    var trained: [String] = []
  }

  static let update: [Float] = [0.5, -0.25, 0, 1]
  let state = Locked(State())
  var seen: State { state.withLock { $0 } }

  func send(_ request: TrainerRequest) {
    if case .exclude(let files) = request { state.withLock { $0.excluded = files } }
  }

  func stop() {
    state.withLock {
      $0.pace = nil
      $0.excluded = []
    }
  }

  func run(_ request: TrainerRequest, bulk: [UInt8], _ supervisor: Supervisor) async throws
    -> (reply: TrainerReply, bulk: [UInt8])
  {
    switch request {
    case .setup: return (.ready(missing: []), [])
    case .check: return (.checked(seen.report), [])
    case .scan:
      let patients = ["a": ["4711", "alias"], "b": ["alias"], "c": ["4712"]]
        .merging(seen.further.map { ($0, []) }) { $1 }
      return (.scanned(patients.map { PictureIdentity(file: $0, patients: $1, instance: "") }), [])
    case .judge:
      var verdict = Judgement()
      verdict.objects = seen.objects
      verdict.pictures = seen.pictures
      return (.judged(verdict), [])
    case .train:
      state.withLock { $0.trainings += 1 }
      if seen.trainings <= seen.deaths { throw TrainingError.trainerLost("patient Miller") }
      while seen.holds {
        let pace = try await supervisor(nil)
        state.withLock { $0.pace = pace }
        try await Task.sleep(for: .milliseconds(5))
      }
      var round = TrainedRound(pictures: seen.pictures, steps: 2, loss: 1)
      round.files = seen.trained
      return (.trained(round), ParameterBytes.encode(Self.update))
    default: return (.failed(reason: "no such job"), [])
    }
  }
}

/// Says whatever a test sets, and records what the participant sends.
final class FakeCoordinator: Sendable {
  struct State {
    var description = CampaignDescription()
    var view = CampaignView(sequence: 1, remainingMilliseconds: 3_600_000)
    var model = ParameterBytes.encode([1, 2, 3, 4])
    var downloads = 0
    var verdicts: [Bool] = []
    var declines: [String] = []
    var messages: [[UInt8]] = []
    var refusesLeave = false
    var leaves = 0
  }

  private let state = Locked(State())
  var seen: State { state.withLock { $0 } }

  @discardableResult func change(_ body: (inout State) -> Void) -> Empty {
    state.withLock {
      body(&$0)
      $0.view.sequence += 1
    }
    return Empty()
  }

  private func receive(_ message: [UInt8]) -> Empty {
    change {
      $0.messages.append(message)
      $0.view.order?.prompt = []
    }
  }

  func register(on router: inout Router) {
    router.unary(FederationMethods.describeCampaign) { _, _ in self.seen.description }
    router.unary(FederationMethods.consent) { request, _ in
      self.change { $0.view.consentSignature = request.signature }
    }
    router.unary(FederationMethods.leave) { _, _ in
      if self.seen.refusesLeave { throw RPCError(.internalError, "stay") }
      return self.change {
        $0.view.consentSignature = []
        $0.leaves += 1
      }
    }
    router.unary(FederationMethods.follow) { request, _ in
      await eventually { self.seen.view.sequence != request.sequence }
      return self.seen.view
    }
    router.unary(FederationMethods.judge) { request, _ in
      self.change {
        $0.verdicts.append(request.objects)
        $0.view.order?.hasJudged = true
      }
    }
    router.unary(FederationMethods.decline) { request, _ in
      self.change {
        $0.declines.append(request.reason)
        $0.view.order = nil
      }
    }
    router.unary(FederationMethods.answer) { request, _ in self.receive(request.answer) }
    router.streaming(FederationMethods.upload) { call in
      let size = try await call.receiveMessage().sizeBytes
      try await call.send(self.receive(call.receiveBulk(count: size, maximum: 1000)))
    }
    router.streaming(FederationMethods.getCommonModel) { call in
      _ = try await call.receiveMessage()
      self.change { $0.downloads += 1 }
      try await call.send(ParametersHeader(sizeBytes: UInt64(self.seen.model.count)))
      try await call.send(bulk: self.seen.model)
    }
  }
}

/// The participant site-1 with a real owner. The test plays coordinator, trainer and other
/// participants.
final class ParticipantFixture {
  static let campaign = CampaignID(prefixOf: [UInt8](repeating: 7, count: 16))
  let trainer = FakeTrainer()
  let coordinator = FakeCoordinator()
  let clock = ManualClock()
  let secrets = ["site-1": 1, "site-2": 2, "site-3": 3, "site-4": 4].mapValues {
    TestImages.key($0)
  }
  let keys: [String: [UInt8]]
  let folder: TemporaryDirectory
  let owner: SiteOwner
  let isUploading = Locked(false)
  let terms: CampaignTerms
  private(set) var training: SiteTraining!
  private var client: Channel!
  private var servers: [Server] = []

  static func terms(purpose: String = "p", work: String = "local_epochs") -> [UInt8] {
    Array(
      """
      {"name":"t","purpose":"\(purpose)","contact":"c","ends":"2099-12-31","classes":["a","b"],
      "network":{"depths":[1,1,1,1],"dims":[4,4,8,8]},"input_side":32,"bits":16,"begins_with":1,
      "stages":[{"name":"clean","rounds":2,"\(work)":1}],"aggregation":"secure","weight_cap":32,
      "model_goes_to":"consortium","hours":48}
      """.utf8)
  }

  static func run(accepting: Bool = true, _ body: (ParticipantFixture) async throws -> Void)
    async throws
  {
    let fixture = try await ParticipantFixture()
    if accepting { try await fixture.accept() }
    try await body(fixture)
    await fixture.training.stop()
    await fixture.owner.network.stop(fixture.servers + [fixture.owner.server])
  }

  private init() async throws {
    folder = try TemporaryDirectory()
    owner = try SiteOwner()
    keys = try secrets.mapValues { try StandardCryptography().nodeKey(of: $0) }
    terms = try CampaignTerms(parsing: Self.terms())
    coordinator.change {
      $0.view.summary = CampaignSummary(id: Self.campaign.bytes, state: .running, parameterCount: 4)
      let participants = keys.map { CampaignParticipant(name: $0, nodeKey: $1) }.sorted {
        $0.name < $1.name
      }
      $0.description = .init(
        summary: $0.view.summary, terms: terms.bytes, participants: participants)
    }
    servers = [
      try owner.network.serve(
        .coordinator, "coordinator-1", permissions: .learning, coordinator.register
      ).server
    ]
    try await restart()
  }

  /// A stop writes nothing, so the files are those that a kill leaves.
  func restart(hours: String = "always") async throws {
    await training?.stop()
    let file = try ConfigurationFile(
      path: "c", text: "[training]\npictures = '/p'\nseed = '7'\nhours = '\(hours)'")
    let channel = try owner.network.channel(
      to: servers[0].address, of: .coordinator, as: .participant, "site-1")
    let route = CoordinatorRoute { _ in channel }
    route.change(to: servers[0].address)
    let site = try TrainingSite(
      name: "site-1", settings: TrainingSettings(file, stateDirectory: folder.path),
      owner: owner.link(), isUploading: { [isUploading] in isUploading.withLock { $0 } },
      coordinator: route,
      nodeSecret: secrets["site-1"]!, nodeKey: keys["site-1"]!, clock: clock,
      entropy: SystemEntropy(), workers: Workers(logger: owner.network.log.logger),
      startTrainer: { [trainer] in trainer })
    training = SiteTraining(site)
    await training.start()
    let served = try owner.network.serve(
      .participant, "start-\(servers.count)", permissions: .learning
    ) {
      training.register(on: &$0)
    }
    servers.append(served.server)
    client = served.channel
  }

  func ask<Reply>(_ method: Method<CampaignName, Reply>) async throws -> Reply {
    try await client.unary(method, CampaignName(name: "t"), CallOptions(timeout: .seconds(300)))
  }

  func code() async throws -> String {
    try await ask(ParticipantMethods.showCampaigns).campaigns[0].code
  }
  func status() async throws -> MembershipStatus {
    try await ask(ParticipantMethods.participantStatus)
  }

  func accept(code: String? = nil, participants: [String] = ["site-2", "site-3"]) async throws {
    let shown = if let code { code } else { try await self.code() }
    _ = try await client.unary(
      ParticipantMethods.acceptCampaign, .init(name: "t", code: shown, participants: participants),
      CallOptions(timeout: .seconds(300)))
  }

  func order(
    _ round: Int, mode: Order.Mode = .secure, parameters: Int = 4, classes: Int = 2, cap: Int = 32,
    model: [Float] = [1, 2, 3, 4], terms: [UInt8] = ParticipantFixture.terms()
  ) throws -> Order {
    try Order(
      mode: mode, minimumParticipants: 3, invited: 3, campaign: Self.campaign, round: round,
      parameters: parameters, statistics: RoundStatistics.count(classes: classes), weightCap: cap,
      normBound: 16,
      modelDigest: Order.digest(
        model: Order.digest(of: model), stage: 0, position: parameters == 0 ? 2 : 0),
      termsDigest: sha256(terms))
  }

  func offer(_ order: Order, stage: UInt32 = 0, position: UInt32 = 0) {
    coordinator.change {
      $0.view.order = .init(order: order.bytes, stage: stage, position: position)
    }
  }

  /// Waits for the participant to decline the offered order, and returns the reason.
  func decline() async -> String {
    await eventually { coordinator.seen.view.order == nil }
    return coordinator.seen.declines.last ?? ""
  }

  /// Returns the participant's answer, or nil if it declines.
  func prompt(_ request: [UInt8]) async -> [UInt8]? {
    coordinator.change {
      $0.messages = []
      $0.view.order?.prompt = request
    }
    await eventually { coordinator.seen.view.order?.prompt != request }
    return coordinator.seen.messages.last
  }

  var sumPath: String { "federation/\(Self.campaign)/sum" }

  func stageOnDisk() throws -> SumParticipant.Stage {
    try ParticipantFiles(in: folder.path("federation"), campaign: Self.campaign).loadSum().stage
  }

  func wait(for stage: SumParticipant.Stage) async throws {
    try await eventually { try stageOnDisk() == stage }
  }

  func wait(for pace: Pace?) async { await eventually { trainer.seen.pace == pace } }

  /// Offers an order and runs its session, until the round ends or `answer` returns nil.
  func session(
    _ order: Order, with others: [String] = ["site-2", "site-3"],
    answer: ([UInt8]) async throws -> [UInt8]?
  ) async throws -> Round {
    offer(order, position: order.isClosing ? 2 : 0)
    var round = try Round(
      order: order, invited: keys.filter { (others + ["site-1"]).contains($0.key) },
      aggregation: .secure, mayRollBack: false)
    let consent = Consent(
      campaign: Self.campaign, termsDigest: terms.digest, mode: .secure, minimumParticipants: 3,
      weightCap: 32, participants: keys)
    var peers: [String: SumParticipant] = [:]
    func step(_ name: String, _ event: SumParticipant.Event) throws {
      let context = SumParticipant.Context(
        name: name, nodeSecret: secrets[name]!, consent: consent, entropy: SystemEntropy())
      switch try peers[name, default: SumParticipant()].step(event, context).last {
      case .send(let bytes), .upload(let bytes): _ = try round.step(.message(from: name, bytes))
      default: break
      }
    }
    let statistics = [16] + [UInt32](repeating: 0, count: order.statistics - 1)
    for name in others + ["site-1"] { _ = try round.step(.verdict(from: name, objects: false)) }
    for name in others {
      try step(name, .order(order))
      try step(name, .trained(update: order.isClosing ? [] : [0, 0, 0, 0], statistics: statistics))
    }
    while let request = round.request(for: "site-1"), let message = try await answer(request) {
      let phase = round.phase
      _ = try round.step(.message(from: "site-1", message))
      for name in others where round.phase == phase || round.phase == .joining {
        if let request = round.request(for: name) { try step(name, .request(request)) }
      }
    }
    return round
  }
}
