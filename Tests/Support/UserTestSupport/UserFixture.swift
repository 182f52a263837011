import Base
import Catalogue
import DaemonSupport
import Enrollment
import ImageEncoder
import ImagePipeline
import ImageTestSupport
import ImageUser
import Keys
import Messages
import RPC
import SentenceModel
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserCore

/// A user's server with a master that has sealed files.
package final class UserFixture: Sendable {
  package let network: TestNetwork
  package let user: ImageUser
  package let server: Server
  package let client: Channel
  /// Has the kept queries.
  package let folder: TemporaryDirectory
  package var core: UserCore { user.core }
  package var master: MasterProxy { network.master }
  /// Acts as an owner of the main site.
  package var site: TestSite { network.site() }
  package var searches: [SearchCodesRequest] { master.requests(MasterCloudMethods.searchCodes) }
  package var changeRequests: [StreamChangesRequest] {
    master.requests(MasterCloudMethods.streamChanges)
  }
  package let options = CallOptions(timeout: .seconds(300))

  /// - Parameters:
  ///   - node: another name creates another user of the same masters.
  ///   - indexPath: file of the index. Nil keeps it in memory.
  ///   - network: nil starts another master.
  package init(
    keys: KeyRing = TestImages.keys(), indexPath: String? = nil, network: TestNetwork? = nil,
    node: String = "mu-1", folder: TemporaryDirectory? = nil, models: ModelSet? = nil,
    sentences: (any SentenceEmbedder)? = nil, change: (inout ImageUserLimits) -> Void = { _ in }
  ) throws {
    self.network = try network ?? TestNetwork()
    var limits = ImageUserLimits()
    limits.wholeFileBytes = 4 << 20
    // Most tests falsify or count what the master sends.
    limits.cacheBytes = 0
    // The results of a test must not depend on the speed of the machine.
    limits.catchUpTimeout = Wait.standardLimit
    change(&limits)
    self.folder = try folder ?? TemporaryDirectory()
    var setup = UserCore.Setup(
      identity: try self.network.identity(.imageUser, node),
      certificateExpiresAt: { Timestamp(milliseconds: 42) },
      models: try models ?? ModelSet(TestImages.model()),
      readers: self.network.readers(workers: limits.workers), keys: self.network.keySource(keys),
      leader: ServiceClient(
        over: [try self.network.masterChannel(as: .imageUser, node)],
        configuration: ServiceClient.mastersConfiguration(ConnectionLimits())),
      stateDirectory: self.folder.path, logger: self.network.log.logger)
    setup.limits = limits
    setup.indexPath = indexPath
    setup.database = indexPath == nil ? Self.database(site: self.folder.path) : nil
    setup.audit = self.network.audit
    let user = try ImageUser(setup, sentences: sentences, pageURL: "https://cases.example")
    self.user = user
    (server, client) = try self.network.serve(
      .imageUser, node, interceptors: user.host.interceptors
    ) {
      user.host.register(on: &$0)
    }
  }

  package func feature<Feature: UserFeature>(_: Feature.Type) throws -> Feature {
    try #require(user.host.features.lazy.compactMap { $0 as? Feature }.first)
  }

  /// `make check WHAT=postgresql` runs all tests again with this engine.
  package static func database(site: String) -> IndexDatabase? {
    ServiceManager.environment("SFMEDIR_TEST_DATABASE").map { IndexDatabase(url: $0, site: site) }
  }

  /// Stops all servers. Checks first that no call has left any work, memory or call to the master.
  package func stop() async {
    await eventually {
      self.core.resources.filesInMemory.load == (0, 0, 0) && self.master.runningCalls == 0
    }
    await network.stop([server])
  }

  /// A fixture whose master has the first files of ``TestImages/png(_:)``.
  package static func storing(
    _ count: Int
  ) async throws -> (UserFixture, [FileID]) {
    let fixture = try UserFixture()
    var ids: [FileID] = []
    for index in 0..<count { ids.append(try await fixture.store(TestImages.png(index))) }
    return (fixture, ids)
  }

  /// Stores a file as an owner would.
  @discardableResult
  package func store(
    _ bytes: [UInt8], name: String = "a.png", patient: String? = nil,
    labels: KeyValuePairs<String, String> = [:],
    into collection: String = "default",
    model: HashModel? = nil, encoder: EncoderModel? = nil,
    forge: (inout ObjectRecord) async throws -> Void = { _ in }
  ) async throws -> FileID {
    try await site.store(
      [bytes], name: name, patient: patient, labels: labels, into: collection, model: model,
      encoder: encoder, forge: forge
    ).fileIDs[0]
  }

  package func remove(_ id: FileID) async throws { try await site.remove(.file(id)) }

  package typealias QueryCall = ClientCall<QueryImagesHeader, QueryReply>

  package func open(
    _ query: [UInt8], count: UInt32 = 10, withFiles: Bool = true,
    timeout: Duration = .seconds(300), change: (inout QueryImagesHeader) -> Void = { _ in }
  ) async throws -> QueryCall {
    let call = try await client.open(
      ImageUserMethods.queryImages, CallOptions(timeout: timeout))
    var header = QueryImagesHeader(
      count: count, withFiles: withFiles, fileBytes: UInt64(query.count))
    change(&header)
    if header.purpose == .unspecified { header.purpose = .care }
    try await call.send(header)
    try await call.send(bulk: query)
    try await call.finishSending()
    return call
  }

  package typealias Answer = (result: QueryResult, file: [UInt8])

  /// The next result. Messages before the first result are skipped.
  package func next(_ call: QueryCall) async throws -> Answer? {
    while let reply = try await call.receiveMessage() {
      guard let result = reply.result else { continue }
      return (result, try await call.receiveBulk(count: result.fileBytes, maximum: 1 << 30))
    }
    return nil
  }

  package func query(
    _ query: [UInt8], count: UInt32 = 10, withFiles: Bool = true
  ) async throws -> [Answer] {
    let call = try await open(query, count: count, withFiles: withFiles)
    var answers: [Answer] = []
    while let answer = try await next(call) { answers.append(answer) }
    return answers
  }

  /// A search without originals: the summary and the results.
  package func search(
    _ query: [UInt8], count: UInt32 = 10, change: (inout QueryImagesHeader) -> Void = { _ in }
  ) async throws -> (summary: QuerySummary, results: [QueryResult]) {
    let call = try await open(query, count: count, withFiles: false, change: change)
    let summary = try #require(try await call.receiveMessage()?.summary)
    var results: [QueryResult] = []
    while let reply = try await call.receiveMessage() {
      results.append(try #require(reply.result))
    }
    return (summary, results)
  }

  package func get(_ id: [UInt8]) async throws -> (header: GetFileHeader, file: [UInt8]) {
    let call = try await client.open(ImageUserMethods.getFile, options)
    try await call.sendLast(GetFileRequest(fileID: id, purpose: .care))
    let header = try #require(try await call.receiveMessage())
    let file = try await call.receiveBulk(count: header.fileBytes, maximum: 1 << 30)
    #expect(try await call.receiveMessage() == nil)
    return (header, file)
  }

  package func refusalOfGet(_ id: [UInt8]) async -> RPCError? {
    await refusalOf { _ = try await self.get(id) }
  }
}
