import Base
import Glibc
import Logging
import Messages
import RPC
import Raft

/// The connections from one voter to the others, one for each.
///
/// A connection delivers messages in order, and snapshots when needed. If it is too slow, messages
/// are dropped; the consensus resends them.
public final class PeerLinks: PeerTransport {
  private struct State {
    var links: [NodeID: PeerLink] = [:]
    var executor: (any TaskExecutor)?
    var isClosed = false
  }

  private let node: NodeID
  private let cluster: String
  private let dialer: Dialer
  private let logger: Logger
  private let state = Locked(State())
  private let lost: @Sendable (NodeID) -> Void
  private let known: [NodeID: Voter]
  private let log: LogIdentity

  /// Creates the connections from one voter to the others. Each one connects when it is first used.
  ///
  /// - Parameters:
  ///   - node: this voter's name.
  ///   - cluster: the name of the cluster to which the other voters must belong.
  ///   - known: the voters in this node's configuration file. They supply the addresses of nodes
  ///     that the log does not list yet.
  ///   - dialer: opens the connections. It should close silent ones soon, because an old connection
  ///     recovers slowly after a network failure.
  ///   - logger: receives the messages about connections and snapshots.
  ///   - logIdentity: returns the number that identifies this node's replicated log, or 0 if it is
  ///     not known yet.
  ///   - lost: called with a voter whose connection is refused or closed. That voter's process may
  ///     have ended.
  public init(
    node: NodeID, cluster: String, known: [Voter], dialer: Dialer, logger: Logger,
    logIdentity: @escaping @Sendable () async -> UInt64,
    lost: @escaping @Sendable (NodeID) -> Void
  ) {
    log = LogIdentity(logIdentity)
    self.node = node
    self.known = Dictionary(known.map { ($0.id, $0) }) { first, _ in first }
    self.cluster = cluster
    self.dialer = dialer
    self.logger = logger
    self.lost = lost
  }

  public var executor: (any TaskExecutor)? { state.withLock { $0.executor } }

  public func send(_ messages: [Message], to node: NodeID, _ voter: Voter?) {
    guard let voter = voter ?? known[node] else { return }
    link(to: voter)?.send(messages)
  }

  private func channel(to voter: Voter, at address: Address) -> Channel {
    dialer.channel(
      to: address,
      expecting: PeerExpectation(
        cluster: cluster, role: voter.role == .witness ? .witness : .master,
        node: voter.id.name))
  }

  /// Calls a method without arguments on a node, which need not be a voter yet. The call uses a
  /// connection of its own.
  public func ask<Reply>(
    _ voter: Voter, _ method: Method<Empty, Reply>, timeout: Duration
  ) async throws(RPCError) -> Reply {
    guard let address = Address(voter.address) else {
      throw RPCError(.failedPrecondition, "the address of \(voter.id) is unknown")
    }
    let channel = channel(to: voter, at: address)
    defer { channel.close() }
    // The daemon may be starting.
    var options = CallOptions(timeout: timeout)
    options.waitsForReady = true
    return try await channel.unary(method, Empty(), options)
  }

  private func link(to voter: Voter) -> PeerLink? {
    state.withLock { state in
      if state.isClosed { return nil }
      if let link = state.links[voter.id],
        link.voter.address == voter.address
      {
        return link
      }
      guard let address = Address(voter.address) else { return nil }
      state.links[voter.id]?.close()
      let channel = channel(to: voter, at: address)
      let link = PeerLink(
        from: node, to: voter, channel: channel, log: log, logger: logger, lost: lost)
      state.links[voter.id] = link
      state.executor = channel.executor
      return link
    }
  }

  public func sendSnapshot(
    _ path: String, base: LogBase, term: Term, to voter: Voter,
    done: @escaping @Sendable (Index?) -> Void
  ) {
    guard let link = link(to: voter) else { return done(nil) }
    Task { [node, logger] in
      do {
        let sender = SnapshotSender(from: node, to: voter.id, channel: link.channel)
        done(try await sender.send(path, base: base, term: term))
      } catch {
        logger.warning(
          "snapshot not sent", metadata: ["to": "\(voter.id)", "reason": "\(error)"])
        done(nil)
      }
    }
  }

  /// Fetches hashes of another master's replicated state, each with the log index after which it
  /// was computed. Masters whose states agree have the same hash at the same index.
  public func stateMarks(of voter: Voter, timeout: Duration) async throws(RPCError) -> [StateMark] {
    guard let link = link(to: voter) else { return [] }
    return try await link.channel.unary(
      ConsensusMethods.listStateMarks, Empty(), CallOptions(timeout: timeout)
    ).marks
  }

  public func close() {
    let links = state.withLock { state in
      state.isClosed = true
      defer { state.links = [:] }
      return state.links.values
    }
    for link in links { link.close() }
  }
}

/// The identity of this node's log. Asks for it until it is known; it never changes afterwards.
private final class LogIdentity: Sendable {
  private let known = Locked<UInt64>(0)
  private let find: @Sendable () async -> UInt64

  init(_ find: @escaping @Sendable () async -> UInt64) { self.find = find }

  var value: UInt64 {
    get async {
      let value = known.withLock { $0 }
      guard value == 0 else { return value }
      let found = await find()
      known.withLock { $0 = found }
      return found
    }
  }
}

/// The connection to one other node.
private final class PeerLink: Sendable {
  private struct State {
    var waiting: [Message] = []
    /// Invariant: until the link is closed, this is the sum of `sizeBytes` over `waiting`.
    var waitingBytes = 0
    var isRunning = false
    var isClosed = false
  }

