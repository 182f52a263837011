import Base
import Messages
import RPC
import SiteMessages

/// The owner's and the user's daemon of a site, as every door calls them (docs/design/site.md).
///
/// This file has the calls with their retries. The extensions have the operations.
package struct Site: Sendable {
  package typealias Channels = (owner: Channel, user: Channel)

  private enum Caller {
    /// A person who waits at a terminal, and calls with their own certificate.
    case person(Identity)
    /// A server that answers a request of this person.
    case standIn(Identity)
    /// A daemon that works in its own name. Its jobs repeat what has failed.
    case daemon
  }

  private let caller: Caller
  private var channel: @Sendable (Role) throws -> Channel
  /// The free text that says why the calls are made, for the audit.
  private var reason: String?
  /// The HL7 sender for which a gateway calls.
  private var sender: String?
  /// What the cases are wanted for. The user's daemon decides what that admits.
  package private(set) var purpose = Purpose.browsing
  /// Whether files are read for a data set, which keeps removed and replaced ones.
  var readsFrozen = false
  /// The id under which changes are made, so that one undo takes them back.
  package private(set) var command = CommandID(
    marking: Runtime.entropy.bytes(CommandID.byteCount))
  package private(set) var timeouts = CallTimeouts()
  /// The time at which an outdated list of series was last current, if this client has received
  /// such a list because the masters were unreachable. It is nil if all its lists were current.
  package let asOf = Locked<Timestamp?>(nil)

  /// How long a server retries: long enough for a restart of a daemon, or an election.
  private static let serverWindow = Duration.seconds(15)
  /// How long a person waits for the restart of a daemon.
  private static let personWindow = Duration.seconds(10)
  private static let backoff = Backoff(first: .milliseconds(100), longest: .seconds(1))

  /// Creates the client of a person's command.
  ///
  /// - Parameter channel: returns the channel to the daemons of a role. Throws if there are none.
  package init(
    of person: Identity, timeouts: CallTimeouts,
    channel: @escaping @Sendable (Role) throws -> Channel
  ) {
    caller = .person(person)
    self.channel = channel
    self.timeouts = timeouts
  }

  /// Creates the client with which a server answers one request of a person.
  package init(_ channels: Channels, for person: Identity, reason: String?) {
    caller = .standIn(person)
    channel = { $0 == .imageOwner ? channels.owner : channels.user }
    self.reason = reason
  }

  /// Creates the client of a daemon that calls in its own name.
  package init(_ channels: Channels) {
    caller = .daemon
    channel = { $0 == .imageOwner ? channels.owner : channels.user }
  }

  /// The person for whom the calls are made. A daemon's own client has none.
  package var person: Identity {
    switch caller {
    case .person(let person), .standIn(let person): person
    case .daemon: preconditionFailure("this client calls in the name of a daemon")
    }
  }

  /// Whether the client answers requests of others, such as a browser's.
  var isServer: Bool { if case .standIn = caller { true } else { false } }

  package func with(purpose: Purpose) -> Site {
    var site = self
    site.purpose = purpose
    return site
  }

  package func with(command: CommandID) -> Site {
    var site = self
    site.command = command
    return site
  }

  package func with(reason: String) -> Site {
    var site = self
    site.reason = reason
    return site
  }

  /// Returns the client with which a gateway passes on the messages of an HL7 sender.
  ///
  /// - Parameter sender: the name from the gateway's settings. It must pass `Identity.isName`.
  package func with(sender: String) -> Site {
    var site = self
    site.sender = sender
    return site
  }

  /// Returns a client whose calls all go to one daemon, such as a gateway.
  package func calling(_ daemon: Channel) -> Site {
    var site = self
    site.channel = { _ in daemon }
    return site
  }

  // MARK: Calls

  /// Calls a method with one request and one reply. `seconds` is the timeout of each attempt.
  package func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, seconds: Int? = nil
  ) async throws -> Reply {
    let channel = try channel(for: method.name)
    let options = options(seconds ?? (isServer ? 300 : CallTimeouts.smallSeconds))
    return try await repeating(at: channel, isRepeatable: method.idempotency != .unknown) {
      try await channel.unary(method, request, options)
    }
  }

  /// Calls a streaming method with one request, and returns what `receive` makes of the replies.
  /// After a failure the call may be repeated, so `receive` may run more than once. The call stays
  /// open if `receive` succeeds, so `receive` may return it for further reading.
  ///
  /// - Parameters:
  ///   - bulk: the raw bytes that follow the request.
  ///   - seconds: the timeout of each attempt.
  ///   - prepare: runs before each attempt but the first.
  package func stream<Request, Reply, Value>(
    _ method: Method<Request, Reply>, _ request: Request, bulk: Bulk? = nil, seconds: Int = 120,
    beforeRepeating prepare: () async throws -> Void = {},
    _ receive: (ClientCall<Request, Reply>) async throws -> Value
  ) async throws -> Value {
    let channel = try channel(for: method.name)
    if let bulk, !bulk.isRepeatable {
      let call = try await repeating(at: channel, isRepeatable: true) {
        try await channel.open(method, options(CallTimeouts.longestSeconds))
      }
      try await call.send(request, followedBy: bulk)
      return try await receive(call)
    }
    var isFirst = true
    return try await repeating(at: channel, isRepeatable: method.idempotency != .unknown) {
      if !exchange(&isFirst, with: false) { try await prepare() }
      let call = try await channel.open(method, options(seconds))
      do {
        try await call.send(request, followedBy: bulk)
        return try await receive(call)
      } catch {
        call.cancel()
        throw error
      }
    }
  }

  /// Calls a streaming method with one request, and returns all its replies.
  package func replies<Request, Reply>(
    to method: Method<Request, Reply>, _ request: Request, seconds: Int = 120
  ) async throws -> [Reply] {
    try await stream(method, request, seconds: seconds) { call in
      var replies: [Reply] = []
      while let reply = try await call.receiveMessage() { replies.append(reply) }
      return replies
    }
  }

  /// Returns all pages of a list. `next` returns the position after a page, which is empty after
  /// the last one.
  func pages<Page>(of method: Method<PageRequest, Page>, next: (Page) -> [UInt8]) async throws
    -> [Page]
  {
    var pages: [Page] = []
    var after: [UInt8] = []
    while true {
      let page = try await call(method, PageRequest(after: after), seconds: 600)
      pages.append(page)
      if next(page).isEmpty { return pages }
      guard after.lexicographicallyPrecedes(next(page)) else {
        throw RPCError(.internalError, "the pages of \(method.name) do not advance")
      }
      after = next(page)
    }
  }

  /// Begins a call, which is never repeated.
  func open<Request, Reply>(_ method: Method<Request, Reply>, seconds: Int) async throws
    -> ClientCall<Request, Reply>
  {
    try await channel(for: method.name).open(method, options(seconds))
  }

  private func channel(for method: String) throws -> Channel {
    try channel(method.hasPrefix("sfmedir.v1.ImageUser/") ? .imageUser : .imageOwner)
  }

  private func options(_ seconds: Int) -> CallOptions {
    var options = CallOptions(timeout: timeouts.seconds(seconds))
    if case .standIn(let person) = caller {
      options.attribute(to: person, purpose: reason)
    } else if let reason {
      options.metadata = [MetadataEntry(key: Attribution.purposeKey, value: Array(reason.utf8))]
    }
    if let sender {
      options.metadata.append(MetadataEntry(key: Attribution.senderKey, value: Array(sender.utf8)))
    }
    return options
  }

  // MARK: Retries

  /// Runs `body`, which makes a call over `channel`. If the daemon is lost during a repeatable
  /// call, another one of the site takes over, however long the call has run. Within the caller's
  /// window, the call also waits for a daemon that restarts.
  private func repeating<Value>(
    at channel: Channel, isRepeatable: Bool, _ body: () async throws -> Value
  ) async throws -> Value {
    let window: Duration =
      switch caller {
      case .person: min(Self.personWindow, timeouts.small)
      case .standIn: Self.serverWindow
      case .daemon: .zero
      }
    let deadline = Instant.now + window
    var takeovers = channel.hasStandIns && isRepeatable ? 2 : 0
    return try await Self.backoff.run(body) { (failure: any Error) -> Bool in
      guard let error = failure as? RPCError else { return false }
      if error.code == .unavailable, !error.isAnswer, !error.wasNotStarted, takeovers > 0 {
        takeovers -= 1
        return true
      }
      guard Instant.now < deadline else { return false }
      if isServer, isRepeatable || error.wasNotStarted { return Self.passes(error) }
      // Any other answer is final for a person, because the daemon has made its own retries.
      return error.code == .unavailable && error.wasNotStarted
        && (!error.isAnswer || error.reason == .draining)
    }
  }

  /// Runs `body`, which calls a daemon, and repeats it for up to 15 seconds while that daemon is
  /// unavailable or overloaded.
  package static func retrying<Value>(_ body: () async throws -> Value) async throws -> Value {
    let deadline = Instant.now + serverWindow
    return try await backoff.run(body) { (error: any Error) -> Bool in
      Instant.now < deadline && (error as? RPCError).map(passes) == true
    }
  }

  /// Whether the error usually ends within seconds.
  private static func passes(_ error: RPCError) -> Bool {
    if [.queueFull, .overloaded, .tooManyCalls].contains(error.reason) { return true }
    let lasting: [Reason?] = [
      .notEnoughShadows, .notEnoughSlaves, .notEnoughDomains, .mastersUnreachable,
    ]
    return error.code == .unavailable && !lasting.contains(error.reason)
  }
}

/// The error that a request would need too much work or memory.
package struct TooWide: Error, CustomStringConvertible {
  package let description: String
}
