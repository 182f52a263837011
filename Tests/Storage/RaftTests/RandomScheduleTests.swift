import Foundation
import TestScheduling
import Testing

@testable import Raft

extension RandomNumbers {
  fileprivate mutating func chance(_ percent: Int) -> Bool {
    Int.random(in: 0..<100, using: &self) < percent
  }
}

/// Bugs that the checks must find. Those inside Raft are in `cluster/lab/sim/planted.py`.
enum InjectedBug: String, CaseIterable, Codable {
  case forgottenVotes, forgottenTerms, lostTails
}

/// Two data nodes and a witness under random events and faults, derived from a seed.
struct RandomSchedule {
  var cluster = TestCluster()
  let checker = Checker()
  private var random: RandomNumbers
  private var configuration = RaftConfiguration()
  private var requests: UInt64 = 0
  private var changes = 0
  private let bug: InjectedBug?
  /// Leaders fail often.
  private let hasFailingLeaders: Bool
  private let changesOften: Bool

  init(seed: UInt64, bug: InjectedBug? = nil) {
    random = RandomNumbers(seed: seed &* 0x2545_F491_4F6C_DD1D)
    self.bug = bug
    configuration.seed = seed
    configuration.heartbeatTicks = random.chance(50) ? 20 : 60
    configuration.restsWhenIdle = seed.isMultiple(of: 2)
    configuration.readsUseLease = random.chance(70)
    configuration.maximumAppendBytes = [40, 100, 1000].randomElement(using: &random)!
    hasFailingLeaders = random.chance(40)
    changesOften = seed.isMultiple(of: 3)
    configuration.maximumInFlight = random.chance(50) ? 2 : 8
    configuration.retainedLogBytes = random.chance(50) ? 400 : 4000
    configuration.maximumWitnessLogBytes = random.chance(30) ? 600 : 1 << 20
    configuration.compactionStep = random.chance(50) ? 1 : 5
    configuration.sparesWitness = random.chance(60)
    configuration.maximumWitnessLagBytes = random.chance(50) ? 100 : 1 << 20
    let voters = [
      Voter(id: "a", role: .data), Voter(id: "b", role: .data), Voter(id: "w", role: .witness),
    ]
    for voter in voters { cluster.add(voter, configuration, Membership(voters)) }
    if random.chance(50) { cluster.nodes["a"]!.checkpointsAtOnce = false }
    // Within the clock drift that leases tolerate.
    for id in cluster.names {
      cluster.nodes[id]!.skewPercent = Int.random(in: -4...4, using: &random)
    }
    cluster.watch = { [checker] in checker.check($0, $1, $2) }
  }

  private mutating func anyNode() -> NodeID { cluster.names.randomElement(using: &random)! }

  private mutating func leader() -> NodeID {
    let leaders = cluster.names.filter { cluster.isUp($0) && cluster.raft($0).role == .leader }
    return leaders.randomElement(using: &random) ?? anyNode()
  }

  mutating func step() {
    let follower = anyNode()
    if cluster.isUp(follower) { checker.checkStaleness(of: follower, in: cluster) }
    if hasFailingLeaders && random.chance(6) {
      deposeLeader()
      return
    }
    if changesOften && random.chance(3) { return changeVoters() }
    switch Int.random(in: 0..<1000, using: &random) {
    case ..<560: deliverOne()
    case ..<700: advance(UInt64.random(in: 1...30, using: &random), ticking: 95)
    case ..<780: propose(random.chance(90) ? leader() : anyNode())
    case ..<840: read(random.chance(70) ? leader() : anyNode())
    case ..<900: for id in cluster.names where random.chance(60) { cluster.persist(id) }
    case ..<915: cluster.nodes[anyNode()]!.isDiskHeld.toggle()
    case ..<925: cluster.checkpoint(nodeToCheckpoint())
    case ..<937: crash(anyNode())
    case ..<952:
      for id in cluster.names where !cluster.isUp(id) && random.chance(60) { cluster.start(id) }
    case ..<964: cluster.cut(anyNode(), anyNode())
    case ..<974: cluster.cuts = []
    case ..<982: cluster.submit(.transfer(to: random.chance(50) ? anyNode() : nil), to: leader())
    case ..<986: cluster.submit(.unreachable(anyNode()), to: anyNode())
    case ..<988: partitionLeader()
    case ..<990: changeVoters()
    case ..<994: advance(UInt64.random(in: 100...700, using: &random), ticking: 40)
    default: advance(UInt64.random(in: 200...300, using: &random), ticking: 95)
    }
  }

