import Base
import Consensus
import Foundation
import Logging
import Messages
import RPC
import Raft
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Voters with real write-ahead logs, states and links in one process.
@Suite(.calls) struct VoterTests {
  /// The voters and the settings that all voters of a test share.
  private struct Cluster {
    let authority: TestAuthority
    let group = EventLoopGroup(count: 2)
    let voters: [Voter]
    var configuration = RaftConfiguration()

    init() throws {
      authority = try TestAuthority()
      let port = UInt16.random(in: 1...60_000)
      voters = [
        Voter(id: "mcs-1", role: .data, address: "mcs-1.\(authority.cluster):\(port)"),
        Voter(id: "mcs-2", role: .data, address: "mcs-2.\(authority.cluster):\(port)"),
        Voter(id: "witness-1", role: .witness, address: "witness-1.\(authority.cluster):\(port)"),
      ]
      // Keep only a few log entries, and allow for a machine that is busy with other tests.
      configuration.retainedLogBytes = 2000
      configuration.compactionStep = 32
      configuration.heartbeatTicks = 50
      configuration.electionTicks = 500
      configuration.electionSpreadTicks = 250
    }

    func identity(_ voter: Voter) throws -> Identity {
      try authority.identity(voter.role == .witness ? .witness : .master, voter.id.name)
    }
  }

  /// The consensus part of a master or of the witness.
  private final class RunningVoter<Machine: ReplicatedStateMachine>: Sendable {
    let node: ConsensusNode<Machine>
    private let server: Server

    init(
      _ voter: Voter, _ machine: Machine, state: LogBase?, in directory: TemporaryDirectory,
      _ cluster: Cluster
    ) async throws {
      let folder = directory.path(voter.id.name)
      try FileManager.default.createDirectory(
        atPath: folder, withIntermediateDirectories: true)
      if !ConsensusFolder.exists(in: folder) {
        try await ConsensusFolder.create(
          in: folder, cluster: cluster.authority.cluster, node: voter.id.name,
          voters: cluster.voters)
      }
      let identity = try cluster.identity(voter)
      let logger = MasterServiceTests.quietLogger
      node = try await ConsensusNode(
        node: voter.id.name, cluster: cluster.authority.cluster, directory: folder,
        role: voter.role, voters: cluster.voters, configuration: cluster.configuration,
        machine: machine, state: state,
        dialer: TestServers.network.dialer(as: identity, group: cluster.group, logger: logger),
        logger: logger, onLeadership: { _ in }, onHalt: { Issue.record("halted: \($0)") })
      var router = Router()
      ConsensusService(driver: node.driver, links: node.links, highestLevel: 1, directory: folder)
        .register(on: &router)
      server = try TestServers.serve(
        router, as: identity, at: Address(voter.address), cluster.group, logger)
      node.start()
    }

    func stop() async {
      await server.shutdown(graceMilliseconds: 0)
      await node.driver.stop()
    }
  }

  private static func commit(_ number: Int) -> [LogCommand] {
    let object = SampleObject(seed: UInt64(number), bytes: 10, code: UInt64(number) & 0xffff)
    return object.upload().map { LogCommand(command: $0) }
  }

  /// Proposes again until a leader accepts the command.
  private static func propose(_ command: LogCommand, to log: ConsensusLog) async throws {
    try await eventually("a leader that accepts the command") {
      guard let error = await rpcError({ try await log.propose(command) }) else { return true }
      guard error.code == .unavailable else { throw error }
      return false
    }
  }