  let voter: Voter
  let channel: Channel
  private let node: NodeID
  private let log: LogIdentity
  private let logger: Logger
  private let lost: @Sendable (NodeID) -> Void
  private let state = Locked(State())
  private let hasLoggedOtherLog = Locked(false)
  private struct OpenCall {
    var call: ClientCall<RaftMessages, Empty>
    var since: Instant
  }
  private let openCall = Locked<OpenCall?>(nil)

  private static let maximumWaiting = 1024
  private static let maximumWaitingBytes = 16 << 20
  /// The limit for a batch of messages, which must fit one frame.
  private static let maximumBatchBytes = 700 << 10
  /// The duration of a call. A node that shuts down waits for calls that others have open, so they
  /// must be short.
  private static let callDuration = Duration.seconds(1)
  private static let callTimeout = Duration.seconds(600)
  private static let pauseAfterFailure = Duration.milliseconds(30)

  init(
    from node: NodeID, to voter: Voter, channel: Channel, log: LogIdentity, logger: Logger,
    lost: @escaping @Sendable (NodeID) -> Void
  ) {
    self.node = node
    self.voter = voter
    self.log = log
    self.channel = channel
    self.logger = logger
    self.lost = lost
  }

  func send(_ messages: [Message]) {
    let mustStart = state.withLock { state in
      if state.isClosed { return false }
      for message in messages {
        state.waiting.append(message)
        state.waitingBytes += Self.sizeBytes(message)
      }
      // Drop the oldest messages. A node that was down asks for what it lacks.
      while state.waiting.count > Self.maximumWaiting
        || state.waitingBytes > Self.maximumWaitingBytes
      {
        state.waitingBytes -= Self.sizeBytes(state.waiting.removeFirst())
      }
      defer { state.isRunning = true }
      return !state.isRunning
    }
    if mustStart {
      Task(executorPreference: channel.executor) { await self.run() }
    }
  }

  func close() {
    state.withLock { state in
      state.isClosed = true
      state.waiting = []
    }
    channel.close()
  }

  private static func sizeBytes(_ message: Message) -> Int {
    guard case .append(let append) = message.body else { return 64 }
    return append.entries.reduce(96) { size, entry in
      if case .command(let bytes) = entry.payload { size + bytes.count + 16 } else { size + 1024 }
    }
  }

  private func takeBatch() -> [Message]? {
    state.withLock { state in
      if state.isClosed || state.waiting.isEmpty {
        state.isRunning = false
        return nil
      }
      var count = 0
      var bytes = 0
      for message in state.waiting {
        let size = Self.sizeBytes(message)
        if count > 0 && bytes + size > Self.maximumBatchBytes { break }
        count += 1
        bytes += size
      }
      let batch = Array(state.waiting.prefix(count))
      state.waiting.removeFirst(count)
      state.waitingBytes -= bytes
      assert(
        state.waiting.isEmpty == (state.waitingBytes == 0),
        "\(state.waiting.count) waiting messages have \(state.waitingBytes) bytes")
      return batch
    }
  }

  /// Sends until no message is left. The call stays open for later messages.
  private func run() async {
    while let batch = takeBatch() {
      do throws(RPCError) {
        let call = try await open()
        let wire = RaftMessages(
          from: node.name, to: voter.id.name, messages: batch.map(MessageCodec.encode),
          logIdentity: await log.value)
        try await call.send(wire)
      } catch {
        openCall.withLock { $0 = nil }
        if error.code == .unavailable { lost(voter.id) }
        if error.reason == .otherLog { logOtherLog(error) }
        logger.debug(
          "messages dropped", metadata: ["to": "\(voter.id)", "reason": "\(error)"])
        try? await Runtime.clock.sleep(for: Self.pauseAfterFailure)
      }
    }
  }

  /// Logs once that the peer has another log, because that stays true until an operator acts.
  private func logOtherLog(_ error: RPCError) {
    let isFirst = hasLoggedOtherLog.withLock { hasLogged in
      defer { hasLogged = true }
      return !hasLogged
    }
    guard isFirst else { return }
    logger.critical(
      "refused by a voter of another log",
      metadata: ["by": "\(voter.id)", "reason": "\(error.message)"])
  }

  private func open() async throws(RPCError) -> ClientCall<RaftMessages, Empty> {
    let now = Instant.now
    if let open = openCall.withLock({ $0 }) {
      if now - open.since < Self.callDuration { return open.call }
      openCall.withLock { $0 = nil }
      end(open.call)
    }
    let call = try await channel.open(
      ConsensusMethods.exchange, CallOptions(timeout: Self.callTimeout))
    openCall.withLock { $0 = OpenCall(call: call, since: now) }
    Task(executorPreference: channel.executor) { [weak self] in
      repeat {
        try? await Runtime.clock.sleep(for: Self.callDuration)
      } while self?.isStillOpen(since: now) ?? false
    }
    return call
  }

  /// Whether the call that began at this time is still open. Ends it if it is idle, because a node
  /// that shuts down would wait for it.
  private func isStillOpen(since begin: Instant) -> Bool {
    let (isOpen, idle) = state.withLock { state -> (Bool, OpenCall?) in
      openCall.withLock { open in
        guard let current = open, current.since == begin else { return (false, nil) }
        if state.isRunning { return (true, nil) }
        open = nil
        return (false, current)
      }
    }
    if let idle { end(idle.call) }
    return isOpen
  }

  /// Ends a call after its answer. Dropping it earlier would cancel it, and the receiver would lose
  /// messages that it has not read.
  private func end(_ call: ClientCall<RaftMessages, Empty>) {
    Task(executorPreference: channel.executor) {
      try? await call.finishSending()
      _ = try? await call.receiveOnly()
    }
  }
}
