import Base
import Campaigns
import Enrollment
import ImageTestSupport
import Messages
import RPC
import Similarity
import TestScheduling
import TestSupport
import Testing

@testable import ImagePipeline
@testable import ModelRollout

/// A user's follower, and a registry that says whatever the test wants.
@Suite(.calls, .teardown) struct FollowerTests {
  private struct Served {
    var catalog = ModelCatalog()
    var models: [String: (reply: ModelRecordReply, file: [UInt8])] = [:]
  }

  private let served = Locked(Served())
  private let authority = SigningKey()
  private let network: TestNetwork
  private let directory: TemporaryDirectory
  private let folder: ModelFolder
  private var first = ""

  init() throws {
    (network, directory) = try (TestNetwork(), TemporaryDirectory("models"))
    let server = try network.serve(.keyControl, "kce-1") { [served] router in
      router.unary(ModelRegistryMethods.followModels) { _, _ in
        FollowModelsReply(catalog: served.withLock { $0.catalog })
      }
      router.unary(ModelRegistryMethods.getModelRecord) { request, _ in
        served.withLock { $0.models[request.version]?.reply } ?? ModelRecordReply()
      }
      router.streaming(ModelRegistryMethods.getModelFile) { call in
        let version = try await call.receiveMessage().version
        let file = served.withLock { $0.models[version]?.file } ?? []
        try await call.send(ModelFileHeader(sizeBytes: UInt64(file.count)))
        try await call.send(bulk: file)
      }
    }.server
    _ = Teardown { [network] in await network.stop([server]) }
    let trusted = try Certificate.authority(authority, organization: "a", name: "a", from: 0, to: 1)
    folder = try ModelFolder(
      path: directory.path("models"), configuredPath: directory.write("own", Self.file("first")),
      registry: network.channel(
        to: server.address, of: .keyControl, as: .imageUser, "mu-1"),
      authorities: { [trusted] })
    first = try publish("first")
    activate([first])
  }

  private static func file(_ name: String, space: String = "old") -> [UInt8] {
    TestImages.modelFile(bits: 8, metadata: ["code_space": space, "dataset": name])
  }

  private func publish(
    _ name: String, space: String = "old", _ change: (inout ModelRecord) -> Void = { _ in }
  ) throws -> String {
    let file = Self.file(name, space: space)
    let model = try HashModel(safetensors: file, name: name)
    var record = ModelRecord()
    (record.model, record.bytes, record.bits) = (model.version, file.count, 8)
    (record.codeSpace, record.probe) = (space, model.probe)
    record.distances = [1, 0.5, 0.75, 0, 0, 0, 0, 0, 1]
    change(&record)
    let reply = try ModelRecordReply(record.encoded(), signedBy: authority)
    served.withLock {
      $0.models[model.version] = (reply, file)
      $0.catalog.models.append(RegisteredModel(version: model.version, codeSpace: space))
      $0.catalog.sequence += 1
    }
    return model.version
  }

  private func activate(_ versions: [String], retiring spaces: [String] = []) {
    served.withLock {
      ($0.catalog.activated, $0.catalog.retiredSpaces) = (versions, spaces)
      $0.catalog.sequence += 1
    }
  }

  private func start() async throws -> ModelFollower {
    try await ModelFollower(
      folder, models: ModelSource(HashModel(path: folder.configuredPath)), checksRecords: true,
      audit: network.audit, logger: CapturedLog().logger)
  }

  @Test func aModelNeedsAcceptanceAndActivation() async throws {
    let (follower, second, third) = try await (start(), publish("second"), publish("third"))
    try await follower.accept(second)
    #expect(follower.report.version == first)
    activate([first, second, third])
    await follower.follow()
    #expect(follower.report.version == second)
    #expect(Set(follower.models.set.all.map(\.version)) == [first, second, third])
    #expect(await rpcError { try await follower.accept(third.shortVersion) } != nil)
    try await follower.accept(third)
    #expect(follower.report.version == third)
  }

  @Test func restartAndRollbackNeedNoFilesOfRegistryOrPackage() async throws {
    let (before, second) = try await (start(), publish("second"))
    activate([first, second])
    await before.follow()
    try await before.accept(second)
    try PrivateFile.write([1], to: folder.filePath(second))
    #expect(try await start().report.version == second, "a damaged file is fetched again")

    served.withLock { $0.models = [:] }
    try PrivateFile.write(Self.file("upgraded"), to: folder.configuredPath)
    let after = try await start()
    #expect(after.report.version == second)
    activate([first])
    await after.follow()
    #expect(after.report.version == first)

    try PrivateFile.write([], to: folder.path + "/state")
    #expect(await rpcError { try await start() }?.code == .dataLoss)
  }

