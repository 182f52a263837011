import Base
import Consensus
import Raft
import SegmentStore

/// A simulation of the masters' consensus under faults, with two masters, a witness and their
/// clients.
///
/// The real `Raft`, ``Replica`` and `WriteAheadLog` run in one thread on simulated clocks, disks
/// and network, so the same seed always gives the same run.
public struct Simulation {
  /// The settings of a simulation of the consensus that do not depend on its seed.
  public struct Configuration: Sendable {
    /// The simulated time at the start of a run during which faults are injected.
    public var faultMilliseconds: UInt64 = 14_000
    /// The simulated time within which the cluster must recover after the faults have ended.
    public var recoveryMilliseconds: UInt64 = 20_000
    public var clients = 4
    /// The number of registers, single replicated values, that the simulated clients read and
    /// write.
    public var registers: UInt64 = 3
    /// The bug to inject, or nil for none.
    public var mutant: SimulationMutant?
    public var isVerbose = false

    public init() {}
  }

  let seed: UInt64
  let configuration: Configuration
  var raftConfiguration: RaftConfiguration
  let profile: SimulationProfile
  var random: SplitMix64
  var queue = EventQueue<SimulationEvent>()
  var time: UInt64 = 0
  /// All nodes sorted by name, including lost ones.
  private(set) var nodes: [SimulatedNode] = []
  var network: SimulatedLinks
  var clients: [SimulatedClient] = []
  var waiting: [UInt64: Waiting] = [:]
  var nextRequest: UInt64 = 1
  var ledger = Ledger()
  var history: [Int: [Operation<RegisterInput, RegisterOutput>]] = [:]
  var report = Report()
  /// Whether the faults have ended.
  var isRecovering = false
  var operationsInRecovery = 0
  /// The time in milliseconds at which the last pause of a process ends.
  var pausedUntil: UInt64 = 0
  var replacement: (old: NodeID, new: NodeID)?
  var nextName = 1

  /// A request that a process has accepted.
  struct Waiting {
    var request: ClientRequest
    var node: NodeID
    var incarnation: Int
  }

  public init(seed: UInt64, configuration: Configuration = Configuration()) {
    self.seed = seed
    self.configuration = configuration
    random = SplitMix64(seed: seed)
    profile = SimulationProfile(seed: seed, &random)
    raftConfiguration = profile.configuration
    network = SimulatedLinks(profile)
  }

  /// Simulates one seed, and returns the counts of its events. Throws a ``Violation`` if a check
  /// fails.
  public static func run(
    seed: UInt64, configuration: Configuration = Configuration()
  ) throws -> Report {
    var simulation = Simulation(seed: seed, configuration: configuration)
    try simulation.begin()
    try simulation.run(until: configuration.faultMilliseconds)
    try simulation.endFaults()
    try simulation.recover()
    try simulation.finish()
    return simulation.report
  }

  func violation(_ kind: Violation.Kind, _ text: String) -> Violation {
    Violation(seed: seed, time: time, kind: kind, text: text)
  }

  func log(_ text: @autoclosure () -> String) {
    if configuration.isVerbose { print("\(time) ms  \(text())") }
  }

  private mutating func begin() throws {
    log("\(profile)")
    let membership = Membership([
      Voter(id: "a", role: .data), Voter(id: "b", role: .data), Voter(id: "w", role: .witness),
    ])
    for voter in membership.voters { try add(voter.id, voter.role, membership) }
    for number in 0..<configuration.clients {
      clients.append(SimulatedClient(number: number))
      queue.add(.client(number, number: 0), at: draw(0...500))
    }
    if profile.backgroundWriteInterval > 0 { queue.add(.backgroundWrite, at: draw(0...500)) }
    queue.add(.fault, at: draw(500...2000))
  }

