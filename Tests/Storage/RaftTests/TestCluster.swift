@testable import Raft

/// What a node finds on its disk after a power failure.
struct Disk {
  var hardState = HardState()
  var base: LogBase
  var entries: [Entry] = []

  var lastIndex: Index { base.position.index + UInt64(entries.count) }

  var last: Position {
    entries.last.map { Position(term: $0.term, index: lastIndex) } ?? base.position
  }

  mutating func write(_ persist: Persist) {
    if let state = persist.hardState { hardState = state }
    if let reset = persist.reset {
      base = reset
      entries = persist.entries
    } else if persist.first > 0 {
      entries.removeLast(Int(lastIndex + 1 - persist.first))
      entries += persist.entries
    }
  }

  mutating func compact(to newBase: LogBase) {
    guard newBase.position.index > base.position.index else { return }
    entries.removeFirst(Int(newBase.position.index - base.position.index))
    base = newBase
  }

  func term(at index: Index) -> Term? {
    if index == base.position.index { return base.position.term }
    guard index > base.position.index, index <= lastIndex else { return nil }
    return entries[Int(index - base.position.index) - 1].term
  }
}

/// A state machine that records its position and the membership in force.
struct State: Hashable {
  var base: LogBase
  var commands: [[UInt8]] = []

  mutating func apply(_ entry: Entry) {
    base.position = Position(term: entry.term, index: base.position.index + 1)
    switch entry.payload {
    case .nothing: break
    case .command(let bytes): commands.append(bytes)
    case .membership(let membership): base.membership = membership.afterChange
    }
  }
}

struct Snapshot: Hashable {
  var from: NodeID
  var to: NodeID
  var term: Term
  var state: State
}

enum Packet: Hashable {
  case message(Message)
  case snapshot(Snapshot)

  var from: NodeID {
    switch self {
    case .message(let message): message.from
    case .snapshot(let snapshot): snapshot.from
    }
  }
  var to: NodeID {
    switch self {
    case .message(let message): message.to
    case .snapshot(let snapshot): snapshot.to
    }
  }
}

/// A class, because a debug build would copy a struct with its whole log for each access.
final class Node {
  let isWitness: Bool
  let configuration: RaftConfiguration
  /// How much faster than real time its clock runs.
  var skewPercent = 0
  /// Nil while it is down.
  var raft: Raft?
  var isUp: Bool { if case .some = raft { true } else { false } }
  var disk: Disk
  /// Writes under way, not durable yet.
  var writes: [Persist] = []
  var isDiskHeld = false
  var state: State
  /// The state that a restart finds.
  var checkpoint: State
  var checkpointsAtOnce = true
  /// A snapshot that was received and not installed yet.
  var arrived: State?

  init(isWitness: Bool, configuration: RaftConfiguration, membership: Membership) {
    self.isWitness = isWitness
    self.configuration = configuration
    let base = LogBase(membership: membership)
    disk = Disk(base: base)
    state = State(base: base)
    checkpoint = state
  }
}

struct Link: Hashable {
  var from: NodeID
  var to: NodeID
}

/// A cluster in memory. It performs the nodes' actions as the driver does, under a test's control:
/// messages wait in a pool, and disks can be held.
struct TestCluster {
  var nodes: [NodeID: Node] = [:]
  var pool: [Packet] = []
  var cuts: Set<Link> = []
  var now: Tick = 0
  /// Records what happens, unless it is nil.
  var trace: Trace?
  /// Called with each action before it is performed, and with the node at that time.
  var watch: ((NodeID, Action, Node) -> Void)?
  private var queue: [(Event, NodeID)] = []
  private var isStepping = false

  /// The keys of `nodes`, sorted.
  private(set) var names: [NodeID] = []

  /// Adds a node. A node that will replace another starts without a membership and learns it from
  /// the leader.
  mutating func add(
    _ voter: Voter, _ configuration: RaftConfiguration,
    _ membership: Membership = Membership([])
  ) {
    nodes[voter.id] = Node(
      isWitness: voter.role == .witness, configuration: configuration, membership: membership)
    names = nodes.keys.sorted()
    start(voter.id)
  }

  func clock(of id: NodeID) -> Tick { clock(of: nodes[id]!) }
  private func clock(of node: Node) -> Tick { now * UInt64(100 + node.skewPercent) / 100 }
  func raft(_ id: NodeID) -> Raft { nodes[id]!.raft! }
  func isUp(_ id: NodeID) -> Bool { nodes[id]?.isUp == true }

  // MARK: crashes and restarts

  /// Drops everything that is not on the disk.
  func crash(_ id: NodeID) {
    let node = nodes[id]!
    node.raft = nil
    node.writes = []
    node.arrived = nil
    node.state = node.checkpoint
  }