  @Test func oldAndInvalidCatalogsChangeNothing() async throws {
    let (follower, second) = try await (start(), publish("second"))
    let old = served.withLock { $0.catalog }
    activate([first, second])
    try await follower.accept(second)
    let escaping = ModelCatalog(sequence: 99, models: [RegisteredModel(version: "../state")])
    for catalog in [old, escaping, ModelCatalog(sequence: .max, models: old.models)] {
      served.withLock { $0.catalog = catalog }
      await follower.follow()
      #expect(follower.report.version == second && !follower.report.problem.isEmpty)
    }
  }

  @Test(arguments: ["signature", "text", "authority", "record", "file", "probe", "bits"])
  func aForgedModelIsRefused(part: String) async throws {
    let forged = try publish("forged") {
      if part == "probe" { $0.probe[60] += 5 }
      if part == "bits" { $0.bits = .max }
    }
    var (reply, file) = served.withLock { $0.models[forged]! }
    switch part {
    case "signature": reply.signature[9] ^= 1
    case "text": reply.record.append(UInt8(ascii: " "))
    case "authority": reply = ModelRecordReply(reply.record, signedBy: SigningKey())
    case "record": reply = served.withLock { $0.models[first]!.reply }
    case "file": (reply, file) = served.withLock { $0.models[first]! }
    default: break
    }
    served.withLock { $0.models[forged] = (reply, file) }
    activate([first, forged])
    let follower = try await start()
    #expect(await rpcError { try await follower.accept(forged) }?.reason == .invalidModel)
    await follower.follow()
    #expect(follower.models.set.all.allSatisfy { $0.version == first })
    #expect(follower.report.problem.contains("refused"))
    #expect(!PrivateFile.exists(folder.filePath(forged)))
  }

  @Test func anotherSpaceIsStoredThenSearchedThenAlone() async throws {
    let (follower, new) = try await (start(), publish("second", space: "new"))
    func spaces() async -> [[String]] {
      await follower.follow()
      return [follower.models.set.stored, follower.models.set.searched].map { $0.map(\.codeSpace) }
    }
    #expect(await spaces() == [["old"], ["old"]])
    try await follower.accept(new)
    #expect(await spaces() == [["old", "new"], ["old"]])
    activate([first, new])
    #expect(await spaces() == [["new", "old"], ["new", "old"]])
    let rising: [UInt16] = [0, 32767, 32767, .max, .max, .max, .max, .max, .max]
    #expect(follower.models.set.translations == ["old": rising, "new": rising])
    activate([new], retiring: ["old"])
    #expect(await spaces() == [["new"], ["new"]])
    #expect(follower.models.set.retiredSpaces == ["old"])
    #expect(!PrivateFile.exists(folder.filePath(first)))
  }

  @Test func aDaemonInARetiredSpaceReportsAProblem() async throws {
    let (follower, new) = try await (start(), publish("second", space: "new"))
    activate([new], retiring: ["old"])
    await follower.follow()
    #expect(follower.report.problem.contains("retired"))
    try await follower.accept(new)
    await follower.follow()
    #expect(follower.report.problem.isEmpty)
  }

  @Test func theSiteMeasuresOfferedFilesOnly() async throws {
    let (follower, second) = try await (start(), publish("second"))
    let (server, site) = try network.serve(.imageOwner, "mo-1") { router in
      follower.register(on: &router) { path in
        var figures = SiteFigures()
        (figures.clean, figures.attacked) = (path.contains(second) ? 0.5 : 0.25, .nan)
        return figures
      }
    }
    let options = CallOptions(timeout: .seconds(280))
    func measure(_ version: String) async throws -> UInt32 {
      try await site.unary(SiteModelsMethods.measureModel, .init(version: version), options).clean
    }
    _ = try await site.unary(
      SiteModelsMethods.offerModel, .init(version: second.shortVersion), options)
    #expect(try await [measure(first), measure(second)] == [250_000, 500_000])
    #expect(await rpcError { try await measure("../own") }?.code == .invalidArgument)
    #expect(!follower.report.accepted.contains(second))
    await server.shutdown(graceMilliseconds: 0)
  }

  @Test func theRoundsOfALongCampaignAreMerged() throws {
    let round = ModelOrigin.Round(members: ["mo-1"], weight: 8, norm: 2, clipped: 0, objections: [])
    let origin = ModelOrigin(
      model: first, parent: nil, campaign: "c", terms: "",
      rounds: Array(repeating: round, count: 4001), pictures: [:], figures: nil)
    let rounds = try ModelOrigin(json: origin.encoded()).rounds
    #expect(rounds.map(\.count).reduce(0, +) == 4001 && rounds[0].norm == 2)
  }
}