  /// Crashes or isolates the leader and lets the others time out.
  private mutating func deposeLeader() {
    let leader = leader()
    for id in cluster.names where !cluster.isUp(id) { cluster.start(id) }
    cluster.cuts = []
    if random.chance(50) {
      crash(leader)
    } else {
      for id in cluster.names where id != leader { cluster.cut(leader, id) }
    }
    advance(300, ticking: 70)
  }

  /// Cuts the links between the leader and the other data node, or isolates the leader right after
  /// it transferred leadership. Messages between the others arrive at once, and all nodes that
  /// believe to lead get reads: leases and promises must prevent stale answers.
  private mutating func partitionLeader() {
    for id in cluster.names {
      if !cluster.isUp(id) { cluster.start(id) }
      cluster.nodes[id]!.isDiskHeld = false
      cluster.persist(id)
    }
    cluster.cuts = []
    cluster.deliverAll()
    let leader = leader()
    let others = cluster.names.filter { $0 != leader && !cluster.nodes[$0]!.isWitness }
    guard let other = others.randomElement(using: &random) else { return }
    var lost = [other]
    if random.chance(30) {
      cluster.submit(.transfer(to: other), to: leader)
      while let next = cluster.pool.firstIndex(where: { $0.from == leader && $0.to == other }) {
        cluster.deliver(at: next)
      }
      lost = cluster.names.filter { $0 != leader }
    }
    for id in lost {
      cluster.cut(leader, id)
      cluster.cut(id, leader)
    }
    for _ in 0..<12 {
      advance(30, ticking: 100)
      cluster.deliverAll()
      let witness = anyNode()
      if cluster.nodes[witness]!.isWitness && random.chance(30) {
        crash(witness)
        cluster.start(witness)
      }
      let leaders = cluster.names.filter { cluster.raft($0).role == .leader }
      // Entries that the old leader commits would keep the other node from winning.
      for id in leaders where leaders.count > 1 || random.chance(10) {
        propose(id)
        cluster.deliverAll()
      }
      for id in leaders { read(id) }
    }
    cluster.cuts = []
  }

  private mutating func nodeToCheckpoint() -> NodeID {
    let id = anyNode()
    return cluster.isUp(id) ? id : "a"
  }

  private mutating func deliverOne() {
    guard !cluster.pool.isEmpty else { return }
    if cluster.pool.count > 100 { drop(0) }
    let isOrdered = random.chance(70)
    let position = isOrdered ? 0 : Int.random(in: 0..<cluster.pool.count, using: &random)
    switch Int.random(in: 0..<100, using: &random) {
    case ..<5: drop(position)
    case ..<12: cluster.receive(cluster.pool[position])
    default: cluster.deliver(at: position)
    }
  }

  private mutating func drop(_ position: Int) { cluster.fail(cluster.pool.remove(at: position)) }

  private mutating func advance(_ ticks: Tick, ticking percent: Int) {
    cluster.now += ticks
    checker.now = cluster.now
    for id in cluster.names where random.chance(percent) { cluster.submit(.tick, to: id) }
  }

  private mutating func propose(_ id: NodeID) {
    requests += 1
    let filler = Int.random(in: 0..<40, using: &random)
    let command = Array("\(requests)".utf8) + [UInt8](repeating: 46, count: filler)
    cluster.submit(.propose(id: requests, command: command), to: id)
  }

  private mutating func read(_ id: NodeID) {
    requests += 1
    checker.requested(requests)
    cluster.submit(.read(id: requests), to: id)
  }

  private mutating func crash(_ id: NodeID) {
    guard cluster.isUp(id) else { return }
    // Some of the writes under way may have reached the disk.
    while let write = cluster.nodes[id]!.writes.first, random.chance(50) {
      cluster.nodes[id]!.writes.removeFirst()
      cluster.nodes[id]!.disk.write(write)
    }
    cluster.crash(id)
    switch bug {
    case .forgottenVotes: cluster.nodes[id]!.disk.hardState.vote = nil
    case .forgottenTerms:
      cluster.nodes[id]!.disk.hardState = HardState(term: cluster.nodes[id]!.disk.last.term)
    case .lostTails
    where cluster.nodes[id]!.disk.last > cluster.nodes[id]!.checkpoint.base.position:
      _ = cluster.nodes[id]!.disk.entries.popLast()
    default: break
    }
  }