  @Test func votersPurgeEntriesOnlyWhenAllHaveThem() async throws {
    let directory = try TemporaryDirectory("voters")
    var cluster = try Cluster()
    cluster.configuration.retainedLogBytes = 1 << 20
    let one = try ClusterState(path: directory.path("one.sqlite"))
    let two = try ClusterState(path: directory.path("two.sqlite"))
    let first = try await RunningVoter(
      cluster.voters[0], one, state: try await one.base(), in: directory, cluster)
    var witness = try await RunningVoter(
      cluster.voters[2], NoStateMachine(), state: nil, in: directory, cluster)
    let log = ConsensusLog(driver: first.node.driver)
    for command in Self.commit(1) { try await Self.propose(command, to: log) }
    let index = try await one.appliedIndex()
    let key = SampleObject(seed: 1, bytes: 10).record.sealedSummary
    func logsWithTheKey() throws -> Int {
      try directory.files(containing: key).count { $0.contains("/raft/") }
    }
    await eventually { await witness.node.driver.status().applied >= index }
    await #expect(throws: RPCError.self) {
      try await witness.node.purge(through: index, polls: 5) { nil }
    }
    await #expect(throws: RPCError.self) {
      try await first.node.purge(through: index, polls: 5) { try await one.purge() }
    }
    #expect(try logsWithTheKey() == 2)

    let second = try await RunningVoter(
      cluster.voters[1], two, state: try await two.base(), in: directory, cluster)
    _ = try await first.node.purge(through: index, polls: .max) { try await one.purge() }
    _ = try await witness.node.purge(through: index, polls: .max) { nil }
    // The second master got the entry and no snapshot.
    #expect(try logsWithTheKey() == 1)
    _ = try await second.node.purge(through: index, polls: .max) { try await two.purge() }
    #expect(try logsWithTheKey() == 0)

    await second.stop()
    await witness.stop()
    witness = try await RunningVoter(
      cluster.voters[2], NoStateMachine(), state: nil, in: directory, cluster)
    for command in Self.commit(2) { try await Self.propose(command, to: log) }
    #expect(try await one.counts().files == 2)
    await first.stop()
    await witness.stop()
  }

  /// The log no longer has the entries that a returning master lacks, so the leader sends a
  /// snapshot.
  @Test func aMasterThatWasAwayGetsASnapshot() async throws {
    let directory = try TemporaryDirectory("voters")
    let cluster = try Cluster()
    func state(_ name: String) throws -> ClusterState {
      try ClusterState(path: directory.path("\(name).sqlite"))
    }
    let one = try state("one")
    let first = try await RunningVoter(
      cluster.voters[0], one, state: try await one.base(), in: directory, cluster)
    let witness = try await RunningVoter(
      cluster.voters[2], NoStateMachine(), state: nil, in: directory, cluster)
    let log = ConsensusLog(driver: first.node.driver)
    for number in 0..<150 {
      for command in Self.commit(number) { try await Self.propose(command, to: log) }
    }
    // The log drops the entries that the second master needs after a checkpoint. Only an applied
    // entry starts one, so repeat an upload, which stores nothing new.
    try await eventually {
      for command in Self.commit(0) { try await Self.propose(command, to: log) }
      let status = await first.node.driver.status()
      return status.applied >= 300 && status.logSizeBytes < 100_000
    }

    let two = try state("two")
    let second = try await RunningVoter(
      cluster.voters[1], two, state: try await two.base(), in: directory, cluster)
    for number in 150..<200 {
      for command in Self.commit(number) { try await Self.propose(command, to: log) }
    }
    func untilTheSecondFollows() async throws {
      let applied = try await one.appliedIndex()
      try await eventually { try await two.appliedIndex() >= applied }
    }
    try await untilTheSecondFollows()
    // The second master got the first objects and the membership from the snapshot, not from
    // entries.
    #expect(await two.marks().first?.index ?? .max > 256)
    #expect(try await two.base().membership == Membership(cluster.voters))
    #expect(try await two.counts().files == 200)
    #expect(try await two.search([MaskedCode(test: 7)], count: 1).first?.distance == 0)
    // A reader of one master can continue at the other.
    let reached = try await one.changes(after: ChangePosition(), mayBeBehind: false)
    let position = reached.page.next.position
    #expect(try await !two.changes(after: position, mayBeBehind: true).startsAgain)
    // The second master applies later entries like the others.
    for number in 200..<240 {
      for command in Self.commit(number) { try await Self.propose(command, to: log) }
    }
    try await untilTheSecondFollows()
    let mark = try #require(await two.marks().last)
    #expect(await one.marks().contains(mark))
    for name in ["snapshot.incoming", "snapshot.outgoing"] {
      for voter in ["mcs-1", "mcs-2"] {
        #expect(!FileManager.default.fileExists(atPath: directory.path("\(voter)/\(name)")))
      }
    }
    // A follower answers reads with an age limit, or refuses them.
    try await ConsensusLog(driver: second.node.driver).readBarrier(noOlderThan: 60_000)
    await first.stop()
    await second.stop()
    await witness.stop()
  }

  /// A voter that waits to join may learn another log while its call is open.
  @Test func aVoterOfAnotherLogIsRefusedDuringItsCall() async throws {
    let directory = try TemporaryDirectory("voters")
    let cluster = try Cluster()
    let state = try ClusterState(path: directory.path("state.sqlite"))
    let voter = try await RunningVoter(
      cluster.voters[0], state, state: try await state.base(), in: directory, cluster)
    let dialer = TestServers.network.dialer(
      as: try cluster.identity(cluster.voters[1]), group: cluster.group,
      logger: MasterServiceTests.quietLogger)
    let channel = dialer.channel(
      to: try #require(Address(cluster.voters[0].address)),
      expecting: PeerExpectation(
        cluster: cluster.authority.cluster, role: .master, node: "mcs-1"))
    let call = try await channel.open(
      ConsensusMethods.exchange, CallOptions(timeout: .seconds(30)))
    try await call.send(RaftMessages(from: "mcs-2", to: "mcs-1"))
    try await call.sendLast(RaftMessages(from: "mcs-2", to: "mcs-1", logIdentity: 77))
    let error = await rpcError { try await call.receiveOnly() }
    #expect(error?.reason == .otherLog)
    channel.close()
    await voter.stop()
  }

  /// A crash during the first start leaves a node that can still be initialized. An initialized
  /// node cannot be initialized again.
  @Test func aNodeIsInitializedCompletelyOrNotAtAll() async throws {
    let directory = try TemporaryDirectory("voters")
    let cluster = try Cluster()
    let folder = directory.path("mcs-1")
    try FileManager.default.createDirectory(
      atPath: "\(folder)/raft.new", withIntermediateDirectories: true)
    for name in ["00000001.segment", "store.lock"] {
      try Data("half".utf8).write(to: URL(fileURLWithPath: "\(folder)/raft.new/\(name)"))
    }
    #expect(!ConsensusFolder.exists(in: folder))
    func make() async throws {
      try await ConsensusFolder.create(
        in: folder, cluster: cluster.authority.cluster, node: "mcs-1", voters: cluster.voters)
    }
    try await make()
    #expect(ConsensusFolder.exists(in: folder))
    #expect(!FileManager.default.fileExists(atPath: "\(folder)/raft.new"))
    await #expect(throws: WriteAheadDamage.self) { try await make() }
    let state = try ClusterState(path: directory.path("state.sqlite"))
    let voter = try await RunningVoter(
      cluster.voters[0], state, state: try await state.base(), in: directory, cluster)
    #expect(await voter.node.driver.status().membership == Membership(cluster.voters))
    await voter.stop()
    // The term of a log can be raised and lowered, but not below its last entry.
    func setTerm(_ term: Term) async throws -> Term {
      try await ConsensusFolder.setTerm(
        term, in: folder, cluster: cluster.authority.cluster, node: "mcs-1"
      ).before
    }
    let before = try await setTerm(1 << 40)
    #expect(try await setTerm(before + 1) == 1 << 40)
    await #expect(throws: RPCError.self) { _ = try await setTerm(0) }
    await #expect(throws: RPCError.self) { _ = try await setTerm(1 << 61) }
    let again = try await RunningVoter(
      cluster.voters[0], state, state: try await state.base(), in: directory, cluster)
    let status = await again.node.driver.status()
    #expect(status.leadership.term == before + 1)
    #expect(status.membership == Membership(cluster.voters))
    await again.stop()
  }

  /// A follower answers reads as long as its state is not older than allowed.
  @Test func aFollowerAnswersReadsWithinTheAgeLimit() async throws {
    let directory = try TemporaryDirectory("voters")
    let cluster = try Cluster()
    var states: [ClusterState] = []
    var voters: [RunningVoter<ClusterState>] = []
    for voter in cluster.voters.prefix(2) {
      let state = try ClusterState(path: directory.path("\(voter.id.name).sqlite"))
      states.append(state)
      voters.append(
        try await RunningVoter(voter, state, state: try await state.base(), in: directory, cluster))
    }
    let witness = try await RunningVoter(
      cluster.voters[2], NoStateMachine(), state: nil, in: directory, cluster)
    var leader: Int?
    await eventually("a leader") {
      for (number, voter) in voters.enumerated()
      where await voter.node.driver.status().leadership.role == .leader { leader = number }
      return leader != nil
    }
    let leading = try #require(leader)
    let follower = ConsensusLog(driver: voters[1 - leading].node.driver)
    for command in Self.commit(1) {
      try await Self.propose(command, to: ConsensusLog(driver: voters[leading].node.driver))
    }
    // Only the leader answers reads of the current state. The follower answers those that allow a
    // second.
    #expect(await rpcError { try await follower.readBarrier() } != nil)
    await eventually { (try? await follower.readBarrier(noOlderThan: 1000)) != nil }
    try await eventually { try await states[1 - leading].counts().files > 0 }
    // Without a leader, the follower's state becomes too old.
    await voters[leading].stop()
    await witness.stop()
    await eventually { (try? await follower.readBarrier(noOlderThan: 100)) == nil }
    let refusal = await rpcError {
      try await follower.readBarrier(noOlderThan: 100)
    }
    #expect(refusal?.reason == .tooStale)
    try await follower.readBarrier(noOlderThan: 3_600_000)
    #expect(try await states[1 - leading].counts().files == 1)
    await voters[1 - leading].stop()
  }
}
