import Raft

struct ClientRequest {
  var client: Int
  /// The number of this attempt of the client. Answers to earlier attempts are ignored.
  var number: UInt64
  var register: UInt64
  var input: RegisterInput
  /// The client's identity. Together with `sequence` it identifies the command, so that it is
  /// applied only once.
  var identity: UInt64
  var sequence: UInt64
  /// The maximum age of the state for a read on any data node; nil for a linearizable read.
  var staleness: UInt64?
}

enum ClientReply {
  case output(RegisterOutput)
  case redirect(NodeID?)
}

/// A client that performs one operation at a time. It repeats each on other nodes until it gets an
/// answer or gives up.
struct SimulatedClient {
  let number: Int
  var attempt: UInt64 = 0
  var identity: UInt64
  var sequence: UInt64 = 0
  var target: NodeID?
  /// The operation in progress, and when the client gives up.
  var current:
    (
      register: UInt64, input: RegisterInput, staleness: UInt64?, invoked: UInt64,
      deadline: UInt64
    )?
  var nextValue: UInt64 = 1

  init(number: Int) {
    self.number = number
    identity = UInt64(number) << 32
  }
}

extension Simulation {
  private static let attemptTimeout: UInt64 = 400

  /// Whether clients start new operations: until shortly after the faults, but at least until one
  /// has succeeded after them.
  var startsOperations: Bool {
    time < configuration.faultMilliseconds + 2000 || operationsInRecovery == 0
  }

  /// Starts a new operation or sends the current one again.
  mutating func continueOperation(_ client: Int, _ number: UInt64) {
    guard clients[client].attempt == number else { return }
    if let current = clients[client].current, time >= current.deadline {
      giveUp(client)
    }
    if clients[client].current == nil {
      guard startsOperations else { return }
      begin(client)
    }
    let current = clients[client].current!
    clients[client].attempt += 1
    let target = clients[client].target ?? pick(nodes).id
    // The next attempt goes to a random node unless an answer names one.
    clients[client].target = nil
    let request = ClientRequest(
      client: client, number: clients[client].attempt, register: current.register,
      input: current.input, identity: clients[client].identity, sequence: clients[client].sequence,
      staleness: current.staleness)
    if !chance(network.loss) {
      queue.add(.request(to: target, request), at: time + draw(0...network.longestDelay))
    }
    queue.add(
      .client(client, number: clients[client].attempt),
      at: time + Self.attemptTimeout + draw(0...200))
  }

  private mutating func begin(_ client: Int) {
    clients[client].sequence += 1
    let register = draw(0...(configuration.registers - 1))
    // Each write has its own value, so a read identifies the write that it saw.
    let value = clients[client].nextValue * 100 + UInt64(client) + 1
    var staleness: UInt64?
    let input: RegisterInput
    if chance(profile.reads) {
      input = .read
      if chance(profile.staleReads) { staleness = draw(20...2000) }
    } else {
      clients[client].nextValue += 1
      if chance(70) {
        input = .write(value)
      } else {
        let known = nodes.filter { $0.isUp && $0.role == .data }.map {
          $0.machine.value(of: register)
        }
        input = .exchange(expected: known.min() ?? 0, new: value)
      }
    }
    clients[client].current = (register, input, staleness, time, time + draw(1000...6000))
  }

  private mutating func giveUp(_ client: Int) {
    record(client, output: nil)
    report.unknownOperations += 1
    // The command may still take effect, so the client continues under a new identity.
    clients[client].identity += 1 << 16
    clients[client].sequence = 0
  }

  private mutating func record(_ client: Int, output: RegisterOutput?) {
    guard let current = clients[client].current else { return }
    clients[client].current = nil
    report.operations += 1
    if isRecovering && output != nil { operationsInRecovery += 1 }
    // The ledger checks stale reads when they are answered.
    if current.staleness != nil || output == nil && current.input == .read { return }
    history[Int(current.register), default: []].append(
      Operation(
        client: UInt64(client), input: current.input, output: output, invoked: current.invoked,
        completed: time))
  }