  /// Adds, removes or replaces a voter.
  private mutating func changeVoters() {
    let id = leader()
    guard cluster.isUp(id), cluster.raft(id).role == .leader,
      cluster.raft(id).membership.previous == nil, changes < 8
    else { return }
    changes += 1
    let others = cluster.raft(id).membership.voters.filter { $0.id != id }
    let old = random.chance(75) ? others.randomElement(using: &random) : nil
    var change = MembershipChange(old: old?.id)
    if old == nil || random.chance(40) {
      let role = old?.role ?? (random.chance(50) ? .data : .witness)
      let new = Voter(id: NodeID("n\(changes)"), role: role)
      cluster.add(new, configuration)
      change.new = new
    }
    requests += 1
    cluster.submit(.change(id: requests, change), to: id)
  }

  /// Ends all faults. Returns a problem if no data node leads soon or if a command does not commit
  /// everywhere.
  mutating func recover() -> String? {
    cluster.cuts = []
    for id in cluster.names {
      if !cluster.isUp(id) { cluster.start(id) }
      cluster.nodes[id]!.isDiskHeld = false
      cluster.nodes[id]!.checkpointsAtOnce = true
      cluster.persist(id)
      cluster.checkpoint(id)
    }
    cluster.run(4000, step: 20)
    let leaders = cluster.names.filter {
      cluster.raft($0).role == .leader && !cluster.raft($0).isWitness
    }
    guard
      let leader = leaders.max(by: {
        cluster.raft($0).hardState.term < cluster.raft($1).hardState.term
      }
      )
    else {
      return "no data node leads"
    }
    propose(leader)
    read(leader)
    let last = cluster.raft(leader).lastPosition
    let answered = checker.readsAnswered
    cluster.run(400, step: 20)
    if checker.readsAnswered == answered - 1 { return "no node answers a read" }
    for voter in cluster.raft(leader).membership.voters {
      let raft = cluster.raft(voter.id)
      if raft.applied < last.index || raft.lastPosition != last {
        return "\(voter.id) has applied \(raft.applied) of \(last)"
      }
    }
    return nil
  }
}

@Suite(.computes) struct RandomScheduleTests {
  static let environment = ProcessInfo.processInfo.environment

  /// The checker finds the bug, or the node traps.
  @Test(arguments: InjectedBug.allCases) func injectedBugsAreFound(_ bug: InjectedBug) async {
    await #expect(processExitsWith: .failure) { [bug] in
      for seed in 1...3000 as ClosedRange<UInt64> {
        var schedule = RandomSchedule(seed: seed, bug: bug)
        for _ in 0..<1000 where schedule.checker.violations.isEmpty { schedule.step() }
        if let violation = schedule.checker.violations.first {
          FileHandle.standardError.write(Data("\(bug), seed \(seed): \(violation)\n".utf8))
          exit(EXIT_FAILURE)
        }
      }
    }
  }

  @Test func randomSchedulesKeepAllProperties() {
    let one = Self.environment["SFMEDIR_RAFT_SEED"].flatMap(UInt64.init)
    let count = Self.environment["SFMEDIR_RAFT_SEEDS"].flatMap(UInt64.init) ?? 100
    var elections = 0
    var reads = 0
    var stalenessChecks = 0
    var committed: UInt64 = 0
    for seed in one.map({ $0...$0 }) ?? 1...count {
      var schedule = RandomSchedule(seed: seed)
      if one != nil { schedule.cluster.trace = Trace() }
      var step = 0
      while step < 700, schedule.checker.violations.isEmpty {
        schedule.step()
        step += 1
      }
      var violation = schedule.checker.violations.first
      if violation == nil { violation = schedule.recover() ?? schedule.checker.violations.first }
      if one != nil { print(schedule.cluster.trace!.lines.joined(separator: "\n")) }
      if let violation {
        Issue.record("SFMEDIR_RAFT_SEED=\(seed), step \(step): \(violation)")
        return
      }
      elections += schedule.checker.elections
      reads += schedule.checker.readsAnswered
      stalenessChecks += schedule.checker.stalenessChecks
      committed += schedule.checker.committed
    }
    guard one == nil else { return }
    #expect(elections > count * 3, "the schedules must contain enough elections")
    #expect(reads > count * 4)
    #expect(stalenessChecks > count * 30)
    #expect(committed > count * 15)
  }
}
