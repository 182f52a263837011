import Base
import Dicom
import Enrollment
import ImageEncoder
import ImageOwner
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import OwnerCore
import RPC
import Similarity
import SiteClient
import SiteMessages
import TestScheduling
import TestSupport
import Testing

/// An owner's server with a master, and the calls of one client.
package struct OwnerFixture: Sendable {
  package typealias Fetched = (view: CaseView, metadata: FileMetadata, file: [UInt8])

  package let network: TestNetwork
  package let daemon: ImageOwner
  private let server: Server
  package private(set) var client: Channel
  private var options = CallOptions.generous
  package var owner: Owner { daemon.core }
  package var master: MasterProxy { network.master }

  /// - Parameter other: the first owner of the site, if this is the second one.
  package init(
    beside other: OwnerFixture? = nil, keys: KeyRing = TestImages.keys(),
    rules: [CollectionRule] = [], models: ModelSet? = nil, checksPixels: Bool = false,
    change: (inout ImageOwnerLimits) -> Void = { _ in }
  ) throws {
    let network = try other?.network ?? TestNetwork()
    let node = other == nil ? "mo-1" : "mo-2"
    var limits = other?.owner.limits ?? ImageOwnerLimits()
    limits.wholeFileBytes = 4 << 20
    // The objects of a test must not depend on the speed of the machine.
    limits.seriesPause = .seconds(3600)
    change(&limits)
    let owner = ImageOwner(
      identity: try network.identity(.imageOwner, node),
      certificateExpiresAt: { Timestamp(milliseconds: 42) },
      models: try models ?? ModelSet(TestImages.model()),
      readers: network.readers(workers: limits.workers), keys: network.keySource(keys),
      master: ServiceClient(
        over: [try network.masterChannel(as: .imageOwner, node)],
        configuration: ServiceClient.mastersConfiguration(ConnectionLimits())),
      limits: limits, rules: rules, takesSynthetic: !checksPixels, audit: network.audit,
      logger: network.log.logger)
    let served = try network.serve(.imageOwner, node, interceptors: owner.interceptors) {
      owner.register(on: &$0)
    }
    self.network = network
    daemon = owner
    server = served.server
    client = served.channel
    _ = Teardown { [self] in await waitUntilIdle() }
  }

  /// The same owner for another caller. A web server stands in for the uploader "token".
  package func called(by role: Role, _ name: String) throws -> OwnerFixture {
    var other = self
    other.client = try network.channel(to: server.address, of: .imageOwner, as: role, name)
    if role == .web {
      other.options.attribute(to: try network.identity(.uploader, "token"), purpose: nil)
    }
    return other
  }

  /// The same owner for the gateway "pacs-1", which passes on the messages of an HL7 sender.
  package func called(forSender sender: String) throws -> OwnerFixture {
    var other = try called(by: .gateway, "pacs-1")
    other.options.metadata = [MetadataEntry(key: Attribution.senderKey, value: Array(sender.utf8))]
    return other
  }

  package func called(by roles: Set<Role>, _ name: String) throws -> OwnerFixture {
    let person = try #require(Identity(cluster: owner.identity.cluster, roles: roles, node: name))
    var other = self
    other.client = network.channel(to: server.address, of: .imageOwner, as: person)
    return other
  }

  /// The same owner after a restart with other models. It serves no calls.
  package func restarted(with model: HashModel, encoder: EncoderModel? = nil) -> ImageOwner {
    restarted(with: ModelSet(model, encoder: encoder))
  }

  package func restarted(with models: ModelSet) -> ImageOwner {
    ImageOwner(
      identity: owner.identity, certificateExpiresAt: { Timestamp(milliseconds: 42) },
      models: models, readers: owner.readers, keys: owner.keys,
      master: owner.master, limits: owner.limits, takesSynthetic: owner.takesSynthetic,
      logger: owner.logger)
  }

  /// Returns when no call has left any work, memory or call to the master.
  package func waitUntilIdle() async {
    await eventually {
      owner.filesInWork.load == (0, 0, 0) && owner.waitingFiles.load == (0, 0, 0)
        && master.runningCalls == 0
    }
  }

  package func ask<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request)
    async throws
    -> Reply
  {
    try await client.unary(method, request, options)
  }

  // MARK: Storing

  /// Sends one file, and leaves the stream open.
  package func open(
    _ bytes: [UInt8], announcing count: UInt64? = nil, timeout: Duration = .seconds(300)
  )
    async throws -> ClientCall<StoreHeader, StoreReply>
  {
    let call = try await client.open(ImageOwnerMethods.store, CallOptions(timeout: timeout))
    try await call.send(StoreHeader(fileName: "a", fileBytes: count ?? UInt64(bytes.count)))
    try await call.send(bulk: bytes)
    return call
  }

  /// Sends files in one stream. Returns their answers in the same order, also failures.
  @discardableResult
  package func store(
    all files: [[UInt8]], name: String = "a.dcm", labels: [Label] = [],
    into collection: String = "",
    namesFormerPatient: Bool = false
  ) async throws -> [StoreReply] {
    let header = StoreHeader(
      fileName: name, labels: labels, collection: collection, namesFormerPatient: namesFormerPatient
    )
    let stream = Upload<Void>(try await client.open(ImageOwnerMethods.store, options))
    let replies = Locked<[StoreReply]>([])
    try await stream.run {
      for file in files { try await stream.send((), header, bytes: file) }
    } answered: { _, reply in
      replies.withLock { $0.append(reply) }
    }
    return replies.withLock { $0 }.sorted { $0.index < $1.index }
  }

  @discardableResult
  package func store(
    _ bytes: [UInt8], name: String = "a.png", labels: [Label] = [], into collection: String = ""
  ) async throws -> StoreReply {
    let reply = try await store(all: [bytes], name: name, labels: labels, into: collection)[0]
    if let failure = reply.failure { throw failure.error }
    return reply
  }

  @discardableResult
  package func store(_ set: DataSet, into collection: String = "") async throws -> StoreReply {
    try await store(set.file(), name: "MILLER.dcm", into: collection)
  }

  package func refusal(_ bytes: [UInt8]) async -> RPCError? {
    await refusalOf { try await store(bytes) }
  }

  // MARK: Changing

  @discardableResult
  package func label(
    _ name: SubjectTarget.Name, _ labels: KeyValuePairs<String, String>,
    level: SubjectLevel = .unspecified, patients: [String] = []
  ) async throws -> ChangeReply {
    let target = SubjectTarget(name: name, widenedTo: level, patientIDs: patients)
    return try await change(
      ImageOwnerMethods.setLabels,
      .init(changes: [LabelChange(target: target, labels: .init(labels))]))
  }

  @discardableResult
  package func remove(_ id: [UInt8], restores: Bool = false) async throws -> ChangeReply {
    try await change(
      restores ? ImageOwnerMethods.restore : ImageOwnerMethods.remove,
      .init(targets: [.init(name: .id(id))]))
  }

  @discardableResult
  package func move(_ id: [UInt8], to collection: String) async throws -> ChangeReply {
    try await change(
      ImageOwnerMethods.move, .init(targets: [.init(name: .id(id))], collection: collection))
  }

  @discardableResult
  package func withhold(_ patient: String, _ isWithheld: Bool = true) async throws -> ChangeReply {
    try await change(
      ImageOwnerMethods.withhold,
      .init(targets: [.init(name: .patient(patient))], withheld: isWithheld))
  }

  private func change<Request>(_ method: Method<Request, ChangeReply>, _ request: Request)
    async throws -> ChangeReply
  {
    let reply = try await ask(method, request)
    if let failure = try #require(reply.outcomes.first).failure { throw failure.error }
    return reply
  }

  /// Asks for the plan, and carries it out.
  @discardableResult
  package func undo(_ selection: ChangeSelection) async throws -> HistoryReply {
    try await undo(selection, plan: undo(selection, plan: []).plan)
  }

  package func undo(_ selection: ChangeSelection, plan: [UInt8]) async throws -> HistoryReply {
    if plan.isEmpty {
      return try #require(await client.replies(ImageOwnerMethods.planUndo, selection).first)
    }
    return try #require(
      await client.replies(ImageOwnerMethods.undo, .init(selection: selection, plan: plan)).first)
  }

  @discardableResult
  package func undo(_ command: [UInt8]) async throws -> HistoryReply {
    try await undo(ChangeSelection(commandDigits: command.hex))
  }

  /// Stops the next call of a master's method that `slow` makes, until `fast` has finished.
  package func race(
    at method: some AnyMethod, _ slow: @escaping @Sendable () async throws -> Void,
    with fast: () async throws -> Void
  ) async throws {
    let gate = TestGate()
    master.stop(method, at: gate, calls: 1)
    async let late: Void = slow()
    await gate.reached()
    try await fast()
    gate.open()
    try await late
  }

  // MARK: Reading

  package func history(_ selection: ChangeSelection = ChangeSelection()) async throws
    -> [HistoryEntry]
  {
    try await client.replies(ImageOwnerMethods.history, selection, options).flatMap(\.entries)
  }

  package func pages(_ first: ListEntriesRequest) async throws -> [[FileEntry]] {
    var request = first
    var pages: [[FileEntry]] = []
    while true {
      let reply = try await ask(ImageOwnerMethods.listEntries, request)
      pages.append(reply.files)
      guard reply.more, let last = reply.files.last else { return pages }
      request.after = last.position
    }
  }

  /// Lists files in pages that end inside an object.
  package func listed(_ name: SubjectTarget.Name? = nil, removed: Bool = false) async throws
    -> [FileEntry]
  {
    try await pages(.init(limit: 17, removed: removed, target: name.map { .init(name: $0) }))
      .flatMap { $0 }
  }

  /// The labels of all files, in the order of their instance UIDs.
  package func labels() async throws -> [String] {
    try await listed().compactMap(\.metadata).sorted {
      $0.dicom?.instanceUid ?? "" < $1.dicom?.instanceUid ?? ""
    }.map(\.labels.text)
  }

  /// The objects of a subject, with their pictures.
  package func views(_ id: [UInt8]) async throws -> [CaseView] {
    try await network.site().views(of: #require(Subject(id)))
  }

  package func view(_ id: [UInt8]) async throws -> CaseView { try #require(await views(id).first) }

  package func fetch(_ id: [UInt8], as user: String = "mu-1", keys: KeyRing = TestImages.keys())
    async throws -> Fetched
  {
    let stored = try await network.fetch(#require(FileID(id)), as: user)
    let view = try CaseView(stored.record, keys: keys)
    let file = try view.open(#require(stored.record.files.first))
    return (view, file.metadata, try file.decrypt(stored.sealed, permit: file.custodyPermit))
  }

  /// Fetches as a site with a grant for "research".
  package func fetchElsewhere(_ id: [UInt8]) async throws -> Fetched {
    try await network.publish(
      TestImages.keys(grants: [Grant(collection: "main:research", site: "north")]))
    return try await fetch(id, as: "north/mu-1", keys: TestImages.keys(site: "north"))
  }

  package func isShared(_ id: [UInt8]) async throws -> Bool {
    do { _ = try await fetchElsewhere(id) } catch let error as RPCError
      where error.reason == .notStored
    { return false }
    return true
  }

  /// Whether the regions of a sole file's picture open.
  package func hasRegions(_ id: [UInt8], keys: KeyRing = TestImages.keys()) async throws -> Bool {
    let request = FetchRegionsRequest(objectIDs: [try await view(id).id.bytes])
    let reply = try await network.masterChannel(as: .imageUser, "mu-1").replies(
      MasterCloudMethods.fetchRegions, request
    ).first
    guard let record = reply?.keys.first, let regions = reply?.regions.first else { return false }
    return try PictureCipher(keysOf: record, ring: keys).regions(regions) != nil
  }
}

extension ChangeReply {
  /// The files that the first target has reached.
  package var files: UInt64 { outcomes[0].counts?.files ?? 0 }
  package var hasChanged: Bool { outcomes[0].changed }
}
