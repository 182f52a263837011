import Base
import Messages
import RPC
import Raft

/// The RPC service through which other voters and operators reach a voter.
public struct ConsensusService<Machine: ReplicatedStateMachine>: Sendable {
  /// A check of the log entries that another voter has sent. It throws if they must not enter this
  /// node's log.
  public typealias Validator = @Sendable (Message.Append, _ sender: Identity) async throws -> Void

  private let driver: ReplicaDriver<Machine>
  private let links: PeerLinks
  private let highestLevel: UInt32
  private let directory: String
  private let maximumSnapshotBytes: UInt64
  private let marks: @Sendable () async throws -> [StateMark]
  private let alarms: @Sendable () -> [String]
  private let validator: Validator
  private let isReceiving = Locked(false)

  /// Creates the consensus service of one voter.
  ///
  /// - Parameters:
  ///   - driver: the running voter, which gets the received messages and snapshots.
  ///   - links: this voter's connections to the other voters.
  ///   - highestLevel: the highest cluster level (version of the log's commands and formats) that
  ///     this node supports.
  ///   - directory: the folder for received snapshots; must exist.
  ///   - maximumSnapshotBytes: the size of the largest snapshot that this node accepts.
  ///   - marks: returns hashes of this node's replicated state, each with its log index; none on a
  ///     witness.
  ///   - alarms: returns the warnings for operators that this node's status should show.
  ///   - validator: checks received log entries, and throws to refuse them.
  public init(
    driver: ReplicaDriver<Machine>, links: PeerLinks, highestLevel: UInt32, directory: String,
    maximumSnapshotBytes: UInt64 = 256 << 30,
    marks: @escaping @Sendable () async throws -> [StateMark] = { [] },
    alarms: @escaping @Sendable () -> [String] = { [] },
    validator: @escaping Validator = { _, _ in }
  ) {
    self.alarms = alarms
    self.validator = validator
    self.driver = driver
    self.links = links
    self.highestLevel = highestLevel
    self.directory = directory
    self.maximumSnapshotBytes = maximumSnapshotBytes
    self.marks = marks
  }

  public func register(on router: inout Router) {
    router.streaming(ConsensusMethods.exchange) { try await exchange($0) }
    router.streaming(ConsensusMethods.installSnapshot) { try await install($0) }
    router.unary(ConsensusMethods.listStateMarks) { _, _ in StateMarks(marks: try await marks()) }
    router.unary(ConsensusMethods.consensusStatus) { _, _ in await status() }
    router.unary(ConsensusMethods.transferLeadership) { request, context in
      try await transfer(request, context)
    }
    router.unary(ConsensusMethods.checkJoin) { _, context in
      try await checkJoin(with: NodeID(context.identity.node))
    }
  }

  // MARK: operators

  private func status() async -> ConsensusStatusReply {
    let status = await driver.status()
    var reply = ConsensusStatusReply(
      node: status.node.name, witness: status.isWitness, term: status.leadership.term,
      role: status.leadership.role.rawValue, leader: status.leadership.leader?.name ?? "",
      lastIndex: status.last.index, commitIndex: status.commit, appliedIndex: status.applied,
      logBytes: status.logSizeBytes, halted: status.haltReason ?? "", highestLevel: highestLevel)
    let full = "the witness's log is full: restart the unavailable master, or replace it"
    let lost = status.lostEntriesThrough.flatMap { index in
      status.haltReason == nil && index > status.last.index
        ? "this voter acknowledged entries up to \(index), its log ends at \(status.last.index): "
          + "its disk is an older copy"
        : nil
    }
    reply.alarm = (alarms() + [status.isWitnessFull ? full : "", lost ?? ""])
      .filter { !$0.isEmpty }.joined(separator: "; ")
    let peers = Dictionary(uniqueKeysWithValues: status.peers.map { ($0.voter.id, $0) })
    for voter in status.membership.everyone {
      let health = VoterHealth(
        node: voter.id.name, address: voter.address, witness: voter.role == .witness,
        leader: voter.id == status.leadership.leader,
        match: voter.id == status.node ? status.last.index : peers[voter.id]?.match ?? 0,
        millisecondsSinceHeard: peers[voter.id]?.millisecondsSinceHeard ?? 0,
        leaving: !status.membership.voters.contains(voter))
      reply.voters.append(health)
    }
    return reply
  }