  mutating func add(_ id: NodeID, _ role: Voter.Role, _ membership: Membership) throws {
    let node = try SimulatedNode(
      id: id, role: role, membership: membership,
      // Leases tolerate a drift of up to 10 %.
      clockDrift: Int64(draw(0...80_000)) - 40_000, clockStart: draw(0...100_000))
    nodes.append(node)
    nodes.sort { $0.id < $1.id }
    queue.add(.start(id), at: time + draw(0...50))
  }

  func node(_ id: NodeID) -> SimulatedNode? { nodes.first { $0.id == id } }

  private mutating func run(until end: UInt64) throws {
    while let next = queue.nextTime, next <= end {
      let (time, event) = queue.next()!
      self.time = time
      try handle(event)
    }
    time = end
  }

  /// Runs until the cluster has recovered or the time is over.
  private mutating func recover() throws {
    let end = configuration.faultMilliseconds + configuration.recoveryMilliseconds
    repeat { try run(until: min(end, time + 500)) } while time < end && !hasRecovered
  }

  private mutating func handle(_ event: SimulationEvent) throws {
    if time < pausedUntil, let id = event.node, let node = node(id), node.pausedUntil > time {
      // Events for a paused process wait.
      queue.add(event, at: node.pausedUntil)
      return
    }
    switch event {
    case .tick(let id, let incarnation):
      guard let node = running(id, incarnation) else { return }
      queue.add(event, at: time + 10)
      try step(node, .tick)
    case .deliver(let message): try deliver(message)
    case .flush(let id, let incarnation):
      if let node = running(id, incarnation) { try flush(node) }
    case .work(let id, let incarnation, let work):
      if let node = running(id, incarnation) { try finish(work, at: node) }
    case .start(let id): try start(id)
    case .snapshot(let snapshot): try receive(snapshot)
    case .snapshotSent(let snapshot, let incarnation, let installed):
      if let node = running(snapshot.from, incarnation) {
        try snapshotSent(snapshot, installed: installed, by: node)
      }
    case .request(let to, let request): try serve(request, at: to)
    case .reply(let client, let number, let reply): answer(client, number, reply)
    case .client(let client, let number): continueOperation(client, number)
    case .backgroundWrite: try proposeBackgroundWrites()
    case .crash(let id, let incarnation):
      if let node = running(id, incarnation), !isRecovering { crash(node, losesPower: chance(50)) }
    case .isolate(let id): if !isRecovering { isolate(id) }
    case .fault: try injectFault()
    case .repair(let repair): try perform(repair)
    }
  }

  private func running(_ id: NodeID, _ incarnation: Int) -> SimulatedNode? {
    guard let node = node(id), node.isUp, node.incarnation == incarnation else { return nil }
    return node
  }

  mutating func draw(_ range: ClosedRange<UInt64>) -> UInt64 {
    UInt64.random(in: range, using: &random)
  }

  mutating func chance(_ percent: UInt64) -> Bool { percent > 0 && draw(0...99) < percent }

  mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int(draw(0...UInt64(elements.count - 1)))]
  }
}

enum SimulationEvent {
  case tick(NodeID, incarnation: Int)
  case deliver(Message)
  case flush(NodeID, incarnation: Int)
  case work(NodeID, incarnation: Int, StateMachineWork)
  case start(NodeID)
  case snapshot(SimulatedSnapshot)
  case snapshotSent(SimulatedSnapshot, incarnation: Int, installed: Index?)
  case request(to: NodeID, ClientRequest)
  case reply(client: Int, number: UInt64, ClientReply)
  case client(Int, number: UInt64)
  case backgroundWrite
  case crash(NodeID, incarnation: Int)
  case isolate(NodeID)
  case fault
  case repair(Repair)

  /// The node whose process must run for this event.
  var node: NodeID? {
    switch self {
    case .tick(let id, _), .flush(let id, _), .work(let id, _, _), .request(let id, _): id
    case .deliver(let message): message.to
    case .snapshot(let snapshot): snapshot.to
    case .snapshotSent(let snapshot, _, _): snapshot.from
    default: nil
    }
  }
}
