import Base
import Enrollment
import Logging
import Messages
import Monitoring
import RPC

/// The page on which the readers of a site look at similar cases (docs/page.md).
public final class WebPage: Sendable {
  let user: ImageUser
  let settings: WebSettings
  let auditor: (any CallAuditor)?
  let counts: UsageCounts
  let sessions = Locked(Sessions())
  let host: String
  /// The latest first.
  private let searches = Locked<[KeptSearch]>([])
  private let servers: [HTTPServer]
  private let tls: (context: TLSContext, credentials: Locked<Credentials>)?

  /// Enough to read the attributes of a large study for OHIF.
  static let answerMilliseconds: UInt64 = 120_000
  /// Each takes up to 2 MiB.
  private static let maximumSearches = 128

  /// Listens, and blocks on the disk.
  ///
  /// - Parameter authorityPEM: of the cluster, for the certificates of people.
  public init(
    _ settings: WebSettings, user: ImageUser, stateDirectory: String, authorityPEM: String,
    auditor: (any CallAuditor)?, group: EventLoopGroup
  ) throws {
    (self.settings, self.user, self.auditor) = (settings, user, auditor)
    counts = try UsageCounts(path: stateDirectory + "/usage")
    tls = try settings.tls.map { files in
      let credentials = try files.credentials(trusting: authorityPEM)
      return (try .server(credentials, allowsAnonymousClients: true), Locked(credentials))
    }
    do { servers = try Self.listen(at: settings.listen, tls: tls?.context, group) } catch {
      throw RPCError(.unavailable, "web: \(error)")
    }
    host = settings.host(port: servers[0].port)
  }

  private static func listen(
    at address: Address, tls: TLSContext?, _ group: EventLoopGroup
  ) throws -> [HTTPServer] {
    func server(_ host: String, _ port: UInt16) throws -> HTTPServer {
      try HTTPServer(
        address: Address(host: host, port: port), loop: group.nextLoop(), tls: tls,
        maximumConnections: 128, answerMilliseconds: answerMilliseconds)
    }
    let first = try server(address.host, address.port)
    // Browsers try both addresses for a name in .localhost, so no other user may have the second.
    let second = address.host == "::1" ? "127.0.0.1" : "::1"
    guard tls == nil, let probe = try? server(second, 0) else { return [first] }
    // Only a server that has started can be closed.
    probe.start { _ in HTTPResponse(.notFound) }
    probe.close()
    return [first, try server(second, first.port)]
  }

  /// Browsers send a cookie to all ports of its host. So without TLS, each login has a secret host.
  func loginHost(_ label: String = SystemEntropy().bytes(16).hex) -> String {
    settings.host(named: "\(label).localhost", port: servers[0].port)
  }

  func origin(of host: String) -> String { "\(tls == nil ? "http" : "https")://\(host)" }

  /// The page's address for browsers.
  public var origin: String { origin(of: host) }

  var now: UInt64 { SystemClock().wallMilliseconds() }

  public func start() { for server in servers { server.start { [self] in await answer($0) } } }

  public func stop() { for server in servers { server.close() } }

  /// Ends the sessions of revoked people, and trusts the bulletin's authorities.
  public func follow(_ bulletin: Bulletin) {
    sessions.withLock { $0.revokedKeys = Set(bulletin.revocations.map(\.keyDigest)) }
    changeCredentials { $0.following(bulletin) }
  }

  /// Reads the server's certificate and key again. Blocks on the disk.
  public func reload() {
    guard let files = settings.tls else { return }
    let read = Result { try files.credentials(trusting: "") }
    changeCredentials { old in
      var new = try read.get()
      (new.authorityPEM, new.revokedKeys) = (old.authorityPEM, old.revokedKeys)
      return new
    }
  }

  /// Forgets all searches, because a query may be a picture that was erased.
  public func purge() { searches.withLock { $0 = [] } }

  private func changeCredentials(_ change: (Credentials) throws -> Credentials) {
    guard let tls else { return }
    do {
      try tls.credentials.withLock { credentials in
        let changed = try change(credentials)
        try tls.context.reload(changed)
        credentials = changed
      }
    } catch {
      user.logger.error("the page keeps its old certificates", metadata: ["reason": "\(error)"])
    }
  }

  func open(_ call: ServerCall<QueryImagesHeader, OpenPageReply>) async throws {
    let header = try await call.receiveMessage()
    guard !header.byCode else {
      throw RPCError(.invalidArgument, "the page cannot search by codes")
    }
    let query = try await Query(header, previewSide: CaseSearch.querySide, of: call, at: user)
    call.context.audit(detail: "link to the page")
    let search = try await user.findCases(like: query, header, call.context)
    let reader = Sessions.Reader(
      person: call.context.identity, key: call.callerKey, purpose: call.context.purpose)
    let number = await keep(search, for: reader.person)
    let secret = sessions.withLock { $0.makeLink(for: reader, to: number, at: now) }
    // Only a script sees the fragment, so a preview of the link does not use it up.
    try await call.send(
      OpenPageReply(
        link: "\(origin(of: loginHost()))/#login/\(secret)",
        validSeconds: UInt32(Sessions.linkMilliseconds / 1000),
        cases: UInt32(search.cases.count)))
  }

  /// Returns the number of the search. A repeated search counts once, and keeps its answers.
  func keep(_ search: CaseSearch, for person: Identity?) async -> String {
    let new = KeptSearch(search, for: person, at: now)
    let isNew = withSearches { searches in
      let index = searches.firstIndex { $0.number == new.number && $0.person == person }
      var kept = index.map { searches.remove(at: $0) } ?? new
      kept.atMilliseconds = new.atMilliseconds
      searches = [kept] + searches.prefix(Self.maximumSearches - 1)
      return index == nil
    }
    if isNew { await count(person == nil ? .pacsSearch : .pageSearch) }
    return new.number
  }

  func searches(of person: Identity) -> [KeptSearch] {
    withSearches { $0.filter { $0.person == nil || $0.person == person } }
  }

  private func withSearches<Value: Sendable>(_ body: (inout [KeptSearch]) -> Value) -> Value {
    searches.withLock { searches in
      searches.removeAll { $0.atMilliseconds + Sessions.lifeMilliseconds <= now }
      return body(&searches)
    }
  }

  /// A full disk must not keep cases from readers.
  func count(_ event: UsageCounts.Event) async {
    do { try await counts.count(event, at: now) } catch {
      user.logger.warning("the monthly counts cannot be written", metadata: ["reason": "\(error)"])
    }
  }
}
