import Base
import Campaigns
import DaemonSupport
import ImageOwner
import ImageTestSupport
import Messages
import OwnerCore
import OwnerTraining
import RPC
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import Participant

/// A real owner with a real master.
struct SiteOwner {
  static let options = CallOptions(timeout: .seconds(300))
  let network: TestNetwork
  let server: Server
  let client: Channel
  let core: Owner

  init(approval: HeadApproval? = nil) throws {
    network = try TestNetwork()
    let owner = ImageOwner(
      identity: try network.identity(.imageOwner, "mo-1"),
      certificateExpiresAt: { Timestamp(milliseconds: 42) }, models: .init(try TestImages.model()),
      readers: network.readers(workers: 1), keys: network.keySource(TestImages.keys()),
      master: ServiceClient(
        over: [try network.masterChannel(as: .imageOwner, "mo-1")],
        configuration: ServiceClient.mastersConfiguration(ConnectionLimits())),
      takesSynthetic: true, headApproval: approval, logger: network.log.logger)
    core = owner.core
    (server, client) = try network.serve(
      .imageOwner, "mo-1", interceptors: owner.interceptors, owner.register)
  }

  func link(of participant: String = "site-1") throws -> OwnerLink {
    OwnerLink(
      channel: try network.channel(
        to: server.address, of: .imageOwner, as: .participant, participant))
  }

  func withhold(_ patient: String) async throws {
    _ = try await client.unary(
      ImageOwnerMethods.withhold,
      .init(targets: [SubjectTarget(name: .patient(patient))], withheld: true), Self.options)
  }

  func stop() async { await network.stop([server]) }
}

@Suite(.calls) struct OwnerLinkTests {
  private let owner: SiteOwner
  private let folder: TemporaryDirectory
  private let question = HeadQuestion(
    label: "l", classes: ["a", "b"], minimumPatients: 10, minimumClassPatients: 3,
    wantsMoments: true)

  init() throws {
    folder = try TemporaryDirectory()
    owner = try SiteOwner(
      approval: HeadApproval(code: HeadApproval.code(of: question), stateDirectory: folder.path))
  }

  @Test func theOwnerAnswersOnlyTheApprovedQuestion() async throws {
    let changes: [(inout HeadQuestion) -> Void] = [
      { $0.maximumPictures += 1 }, { $0.minimumClassPatients += 1 }, { $0.label = "m" },
      { $0.classes = ["a"] }, { $0.termsDigest = [1] },
      {
        $0.kind = "chest X-ray"
        $0.words = ["", ""]
      },
    ]
    for change in changes {
      var other = question
      change(&other)
      #expect(try await owner.link().head(other).answer.obstacle.contains("approved_head"))
    }
    await owner.stop()
  }

  @Test func anApprovalIsForOneSumAlsoAfterARestart() async throws {
    let code = HeadApproval.code(of: question)
    let answers = try [[1], [2], [1]].map {
      try HeadApproval(code: code, stateDirectory: folder.path)?.spend(on: $0)
    }
    #expect(answers == [true, false, true])
    await owner.stop()
  }

  @Test func theParticipantLearnsOfUploads() async throws {
    let link = try owner.link()
    #expect(try await !link.ask(ImageOwnerMethods.checkUploads, Empty(), seconds: 300).isUploading)
    let file = TestImages.png()
    let call = try await owner.client.open(ImageOwnerMethods.store, SiteOwner.options)
    try await call.send(StoreHeader(fileName: "a.png", fileBytes: UInt64(file.count)))
    try await call.send(bulk: file)
    try await call.finishSending()
    _ = try await call.receiveOnly()
    #expect(await link.isUploading())
    await owner.stop()
  }

  @Test func withheldPatientsAreFoundAmongMoreNamesThanOneQuestionTakes() async throws {
    let patients = (0..<1200).map { "p\($0)" } + [String(repeating: "x", count: 2 << 20)]
    let pictures = patients.enumerated().map {
      PictureIdentity(file: "\($0)", patients: [$1], instance: "1.\($0)")
    }
    for patient in ["p0", "p700", "p1199"] { try await owner.withhold(patient) }
    let found = try await owner.link().exclusions(among: pictures, known: Exclusions())
    #expect(found.files == ["0", "700", "1199", "1200"])
    await owner.stop()
  }

  @Test func theOwnerRefusesTooFewPatientsAndFalseSums() async throws {
    let link = try owner.link()
    let (answer, moments) = try await link.head(question)
    #expect(answer.obstacle.contains("encoder") && moments.isEmpty)
    for minimum in [\HeadQuestion.minimumPatients, \.minimumClassPatients] {
      var greedy = question
      greedy[keyPath: minimum] -= 1
      await #expect(throws: TrainingError.self) { try await link.head(greedy) }
    }
    var closing = question
    closing.pooled = PooledSums(pictures: 50)
    let sums = [Float](repeating: .nan, count: HeadSums.momentCount(classes: 2))
    await #expect(throws: TrainingError.badOrder("the sums are not those of pictures")) {
      try await link.head(closing, pooled: ParameterBytes.encode(sums))
    }
    await owner.stop()
  }

  @Test func theParticipantOfAnotherSiteIsRefused() async throws {
    let link = try owner.link(of: "north/site-2")
    let error = await #expect(throws: RPCError.self) { try await link.head(question) }
    #expect(error?.reason == .otherSite)
    await owner.stop()
  }
}