  private func transfer(
    _ request: TransferLeadershipRequest, _ context: CallContext
  ) async throws -> ConsensusStatusReply {
    let status = await driver.status()
    guard status.leadership.role == .leader else { throw notLeader(status) }
    let data = status.membership.voters.filter { $0.role == .data && $0.id != driver.node }
    guard request.to.isEmpty ? !data.isEmpty : data.contains(where: { $0.id.name == request.to })
    else {
      throw RPCError(
        .noSuchMaster,
        request.to.isEmpty
          ? "there is no other master" : "there is no other master '\(request.to)'")
    }
    let deadline = Instant.now + min(context.remaining, .seconds(5))
    var nextAttempt = Instant.now
    while .now < deadline {
      // Raft gives a transfer up after one election timeout, so that writes can go on.
      if nextAttempt <= .now {
        driver.transfer(to: request.to.isEmpty ? nil : NodeID(request.to))
        nextAttempt = .now + .seconds(1)
      }
      let now = await self.status()
      if !now.leader.isEmpty, now.leader != driver.node.name { return now }
      try await Runtime.clock.sleep(for: .milliseconds(5))
    }
    throw RPCError(.deadlineExceeded, "no other master became leader in time")
  }

  private func notLeader(_ status: ConsensusStatus) -> RPCError {
    let leader = status.leadership.leader.flatMap { status.membership.voter($0) }
    return ConsensusFailure.notLeader(leader: leader, term: status.leadership.term).rpcError
  }

  // MARK: other nodes

  /// Checks that this node can become a voter. A new voter that cannot answer its leader could stop
  /// the cluster, and one with a log of its own would keep entries that the others do not have.
  private func checkJoin(with leader: NodeID) async throws -> CheckJoinReply {
    let status = await driver.status()
    guard status.membership.voters.isEmpty, status.last.index == 0, status.haltReason == nil else {
      throw RPCError(
        .failedPrecondition, "it has a log already; see the runbook add-or-remove")
    }
    func address(of master: NodeID) throws -> String {
      guard let address = status.configured?[master] else {
        throw RPCError(
          .failedPrecondition,
          "[[masters]] in its configuration lacks \(master): add it and restart")
      }
      return address
    }
    let caller = Voter(id: leader, role: .data, address: try address(of: leader))
    let view: ConsensusStatusReply
    do {
      view = try await links.ask(caller, ConsensusMethods.consensusStatus, timeout: .seconds(3))
    } catch {
      throw RPCError(.failedPrecondition, "it cannot reach \(leader): \(error.message)")
    }
    // Each running master may become the leader before this node has the log.
    for master in view.voters
    where !master.witness && master.match > 0 && master.millisecondsSinceHeard < 1000 {
      _ = try address(of: NodeID(master.node))
    }
    return CheckJoinReply(highestLevel: highestLevel, callerAddress: caller.address)
  }

  private func exchange(_ call: ServerCall<RaftMessages, Empty>) async throws {
    var verified: NodeID?
    while let part = try await call.receive() {
      guard case .message(let batch) = part else {
        throw RPCError(.invalidArgument, "expected messages, received raw bytes")
      }
      let from = try check(batch.from, batch.to, call.context)
      if verified != from, try await checkMembership(of: from, log: batch.logIdentity) {
        verified = from
      }
      let messages = try batch.messages.map { wire throws(RPCError) in
        guard let message = MessageCodec.decode(wire, from: from, to: driver.node) else {
          throw RPCError(.invalidArgument, "invalid consensus message")
        }
        return message
      }
      for case .append(let append) in messages.map(\.body) {
        try await validator(append, call.context.identity)
      }
      driver.receive(messages)
    }
    try await call.send(Empty())
  }