  mutating func answer(_ client: Int, _ number: UInt64, _ reply: ClientReply) {
    guard clients[client].attempt == number, clients[client].current != nil else { return }
    switch reply {
    case .output(let output):
      record(client, output: output)
      clients[client].attempt += 1
      queue.add(
        .client(client, number: clients[client].attempt),
        at: time + draw(1...profile.longestThinkTime))
    case .redirect(let node):
      clients[client].target = node
      clients[client].attempt += 1
      queue.add(.client(client, number: clients[client].attempt), at: time + draw(5...60))
    }
  }

  /// Records the operations in progress with an unknown outcome.
  mutating func closeHistories() {
    for client in clients.indices where clients[client].current != nil { giveUp(client) }
  }

  mutating func serve(_ request: ClientRequest, at id: NodeID) throws {
    guard let node = node(id), node.isUp else { return }
    let number = nextRequest
    nextRequest += 1
    waiting[number] = Waiting(request: request, node: id, incarnation: node.incarnation)
    if let staleness = request.staleness, node.role == .data {
      if node.raft!.role != .leader { try checkStaleness(of: node, noOlderThan: staleness) }
      try process(at: node) { $0.read(id: number, maximumAge: staleness, at: $1) }
    } else if request.input == .read && configuration.mutant == .answersReadsWithoutQuorum
      && node.raft!.role == .leader
    {
      read(number, at: node)
    } else if request.input == .read && node.clock(time) < node.replica!.readableUntil {
      read(number, at: node)
    } else if request.input == .read {
      try step(node, .read(id: number))
    } else {
      let command = RegisterCommand(
        client: request.identity, sequence: request.sequence, register: request.register,
        input: request.input)
      try propose(number, command.encoded(), at: node)
    }
  }

  /// Checks the age that a follower claims for its state.
  private mutating func checkStaleness(
    of node: SimulatedNode, noOlderThan bound: UInt64
  ) throws {
    guard let (ticks, index) = node.raft!.staleness(at: node.clock(time)), ticks <= bound else {
      return
    }
    report.staleReads += 1
    // The node's clock may be slow within the allowed drift.
    let oldest = time - min(time, ticks + ticks / 20 + 2)
    guard ledger.includes(index, committedBy: oldest) else {
      throw violation(
        .staleness,
        "\(node.id) claims that at most \(index) was committed \(ticks) ticks ago, but more was")
    }
  }

  /// Proposes commands without a client on every node that believes to lead, so that isolated
  /// leaders have uncommitted entries.
  mutating func proposeBackgroundWrites() throws {
    guard !isRecovering else { return }
    queue.add(.backgroundWrite, at: time + draw(1...(2 * profile.backgroundWriteInterval)))
    for node in nodes where node.isUp && node.replica!.raft.role == .leader {
      let number = nextRequest
      nextRequest += 1
      let command = RegisterCommand(
        client: 1 << 63, sequence: number, register: 1 << 63, input: .write(number))
      try propose(number, command.encoded(), at: node)
    }
  }

  private mutating func reply(_ number: UInt64, _ reply: ClientReply, from node: SimulatedNode) {
    guard let waiting = waiting.removeValue(forKey: number),
      waiting.incarnation == node.incarnation, !chance(network.loss)
    else { return }
    queue.add(
      .reply(client: waiting.request.client, number: waiting.request.number, reply),
      at: time + draw(0...network.longestDelay))
  }

  mutating func finish(_ number: UInt64, _ output: RegisterOutput?, at node: SimulatedNode) {
    // There is no output if the client has already continued with a later command.
    guard let output else {
      waiting[number] = nil
      return
    }
    reply(number, .output(output), from: node)
  }

  mutating func read(_ number: UInt64, at node: SimulatedNode) {
    guard let register = waiting[number]?.request.register else { return }
    reply(number, .output(.value(node.machine.value(of: register))), from: node)
  }

  mutating func fail(_ number: UInt64, _ failure: Replica.Failure, at node: SimulatedNode) {
    var hint: NodeID?
    if case .refused(.notLeader(let leadership)) = failure, leadership.leader != node.id {
      hint = leadership.leader
    }
    reply(number, .redirect(hint), from: node)
  }
}
