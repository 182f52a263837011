@testable import Raft

/// Runs the commands of a transcript, one for each line:
///
///     set KEY NUMBER               before `new`: heartbeat, witnessBytes, retainedBytes, step,
///                                  lease (0: none), flight
///     new a b w(witness)           create a cluster
///     add d[(witness)]             start a node without a membership, to replace another
///     tick [a] N                   advance time by N ticks; tick all nodes, or one
///     run N                        advance time by N ticks in tens and deliver everything; show
///                                  outcomes only
///     elect a                      tick a alone until it leads; show outcomes only
///     deliver [a->b]               deliver all messages, or those of one link
///     once [a->b]                  deliver the oldest message
///     again a->b                   deliver the oldest message and keep it, as a duplicate
///     drop [a->b]                  drop messages
///     cut a->b | cut a-b           drop messages from now on
///     isolate a, heal              cut all links of a; restore all links
///     hold a, persist a, free a    hold a's writes; complete the oldest; complete all, and later
///                                  ones at once
///     propose a x [N], read a      N: size of the command in bytes
///     transfer a [b], replace a b by d[(witness)]
///     crash a, start a, restart a  a crash loses what is not durable
///     lose a N                     remove the last N entries from the disk of a stopped node
///     nocheckpoint a, checkpoint a make a's state durable only on request
///     unreachable a b              a's connection to b is refused
///     status                       show the state of all nodes
struct Script {
  var cluster = TestCluster()
  private var configuration = RaftConfiguration()
  private var requests: UInt64 = 0

  struct ScriptError: Error, CustomStringConvertible { let description: String }

  init() {
    configuration.compactionStep = 1000
    configuration.maximumInFlight = 64
    configuration.sparesWitness = false
    cluster.trace = Trace()
  }

  static func trace(of commands: [String]) throws -> [String] {
    var script = Script()
    for line in commands { try script.perform(line) }
    return script.cluster.trace!.lines
  }

  mutating func perform(_ line: String) throws {
    let words = line.split(separator: " ").map(String.init)
    guard let verb = words.first else {
      cluster.trace!.add("")
      return
    }
    cluster.trace!.add(line.hasPrefix("#") ? line : "> \(line)")
    guard !line.hasPrefix("#") else { return }
    let rest = Array(words.dropFirst())
    guard
      try performSetup(verb, rest) || performTime(verb, rest) || performNetwork(verb, rest)
        || performNode(verb, rest)
    else { throw ScriptError(description: "no such command: \(line)") }
  }

  private func node(_ words: [String], _ position: Int = 0) throws -> NodeID {
    guard words.indices.contains(position), cluster.nodes[NodeID(words[position])] != nil else {
      throw ScriptError(description: "no such node: \(words)")
    }
    return NodeID(words[position])
  }

  private func number(_ words: [String], _ position: Int) throws -> UInt64 {
    guard words.indices.contains(position), let number = UInt64(words[position]) else {
      throw ScriptError(description: "no number: \(words)")
    }
    return number
  }

  private func voter(_ word: String) -> Voter {
    word.hasSuffix("(witness)")
      ? Voter(id: NodeID(String(word.dropLast(9))), role: .witness)
      : Voter(id: NodeID(word), role: .data)
  }

  private func links(_ words: [String]) throws -> [Link] {
    guard let word = words.first else { return [] }
    let isOneWay = word.contains("->")
    let ends = word.split(separator: "-").map {
      NodeID($0.hasPrefix(">") ? String($0.dropFirst()) : String($0))
    }
    guard ends.count == 2 else { throw ScriptError(description: "no such link: \(word)") }
    let link = Link(from: ends[0], to: ends[1])
    return isOneWay ? [link] : [link, Link(from: ends[1], to: ends[0])]
  }

  private mutating func performSetup(_ verb: String, _ words: [String]) throws -> Bool {
    switch verb {
    case "set": try set(words[0], number(words, 1))
    case "new":
      let voters = words.map(voter)
      for voter in voters { cluster.add(voter, configuration, Membership(voters)) }
    case "add": for word in words { cluster.add(voter(word), configuration) }
    case "status": for id in cluster.names { cluster.trace!.add("  " + status(of: id)) }
    case "nocheckpoint": cluster.nodes[try node(words)]!.checkpointsAtOnce = false
    case "checkpoint": cluster.checkpoint(try node(words))
    case "unreachable": cluster.submit(.unreachable(try node(words, 1)), to: try node(words))
    default: return false
    }
    return true
  }

