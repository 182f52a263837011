import Raft

/// The simulated network between the nodes: which links are cut, and how messages are lost,
/// duplicated and delayed.
struct SimulatedLinks {
  struct Link: Hashable {
    var from: NodeID
    var to: NodeID
  }

  /// For each cut link, the number of faults that cut it now.
  private var cut: [Link: Int] = [:]
  /// The percentage of messages that are lost.
  var loss: UInt64 = 0
  /// The percentage of messages that get a second copy.
  var duplication: UInt64 = 0
  /// The usual maximum delay in milliseconds. `late` percent of the messages take up to `latest`.
  var longestDelay: UInt64 = 2
  private(set) var late: UInt64 = 0
  private(set) var latest: UInt64 = 0

  init() {}

  init(_ profile: SimulationProfile) { setQuality(profile) }

  func isOpen(from: NodeID, to: NodeID) -> Bool {
    cut.isEmpty || cut[Link(from: from, to: to)] == nil
  }

  mutating func close(_ links: [Link]) {
    for link in links { cut[link, default: 0] += 1 }
  }

  mutating func open(_ links: [Link]) {
    for link in links {
      guard let count = cut[link] else { continue }
      cut[link] = count == 1 ? nil : count - 1
    }
  }

  /// Sets the loss, duplication and delays of all links from a profile. Nil selects a fast network
  /// without losses.
  mutating func setQuality(_ profile: SimulationProfile?) {
    loss = profile?.loss ?? 0
    duplication = profile?.duplication ?? 0
    longestDelay = profile?.longestDelay ?? 2
    late = profile?.late ?? 0
    latest = profile?.latest ?? 0
  }
}

extension Simulation {
  mutating func send(_ message: Message) {
    switch message.body {
    case .requestVote, .vote, .timeoutNow, .installBase:
      log("\(message.from) -> \(message.to) in \(message.term): \(message.body)")
    default: break
    }
    guard network.isOpen(from: message.from, to: message.to),
      configuration.mutant?.drops(message) != true
    else { return }
    var copies = chance(network.loss) ? 0 : 1
    if chance(network.duplication) { copies += 1 }
    for _ in 0..<copies {
      let longest = chance(network.late) ? network.latest : network.longestDelay
      queue.add(.deliver(message), at: time + draw(0...longest))
    }
  }

  mutating func deliver(_ message: Message) throws {
    guard let node = node(message.to), node.isUp else { return }
    if let mutant = configuration.mutant {
      var message = message
      mutant.change(&message, for: node.raft!)
      try step(node, .received(message))
    } else {
      try step(node, .received(message))
    }
  }
}
