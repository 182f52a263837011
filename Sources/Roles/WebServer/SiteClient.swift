import Base
import Enrollment
import ImagePipeline
import Messages
import RPC

/// Connections to the owner's and the user's daemon.
struct SiteChannels: Sendable {
  typealias Pair = (owner: Channel, user: Channel)

  /// A browser that stops reading holds credit of its connection, so each person uses only one.
  private let pairs: [Pair]

  init(count: Int = 8, _ make: () throws -> Pair) rethrows {
    pairs = try (0..<count).map { _ in try make() }
  }

  /// The channels for the calls of the server itself.
  var own: Pair { pairs[0] }

  func client(for person: Identity, purpose: String) -> SiteClient {
    SiteClient(
      channels: pairs[Int(person.node.hashValue.magnitude % UInt(pairs.count))], person: person,
      purpose: purpose.isEmpty ? nil : purpose)
  }

  /// Commits the changes in the server's own name, and returns all settings of the site.
  func syncSettings(_ changes: [SiteSetting]) async throws -> [SiteSetting] {
    let call = try await own.user.open(
      ImageUserMethods.syncSettings, CallOptions(timeout: .seconds(10)))
    try await call.sendLast(SiteSettings(settings: changes))
    var all: [SiteSetting] = []
    var sizeBytes = 0
    while let reply = try await call.receiveMessage() {
      all += reply.settings
      sizeBytes += reply.settings.reduce(0) { $0 + 128 + $1.id.count + $1.value.count }
      guard sizeBytes <= 32 << 20 else {
        throw RPCError(.resourceExhausted, "the site has too many settings")
      }
    }
    return all
  }

  func close() { for pair in pairs { for channel in [pair.owner, pair.user] { channel.close() } } }
}

/// Calls the daemons of the site in the name of one person.
struct SiteClient: Sendable {
  let channels: SiteChannels.Pair
  let person: Identity
  let purpose: String?
  /// Not 0: a reply had the own cases as of this time, because the masters do not answer.
  let asOfMilliseconds = Locked<UInt64>(0)

  /// Long enough for a restart of a daemon, or an election.
  private static let patience = Duration.seconds(15)

