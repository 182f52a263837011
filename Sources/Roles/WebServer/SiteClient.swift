import Base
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

  func client(for person: Identity, purpose: String) -> SiteClient {
    SiteClient(
      channels: pairs[Int(person.node.hashValue.magnitude % UInt(pairs.count))], person: person,
      purpose: purpose.isEmpty ? nil : purpose)
  }

  func close() { for pair in pairs { for channel in [pair.owner, pair.user] { channel.close() } } }
}

/// Calls the daemons of the site in the name of one person.
struct SiteClient: Sendable {
  let channels: SiteChannels.Pair
  let person: Identity
  let purpose: String?

  /// Long enough for a restart of a daemon, or an election.
  private static let patience = Duration.seconds(15)

  func call<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request) async throws
    -> Reply
  {
    try await retrying { try await channel(for: method.name).unary(method, request, options(300)) }
  }

  /// Sends one request, and lets `receive` read the replies. `receive` may run again after an
  /// error, and may return the call.
  func stream<Request, Reply, Value>(
    _ method: Method<Request, Reply>, _ request: Request, bulk: [UInt8] = [], seconds: Int = 120,
    _ receive: (ClientCall<Request, Reply>) async throws -> Value
  ) async throws -> Value {
    try await retrying {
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
    let call = try await retrying {
      try await channel(for: method.name).open(method, options(3600))
    }
    defer { call.cancel() }
    try await call.send(header)
    while let piece = try await next() { try await call.send(bulk: piece) }
    try await call.finishSending()
    return try await receive(call)
  }

  /// The items of a listing that has no withheld patients, and its last message.
  func list(_ request: ListSeriesRequest) async throws -> ListSeriesReply {
    try await stream(ImageUserMethods.listSeries, request.consented) { call in
      var all = ListSeriesReply()
      while let reply = try await call.receiveMessage() {
        all.items += reply.items
        (all.next, all.counts) = (reply.next, reply.counts)
        guard all.items.count <= Self.maximumItems else {
          throw Problem(413, "This series has more than \(Self.maximumItems) files.")
        }
      }
      return all
    }
  }

  private static let maximumItems = 50_000

  /// The series of these files, each with that file as its central one. Omits unknown ones.
  func series(of images: [[UInt8]]) async throws -> [SeriesEntry] {
    images.isEmpty ? [] : try await list(ListSeriesRequest(fileIDs: images)).series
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
  private func retrying<Value>(_ body: () async throws -> Value) async throws -> Value {
    let deadline = Instant.now + Self.patience
    return try await Backoff(first: .milliseconds(100), longest: .seconds(1)).run(body) {
      guard let error = $0 as? RPCError, Instant.now < deadline else { return false }
      if [.queueFull, .overloaded, .tooManyCalls].contains(error.reason) { return true }
      return error.code == .unavailable && error.reason != .notEnoughShadows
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
    items.compactMap { if case .file(let file) = $0.item, !file.withheld { file } else { nil } }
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
