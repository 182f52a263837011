import Base
import Logging
import Messages
import RPC

/// Makes a member's TLS contexts and keeps their certificate valid.
///
/// Changes apply to new connections. Existing ones stay open unless their peer's key is revoked.
public final class CertificateKeeper: Sendable {
  private struct State {
    var identity: NodeIdentity
    var bulletin = Bulletin()
    var contexts: [TLSContext] = []
    var plan: RenewalPlan
  }

  private let source: any CertificateSource
  private let workers: Workers
  private var logger: Logger { workers.logger }
  private var clock: any Clock { workers.clock }
  private let random: @Sendable () -> Double
  private let state: Locked<State>

  /// The longest time between two checks, because the clock may be set and the machine may sleep.
  private static let longestWait = Duration.seconds(5)
  private static let shortestPauseMilliseconds: UInt64 = 60_000
  private static let dayMilliseconds: UInt64 = 86_400_000

  /// Creates the object that keeps a member's TLS certificate valid. It begins with the certificate
  /// in `identity`, and gets renewed ones from `source`.
  ///
  /// - Parameter random: returns a number from 0 to 1. It varies the time of a renewal, so that
  ///   nodes do not all renew at once.
  public init(
    _ identity: NodeIdentity, from source: any CertificateSource, workers: Workers,
    random: @escaping @Sendable () -> Double = { Double.random(in: 0...1, using: &Runtime.random) }
  ) {
    self.source = source
    self.workers = workers
    self.random = random
    state = Locked(State(identity: identity, plan: RenewalPlan(of: identity, random: random())))
  }

  public var identity: NodeIdentity { state.withLock { $0.identity } }

  /// The certificates of the trusted authorities. Before the first bulletin, this is the authority
  /// in the member's own credentials.
  public var authorities: [Certificate] {
    let listed = state.withLock { $0.bulletin }.authorityCertificates
    guard listed.isEmpty else { return listed }
    return Certificate(pem: identity.credentials.authorityPEM).map { [$0] } ?? []
  }

  /// Makes a TLS context for a server that presents the member's certificate. The context is
  /// updated whenever that certificate is renewed or reloaded.
  ///
  /// - Parameter allowsAnonymousClients: whether clients without a certificate may connect.
  public func serverContext(allowsAnonymousClients: Bool = false) throws(TLSError) -> TLSContext {
    try makeContext { (credentials) throws(TLSError) in
      try .server(credentials, allowsAnonymousClients: allowsAnonymousClients)
    }
  }

  /// Makes a TLS context for a client that presents the member's certificate. The context is
  /// updated whenever that certificate is renewed or reloaded.
  public func clientContext() throws(TLSError) -> TLSContext {
    try makeContext { (credentials) throws(TLSError) in try .client(credentials) }
  }

  private func makeContext(
    _ make: (Credentials) throws(TLSError) -> TLSContext
  ) throws(TLSError) -> TLSContext {
    // Hold the lock, so that an update cannot miss the new context.
    let made = state.withLock { state in
      Result { () throws(TLSError) in
        let context = try make(state.identity.credentials.following(state.bulletin))
        state.contexts.append(context)
        return context
      }
    }
    return try made.get()
  }

  /// Trusts the bulletin's authorities and refuses its revoked keys from now on.
  public func follow(_ bulletin: Bulletin) throws {
    try state.withLock { state in
      // A reload ends the resumption of sessions, so avoid it.
      guard
        bulletin.authorities != state.bulletin.authorities
          || bulletin.revocations != state.bulletin.revocations
      else { return }
      // At the start, the credentials already follow the stored bulletin.
      let present = state.identity.credentials.following(state.bulletin)
      let next = state.identity.credentials.following(bulletin)
      if next.authorityPEM != present.authorityPEM || next.revokedKeys != present.revokedKeys {
        try Self.use(next, in: state.contexts)
      }
      state.bulletin = bulletin
    }
  }

  /// Reads the member's TLS certificate and private key again, and uses them for new connections.
  /// After an error the old ones stay in use.
  public func reload() throws { try install(source.load(), "certificates reloaded") }

  private static func use(_ credentials: Credentials, in contexts: [TLSContext]) throws {
    // Try the credentials first, so that an error leaves all contexts unchanged.
    _ = try TLSContext.client(credentials)
    for context in contexts { try context.reload(credentials) }
  }

  private func install(_ identity: NodeIdentity, _ message: Logger.Message) throws {
    let now = clock.wallTime()
    try identity.checkValidity(at: now)
    let plan = RenewalPlan(
      of: identity, random: random(), earliest: now + .milliseconds(Self.shortestPauseMilliseconds))
    let previous = try state.withLock { state in
      let previous = state.identity.credentials
      let credentials = identity.credentials.following(state.bulletin)
      try Self.use(credentials, in: state.contexts)
      state.identity = identity
      state.plan = plan
      return previous
    }
    func change(_ part: KeyPath<Credentials, String>) -> Logger.MetadataValue {
      previous[keyPath: part] == identity.credentials[keyPath: part] ? "unchanged" : "new"
    }
    logger.notice(
      message,
      metadata: [
        "subject": "\(identity.identity)",
        "not_after": "\(timeText(identity.expiresAt))",
        "certificate": change(\.certificatePEM), "key": change(\.privateKeyPEM),
        "authority": change(\.authorityPEM),
      ])
  }

  /// Starts a background job that renews the member's certificate before it expires. The job first
  /// runs after `delay`.
  public func start(after delay: Duration = .zero) {
    workers.start(Worker("certificate", every: Self.longestWait, after: delay)) { [self] in
      .after(await renewIfDue(at: clock.wallTime()))
    }
  }

  /// Renews the certificate if it is due. Returns how long to wait until the next check.
  private func renewIfDue(at now: Timestamp) async -> Duration {
    if state.withLock({ $0.plan.isDue(at: now) }) {
      do {
        // A renewal reads and writes the identity's files around its call.
        let renewed = try await BlockingQueue().host { try await source.renew() }
        try install(renewed, "certificate renewed")
      } catch {
        if Task.isCancelled { return .zero }
        let (left, wait) = state.withLock { state in
          state.plan.failed(at: now, random: random())
          let end = state.identity.expiresAt
          return (end.duration(since: now), state.plan.milliseconds(from: now))
        }
        // In the last day of the certificate an operator must act.
        logger.log(
          level: left > .milliseconds(Self.dayMilliseconds) ? .warning : .error,
          "certificate renewal failed; it will be retried",
          metadata: [
            "subject": "\(identity.identity)", "reason": "\(error)",
            "not_after": "\(timeText(identity.expiresAt))",
            "retry_seconds": "\(wait / 1000)",
          ])
      }
    }
    let next = state.withLock { $0.plan.milliseconds(from: now) }
    return min(Self.longestWait, max(.seconds(1), .milliseconds(Int64(clamping: next))))
  }

}