  func call<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request) async throws
    -> Reply
  {
    try await Self.retrying {
      try await channel(for: method.name).unary(method, request, options(300))
    }
  }

  /// Sends one request, and lets `receive` read the replies. `receive` may run again after an
  /// error, and may return the call.
  func stream<Request, Reply, Value>(
    _ method: Method<Request, Reply>, _ request: Request, bulk: [UInt8] = [], seconds: Int = 120,
    _ receive: (ClientCall<Request, Reply>) async throws -> Value
  ) async throws -> Value {
    try await Self.retrying {
      let call = try await channel(for: method.name).open(method, options(seconds))
      do {
        try await call.send(request)
        if !bulk.isEmpty { try await call.send(bulk: bulk) }
        try await call.finishSending()
        return try await receive(call)
      } catch {
        call.cancel()
        throw error
      }
    }
  }

  /// Sends a header, and then a file as it arrives. Only the start can be repeated.
  func send<Header, Reply, Value>(
    _ method: Method<Header, Reply>, _ header: Header,
    pieces next: () async throws -> [UInt8]?,
    _ receive: (ClientCall<Header, Reply>) async throws -> Value
  ) async throws -> Value {
    let call = try await Self.retrying {
      try await channel(for: method.name).open(method, options(3600))
    }
    defer { call.cancel() }
    try await call.send(header)
    while let piece = try await next() { try await call.send(bulk: piece) }
    try await call.finishSending()
    return try await receive(call)
  }

  /// Opens the stream for the files of one request.
  func store<Item>() async throws -> StoreClient<Item> {
    // The owner refuses a person without the role before the body arrives.
    _ = try await call(ImageOwnerMethods.checkFiles, CheckFilesRequest())
    return StoreClient(try await channels.owner.open(ImageOwnerMethods.store, options(3600)))
  }

  /// The items of a listing, and its last message. The user's daemon omits withheld patients.
  func list(_ request: ListSeriesRequest) async throws -> ListSeriesReply {
    try await stream(ImageUserMethods.listSeries, request.consented) { call in
      var all = ListSeriesReply()
      while let reply = try await call.receiveMessage() {
        all.items += reply.items
        all.next = reply.next

        all.counts = reply.counts
        all.listed = reply.listed
        // A viewer must not take a part of a series for the whole.
        if reply.omittedFiles > 0 { throw reply.outage }
        asOfMilliseconds.withLock { $0 = max($0, reply.asOfMilliseconds) }
        guard all.items.count <= Self.maximumItems else {
          throw Problem(413, "The request covers more than \(Self.maximumItems) series or files.")
        }
      }
      return all
    }
  }

  /// Throws if a list of this request was from before an outage, and so may lack a case.
  func requireCurrent() throws(RPCError) {
    if case let time = asOfMilliseconds.withLock({ $0 }), time > 0 {
      throw ListSeriesReply(asOfMilliseconds: time).outage
    }
  }

  private static let maximumItems = 50_000

  /// The series of ids of any level. A named file is the central one. Omits unknown ids.
  func series(of ids: [[UInt8]]) async throws -> [SeriesEntry] {
    ids.isEmpty ? [] : try await list(ListSeriesRequest(ids: ids)).series
  }

  /// The series that stands for an id: among several, the largest one of the latest study.
  func mainSeries(of id: [UInt8]) async throws -> CaseSummary {
    let all = try await series(of: [id]).map(CaseSummary.init)
    let searchable = all.filter { $0.series.slices > 0 }
    let largest = searchable.filter { $0.file.studyID == searchable[0].file.studyID }.max {
      $0.series.slices < $1.series.slices
    }
    guard let found = largest ?? all.first else { throw RPCError(.notStored, "") }
    return found
  }

  /// All lists of the person if the id is empty.
  func lists(_ id: [UInt8] = []) async throws -> [CaseList] {
    try await stream(ImageUserMethods.getLists, GetListsRequest(listID: id)) { call in
      var lists: [CaseList] = []
      while let list = try await call.receiveMessage() { lists.append(list) }
      return lists
    }
  }

  private func channel(for method: String) -> Channel {
    method.hasPrefix("sfmedir.v1.ImageOwner/") ? channels.owner : channels.user
  }

  private func options(_ seconds: Int) -> CallOptions {
    var options = CallOptions(timeout: .seconds(seconds))
    options.attribute(to: person, purpose: purpose)
    return options
  }

  /// All methods that the web server may call can be repeated.
  static func retrying<Value>(_ body: () async throws -> Value) async throws -> Value {
    let deadline = Instant.now + Self.patience
    return try await Backoff(first: .milliseconds(100), longest: .seconds(1)).run(body) {
      guard let error = $0 as? RPCError, Instant.now < deadline else { return false }
      if [.queueFull, .overloaded, .tooManyCalls].contains(error.reason) { return true }
      return error.code == .unavailable
        && ![.notEnoughShadows, .mastersUnreachable].contains(error.reason)
    }
  }
}

extension ListSeriesRequest {
  fileprivate var consented: ListSeriesRequest {
    var request = self
    request.filter = filter ?? SeriesFilter()
    request.filter?.consented = true
    return request
  }
}

extension ListSeriesReply {
  var series: [SeriesEntry] {
    items.compactMap { if case .series(let entry) = $0.item { entry } else { nil } }
  }

  var files: [FileEntry] {
    items.compactMap { if case .file(let file) = $0.item { file } else { nil } }
  }
}

extension ClientCall {
  /// Receives the message that comes before raw bytes.
  func header() async throws -> Reply {
    guard let header = try await receiveMessage() else {
      throw RPCError(.dataLoss, "the reply is empty")
    }
    return header
  }

  /// Passes on exactly `count` raw bytes, and ends the call.
  func relay(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
    defer { cancel() }
    try await copy(count: count, to: write)
    // Otherwise the audit would record a cancelled call.
    _ = try? await receive()
  }

  /// Passes on exactly `count` raw bytes.
  func copy(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
    var left = count
    while left > 0 {
      guard case .bulk(let piece) = try await receive(), piece.count <= left else {
        throw RPCError(.dataLoss, "the reply does not have the announced \(count) bytes")
      }
      left -= UInt64(piece.count)
      try await write(piece)
    }
  }
}
