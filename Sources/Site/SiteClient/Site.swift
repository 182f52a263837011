import Base
import Cases
import Enrollment
import ImagePipeline
import Messages
import RPC

/// Calls the owner's and the user's daemon of the site in the name of one person.
package struct Site: Sendable {
  private let channels: (owner: Channel, user: Channel)
  package let person: Identity
  private let purpose: String?
  /// The time at which an outdated list of series was last current, if this client has received
  /// such a list because the masters were unreachable. It is nil if all its lists were current.
  package let asOf = Locked<Timestamp?>(nil)

  /// How long calls are retried: long enough for a restart of a daemon, or an election.
  private static let retryWindow = Duration.seconds(15)

  package init(channels: (owner: Channel, user: Channel), person: Identity, purpose: String?) {
    self.channels = channels
    self.person = person
    self.purpose = purpose
  }

  package func call<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request)
    async throws
    -> Reply
  {
    try await Self.retrying {
      try await channel(for: method.name).unary(method, request, options(300))
    }
  }

  /// Calls a streaming method of the owner's or the user's daemon with one request, and returns
  /// what `receive` makes of the replies. While the daemon is unavailable, the call is repeated, so
  /// `receive` may run more than once. The call stays open if `receive` succeeds, so `receive` may
  /// return it for further reading.
  ///
  /// `bulk` has raw bytes to send after the request, and `seconds` is the timeout of each attempt.
  package func stream<Request, Reply, Value>(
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

  /// Uploads a file to the owner's or the user's daemon: sends the message `header`, and then each
  /// piece that `next` returns, until nil. Returns what `receive` makes of the replies. Only the
  /// opening of the call is retried.
  package func send<Header, Reply, Value>(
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

  /// Opens a `Store` stream to the owner's daemon, over which the caller can upload many files.
  /// Throws at once if the person may not upload.
  package func store<Item>() async throws -> StoreClient<Item> {
    // The owner refuses a person without the role before the body arrives.
    _ = try await call(ImageOwnerMethods.checkFiles, CheckFilesRequest())
    return StoreClient(try await channels.owner.open(ImageOwnerMethods.store, options(3600)))
  }

  /// Lists series or files through the user's daemon, and returns its reply messages merged into
  /// one. Patients who have objected to the use of their files are omitted. Throws if the list has
  /// more than 50,000 entries, or if it lacks files because the masters do not answer.
  ///
  /// - Parameter showsGaps: whether the caller tells its user of series that a filter by attributes
  ///   could not compare. Otherwise such an answer is refused.
  package func list(_ request: ListSeriesRequest, showsGaps: Bool = false) async throws
    -> ListSeriesReply
  {
    try await stream(ImageUserMethods.listSeries, request.consented) { call in
      var all = ListSeriesReply()
      while let reply = try await call.receiveMessage() {
        try request.filter?.confirm(reply.coverage)
        if !showsGaps { try reply.coverage?.requireComplete() }
        all.coverage = reply.coverage
        all.items += reply.items
        all.next = reply.next

        all.counts = reply.counts
        all.listed = reply.listed
        // A viewer must not take a part of a series for the whole.
        if reply.omittedFiles > 0 { throw reply.outage }
        noteOutage(asOf: Timestamp(nonzero: reply.asOfMilliseconds))
        guard all.items.count <= Self.maximumItems else {
          throw TooWide(
            description: "The request covers more than \(Self.maximumItems) series or files.")
        }
      }
      return all
    }
  }

  /// Remembers that this client has received an outdated answer, because the masters were
  /// unreachable. `time` is when the answer's data were last current. Does nothing if `time` is
  /// nil.
  package func noteOutage(asOf time: Timestamp?) {
    guard let time else { return }
    asOf.withLock { $0 = max($0 ?? time, time) }
  }

  /// Throws if this client has received an outdated list of series or files, because the masters
  /// were unreachable. Such a list may be incomplete.
  package func requireCurrent() throws(RPCError) {
    if let time = asOf.withLock({ $0 }) {
      throw ListSeriesReply(asOfMilliseconds: time.milliseconds).outage
    }
  }

  private static let maximumItems = 50_000

  /// Returns the series that belong to ids of patients, studies, series or files. For the id of a
  /// file, the entry's field `central` has that file instead of the series' middle file. Unknown
  /// ids are omitted.
  package func series(of ids: [[UInt8]]) async throws -> [SeriesEntry] {
    ids.isEmpty ? [] : try await list(ListSeriesRequest(ids: ids)).series
  }

  /// Returns the series that represents the patient, study, series or file with this id. If there
  /// are several series, it is the one with the most slices in the latest study. Throws `NotStored`
  /// if there is none.
  package func mainSeries(of id: [UInt8]) async throws -> CaseSummary {
    let all = try await series(of: [id]).map(CaseSummary.init)
    let searchable = all.filter { $0.series.slices > 0 }
    let largest = searchable.filter { $0.file.studyID == searchable[0].file.studyID }.max {
      $0.series.slices < $1.series.slices
    }
    guard let found = largest ?? all.first else { throw RPCError(.notStored, "") }
    return found
  }

  /// Returns the person's saved list of cases that has the given id, or all saved lists of the
  /// person if the id is nil.
  package func lists(_ id: ListID? = nil) async throws -> [CaseList] {
    let request = GetListsRequest(listID: id?.bytes ?? [])
    return try await stream(ImageUserMethods.getLists, request) { call in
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

  /// Runs `body`, which calls a daemon, and repeats it for up to 15 seconds while that daemon is
  /// unavailable or overloaded. This is safe for all methods that the web server or the gateway may
  /// call.
  package static func retrying<Value>(_ body: () async throws -> Value) async throws -> Value {
    let deadline = Instant.now + Self.retryWindow
    return try await Backoff(first: .milliseconds(100), longest: .seconds(1)).run(body) {
      guard let error = $0 as? RPCError, Instant.now < deadline else { return false }
      if [.queueFull, .overloaded, .tooManyCalls].contains(error.reason) { return true }
      let lasting: [Reason?] = [
        .notEnoughShadows, .notEnoughSlaves, .notEnoughDomains, .mastersUnreachable,
      ]
      return error.code == .unavailable && !lasting.contains(error.reason)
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
  package var series: [SeriesEntry] {
    items.compactMap { if case .series(let entry) = $0.item { entry } else { nil } }
  }

  package var files: [FileEntry] {
    items.compactMap { if case .file(let file) = $0.item { file } else { nil } }
  }
}

extension ClientCall {
  /// Receives the message that precedes the raw bytes of a reply. Throws if the reply is empty.
  package func header() async throws -> Reply {
    guard let header = try await receiveMessage() else {
      throw RPCError(.dataLoss, "the reply is empty")
    }
    return header
  }

  /// Passes exactly `count` raw bytes of the reply to `write`, and ends the call.
  package func relay(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
    defer { cancel() }
    try await copy(count: count, to: write)
    // Otherwise the audit would record a cancelled call.
    _ = try? await receive()
  }

  /// Passes exactly `count` raw bytes of the reply to `write`, and leaves the call open.
  package func copy(count: UInt64, to write: ([UInt8]) async throws -> Void) async throws {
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

/// The error that a request would need too much work or memory.
package struct TooWide: Error, CustomStringConvertible {
  package let description: String
}