  /// Accepts only messages from the authenticated node to this one.
  private func check(
    _ from: String, _ to: String, _ context: CallContext
  ) throws(RPCError) -> NodeID {
    guard from == context.identity.node else {
      throw RPCError(.notYou, "\(context.identity.node) sends messages as \(from)")
    }
    guard to == driver.node.name else {
      throw RPCError(.wrongNode, "this is \(driver.node), not \(to)")
    }
    return NodeID(from)
  }

  /// Refuses a replaced master, whose certificate may still be valid, and a voter of another log.
  /// After a recovery, voters of the old log may return, and this node may be one of them.
  ///
  /// - Returns: Whether both nodes know their log. Until then each may still join another one.
  @discardableResult
  private func checkMembership(of node: NodeID, log: UInt64) async throws(RPCError) -> Bool {
    let status = await driver.status()
    guard status.membership.sharesLog(with: log) else {
      throw RPCError(
        .permissionDenied,
        "\(node) and \(driver.node) have different logs: one of them is from before a recovery; "
          + "see the runbook voter-restored",
        reason: .otherLog)
    }
    guard status.membership.admits(node, configured: status.configured) else {
      throw RPCError(
        .notAMember,
        "\(node) is not a voter: it was removed, or is not in the configuration of "
          + "\(driver.node)")
    }
    return log != 0 && status.membership.announcedLogIdentity != 0
  }

  private func install(
    _ call: ServerCall<RaftSnapshotHeader, RaftSnapshotReply>
  ) async throws {
    let header = try await call.receiveMessage()
    let from = try check(header.from, header.to, call.context)
    guard let base = header.logBase.flatMap(MessageCodec.decode) else {
      throw RPCError(.invalidArgument, "a snapshot without its log position")
    }
    try await checkMembership(of: from, log: base.membership.announcedLogIdentity)
    let isFree = isReceiving.withLock { isReceiving in
      defer { isReceiving = true }
      return !isReceiving
    }
    guard isFree else {
      throw RPCError(.overloaded, "another snapshot is being received")
    }
    defer { isReceiving.withLock { $0 = false } }
    let path = "\(directory)/snapshot.incoming"
    try await SnapshotReceiver(path: path).receive(
      call, header, maximumBytes: maximumSnapshotBytes)
    let index = await driver.snapshotArrived(
      from: from, term: header.term, base: base, path: path)
    try await call.send(RaftSnapshotReply(installed: index != nil, index: index ?? 0))
  }
}

extension ConsensusFailure {
  /// The RPC error that a client receives for this failure.
  public var rpcError: RPCError {
    switch self {
    case .notLeader(let leader, let term):
      // A witness serves no clients and leads only for a moment, so do not name it.
      let hint = leader.flatMap { $0.role == .data ? $0 : nil }
      return .notLeader(node: hint?.id.name ?? "", address: hint?.address ?? "", term: term)
    case .refused(.logFull):
      return RPCError(
        .logFull,
        "a master is unavailable and the witness's log is full: nothing can be stored until the "
          + "master is back or replaced"
      ).asRefusal
    case .refused(.overloaded):
      return RPCError(.overloaded, "too many changes are waiting")
        .asRefusal
    case .refused(.badChange):
      return RPCError(.badChange, "the voters have changed meanwhile")
    case .refused(.changeLosesQuorum):
      return RPCError(
        .badChange,
        "too few of the remaining voters answer: start them, or remove the silent ones first")
    case .refused(.notLeader(let leadership)):
      return .notLeader(term: leadership.term)
    case .refused(.transferring), .refused(.notReady):
      return RPCError(.leadershipChanges, "leadership is changing")
        .retry(afterMilliseconds: 20).asRefusal
    case .superseded:
      return RPCError(
        .superseded, "another leader's entry replaced the command, which had no effect"
      )
      .asRefusal
    case .unknown:
      return RPCError(
        .outcomeUnknown, "leadership was lost; the command may have taken effect or not")
    case .tooStale:
      return RPCError(.tooStale, "the state of this master is older than requested")
        .asRefusal
    case .halted(let reason):
      return RPCError(.logFailed, "this node has halted: \(reason)").asRefusal
    }
  }
}