  private mutating func set(_ key: String, _ value: UInt64) throws {
    switch key {
    case "heartbeat": configuration.heartbeatTicks = value
    case "witnessBytes": configuration.maximumWitnessLogBytes = value
    case "retainedBytes": configuration.retainedLogBytes = value
    case "appendBytes": configuration.maximumAppendBytes = value
    case "uncommittedBytes": configuration.maximumUncommittedBytes = value
    case "step": configuration.compactionStep = value
    case "lease": configuration.readsUseLease = value > 0
    case "flight": configuration.maximumInFlight = Int(value)
    case "seed": configuration.seed = value
    default: throw ScriptError(description: "no such setting: \(key)")
    }
  }

  private func status(of id: NodeID) -> String {
    guard let raft = cluster.nodes[id]!.raft else { return "\(id) is down" }
    if raft.isHalted { return "\(id) has halted" }
    return "\(id) is \(cluster.trace!.text(raft.leadership)), log \(raft.firstIndex) to "
      + "\(raft.lastPosition), commit \(raft.commit), applied \(raft.applied), of "
      + cluster.trace!.text(raft.membership)
  }

  private mutating func performTime(_ verb: String, _ words: [String]) throws -> Bool {
    switch verb {
    case "tick":
      cluster.now += try number(words, words.count - 1)
      for id in words.count > 1 ? [try node(words)] : cluster.names {
        cluster.trace!.setHeading("\(id) ticks")
        cluster.submit(.tick, to: id)
      }
    case "run":
      cluster.trace!.detail = .outcomes
      cluster.run(try number(words, 0))
      cluster.trace!.detail = .everything
    case "elect":
      let id = try node(words)
      cluster.trace!.detail = .outcomes
      cluster.now += 300
      cluster.submit(.tick, to: id)
      cluster.deliverAll()
      cluster.now += 40
      cluster.submit(.tick, to: id)
      cluster.deliverAll()
      cluster.trace!.detail = .everything
      guard cluster.raft(id).role == .leader else { throw ScriptError(description: "\(id) lost") }
    default: return false
    }
    return true
  }

  private mutating func performNetwork(_ verb: String, _ words: [String]) throws -> Bool {
    switch verb {
    case "deliver", "once", "again":
      let selected = try links(words)
      func isSelected(_ packet: Packet) -> Bool {
        selected.isEmpty || selected.contains(Link(from: packet.from, to: packet.to))
      }
      while let position = cluster.pool.firstIndex(where: isSelected) {
        if verb == "again" {
          cluster.receive(cluster.pool[position])
        } else {
          cluster.deliver(at: position)
        }
        if verb != "deliver" { break }
      }
    case "drop":
      let selected = try links(words)
      let lost = cluster.pool.filter {
        selected.isEmpty || selected.contains(Link(from: $0.from, to: $0.to))
      }
      cluster.pool.removeAll { lost.contains($0) }
      for packet in lost { cluster.fail(packet) }
    case "cut": for link in try links(words) { cluster.cut(link.from, link.to) }
    case "isolate":
      let id = try node(words)
      for other in cluster.names where other != id {
        cluster.cut(id, other)
        cluster.cut(other, id)
      }
    case "heal": cluster.cuts = []
    case "hold": cluster.nodes[try node(words)]!.isDiskHeld = true
    case "persist": cluster.persist(try node(words))
    case "free":
      let id = try node(words)
      cluster.nodes[id]!.isDiskHeld = false
      cluster.persist(id)
    default: return false
    }
    return true
  }

  private mutating func performNode(_ verb: String, _ words: [String]) throws -> Bool {
    let id = try node(words)
    switch verb {
    case "propose":
      requests += 1
      let bytes =
        words.count > 2
        ? [UInt8](repeating: words[1].utf8.first!, count: Int(try number(words, 2)))
        : Array(words[1].utf8)
      cluster.submit(.propose(id: requests, command: bytes), to: id)
    case "read":
      requests += 1
      cluster.submit(.read(id: requests), to: id)
    case "transfer": cluster.submit(.transfer(to: words.count > 1 ? NodeID(words[1]) : nil), to: id)
    case "replace":
      guard words.count == 4, words[2] == "by" else {
        throw ScriptError(description: "replace a b by d: \(words)")
      }
      requests += 1
      cluster.submit(
        .change(id: requests, .init(old: NodeID(words[1]), new: voter(words[3]))), to: id)
    case "crash": cluster.crash(id)
    case "start": cluster.start(id)
    case "restart":
      cluster.crash(id)
      cluster.start(id)
    case "lose":
      let count = Int(try number(words, 1))
      cluster.nodes[id]!.disk.entries.removeLast(count)
      let position = cluster.nodes[id]!.disk.lastIndex
      precondition(
        cluster.nodes[id]!.checkpoint.base.position.index <= position,
        "the state machine has applied these entries")
    default: return false
    }
    return true
  }
}