  func start(_ id: NodeID) {
    let node = nodes[id]!
    let state = node.checkpoint
    if !node.isWitness, node.disk.term(at: state.base.position.index) != state.base.position.term {
      // The snapshot was installed, but the crash came before the log was reset.
      node.disk.base = state.base
      node.disk.entries = []
    }
    let applied = node.isWitness ? node.disk.base.position.index : state.base.position.index
    node.raft = Raft(
      id: id, role: node.isWitness ? .witness : .data, configuration: node.configuration,
      hardState: node.disk.hardState,
      base: node.disk.base, entries: node.disk.entries, applied: applied, now: clock(of: node))
    node.isDiskHeld = false
  }

  // MARK: events

  /// Processes one event at a time. Events that its actions cause are queued.
  mutating func submit(_ event: Event, to id: NodeID) {
    guard !isStepping else { return queue.append((event, id)) }
    isStepping = true
    step(event, id)
    while !queue.isEmpty {
      let (event, id) = queue.removeFirst()
      step(event, id)
    }
    isStepping = false
  }

  private mutating func step(_ event: Event, _ id: NodeID) {
    guard let node = nodes[id], let actions = node.raft?.step(event, at: clock(of: node)) else {
      return
    }
    for action in actions {
      watch?(id, action, node)
      trace?.record(id, action)
      perform(action, at: id, node)
    }
    guard !node.isDiskHeld, !node.writes.isEmpty else { return }
    for write in node.writes {
      node.disk.write(write)
      submit(.persisted(number: write.number), to: id)
    }
    node.writes = []
  }

  private mutating func perform(_ action: Action, at id: NodeID, _ node: Node) {
    switch action {
    case .send(let message): post(.message(message))
    case .persist(let persist): node.writes.append(persist)
    case .apply(let first, let entries):
      guard !node.isWitness else { return }
      precondition(
        first == node.state.base.position.index + 1,
        "\(id) applies \(first) behind \(node.state.base.position)")
      for entry in entries { node.state.apply(entry) }
      if node.checkpointsAtOnce { checkpoint(id) }
    case .sendSnapshot(let receiver, let term):
      post(.snapshot(Snapshot(from: id, to: receiver, term: term, state: node.state)))
    case .installSnapshot:
      node.state = node.arrived!
      node.checkpoint = node.arrived!
    case .compact(let base): node.disk.compact(to: base)
    default: break
    }
  }

  /// Completes the oldest write.
  mutating func persist(_ id: NodeID) {
    guard !nodes[id]!.writes.isEmpty else { return }
    let write = nodes[id]!.writes.removeFirst()
    nodes[id]!.disk.write(write)
    submit(.persisted(number: write.number), to: id)
  }

  mutating func checkpoint(_ id: NodeID) {
    nodes[id]!.checkpoint = nodes[id]!.state
    submit(.checkpointed(nodes[id]!.state.base.position.index), to: id)
  }

  // MARK: the network

  private mutating func post(_ packet: Packet) {
    guard cuts.isEmpty || !cuts.contains(Link(from: packet.from, to: packet.to)) else {
      if case .snapshot(let snapshot) = packet {
        submit(.snapshotSent(to: snapshot.to, installed: nil), to: snapshot.from)
      }
      return
    }
    pool.append(packet)
  }

  mutating func deliver(at position: Int) { receive(pool.remove(at: position)) }

  mutating func receive(_ packet: Packet) {
    let isDelivered = isUp(packet.to)
    trace?.record(packet, isUp: isDelivered)
    guard isDelivered else {
      fail(packet)
      return
    }
    switch packet {
    case .message(let message): submit(.received(message), to: message.to)
    case .snapshot(let snapshot):
      nodes[snapshot.to]!.arrived = snapshot.state
      let base = snapshot.state.base
      submit(
        .snapshotArrived(from: snapshot.from, term: snapshot.term, base: base), to: snapshot.to)
      submit(
        .snapshotSent(to: snapshot.to, installed: base.position.index), to: snapshot.from)
    }
  }

  /// Drops a packet. The sender of a snapshot learns of the failure; the sender of a message does
  /// not.
  mutating func fail(_ packet: Packet) {
    guard case .snapshot(let snapshot) = packet else { return }
    submit(.snapshotSent(to: snapshot.to, installed: nil), to: snapshot.from)
  }

  mutating func cut(_ from: NodeID, _ to: NodeID) {
    cuts.insert(Link(from: from, to: to))
    let lost = pool.filter { $0.from == from && $0.to == to }
    pool.removeAll { $0.from == from && $0.to == to }
    for packet in lost { fail(packet) }
  }

  mutating func deliverAll(limit: Int = 10_000) {
    var count = 0
    while !pool.isEmpty {
      deliver(at: 0)
      count += 1
      precondition(count < limit, "messages cause messages without end")
    }
  }

  /// Advances time in small steps and delivers all messages at once.
  mutating func run(_ ticks: Tick, step: Tick = 10) {
    let end = now + ticks
    while now < end {
      now = min(end, now + step)
      for id in names { submit(.tick, to: id) }
      deliverAll()
    }
  }
}
