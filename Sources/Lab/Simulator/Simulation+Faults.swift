import Raft

enum SimulatedFault: String, CaseIterable {
  case cutOneWay, cutBothWays, isolate, crash, crashInWrite, losePowerEverywhere, loseTwo, pause
  case slowDisk, fullDisk, failedSynchronization, badNetwork, clockJump, transfer, lostDisk
  case corruptedDisk, purge
}

/// The end of a temporary fault.
enum Repair {
  case links([SimulatedLinks.Link])
  case quality
  case disk(NodeID)
  case room(NodeID)
  case replace
}

extension Simulation {
  mutating func injectFault() throws {
    guard !isRecovering else { return }
    queue.add(.fault, at: time + draw(50...profile.longestFaultInterval))
    let fault = pick(profile.faults)
    let upNodes = nodes.filter { $0.isUp && !$0.isLost }
    guard !upNodes.isEmpty else { return }
    let leader = chance(profile.faultsAtLeader) ? upNodes.first { $0.raft!.role == .leader } : nil
    let node = leader ?? pick(upNodes)
    report.faults[fault.rawValue, default: 0] += 1
    log("fault: \(fault) at \(node.id)")
    switch fault {
    case .cutOneWay:
      let other = pick(nodes.filter { $0.id != node.id }).id
      cut(chance(50) ? [.init(from: node.id, to: other)] : [.init(from: other, to: node.id)])
    case .cutBothWays:
      let other = pick(nodes.filter { $0.id != node.id }).id
      cut([.init(from: node.id, to: other), .init(from: other, to: node.id)])
    case .isolate: isolate(node.id)
    case .crash: crash(node, losesPower: chance(60))
    case .crashInWrite:
      node.disk.cutPower(atOperation: node.disk.operations + Int(draw(0...6)))
    case .losePowerEverywhere: for node in upNodes { crash(node, losesPower: true) }
    case .loseTwo:
      for other in upNodes where other.id != node.id { crash(other, losesPower: chance(60)) }
    case .pause:
      node.pausedUntil = time + draw(10...2000)
      pausedUntil = max(pausedUntil, node.pausedUntil)
    case .slowDisk:
      node.diskDelay = draw(20...300)
      queue.add(.repair(.disk(node.id)), at: time + draw(500...4000))
    case .fullDisk: fillDisk(of: node)
    case .failedSynchronization:
      node.disk.fail(operation: node.disk.operations + Int(draw(0...5)), code: 5)
    case .badNetwork:
      network.loss = draw(0...40)
      network.duplication = draw(0...40)
      network.longestDelay = chance(20) ? draw(150...1000) : draw(1...150)
      queue.add(.repair(.quality), at: time + draw(500...5000))
    case .clockJump:
      // Leases need clocks that run at nearly the same speed. A jump of seconds breaks them, so it
      // is only tested without leases.
      if !raftConfiguration.readsUseLease { node.clockJumps += draw(200...8000) }
    case .transfer: try step(node, .transfer(to: nil))
    case .purge: for node in upNodes where node.pausedUntil <= time { try purge(node) }
    case .lostDisk:
      if mayLose(node) {
        node.stop()
        try replaceLost(node)
      }
    case .corruptedDisk: if mayLose(node) { corrupt(node) }
    }
  }

  /// Makes an unscheduled checkpoint and rewrites the write-ahead log, as an erasure does.
  private mutating func purge(_ node: SimulatedNode) throws {
    if node.role == .data {
      node.checkpoint()
      try step(node, .checkpointed(node.machine.base.position.index))
    }
    guard node.isUp else { return }
    let index = node.raft!.base.position.index + draw(0...1)
    try process(at: node) { $0.purge(through: index, at: $1) }
  }

  private mutating func cut(_ links: [SimulatedLinks.Link]) {
    report.cuts += 1
    network.close(links)
    queue.add(.repair(.links(links)), at: time + draw(100...profile.longestCut))
  }

  mutating func isolate(_ id: NodeID) {
    cut(
      nodes.map(\.id).filter { $0 != id }.flatMap {
        [.init(from: id, to: $0), .init(from: $0, to: id)]
      })
  }

  mutating func fillDisk(of node: SimulatedNode) {
    node.disk.limitCapacity(node.disk.usedBytes + Int(draw(0...500)))
    queue.add(.repair(.room(node.id)), at: time + draw(500...4000))
  }

  mutating func crash(_ node: SimulatedNode, losesPower: Bool) {
    report.crashes += 1
    if losesPower || node.disk.isWithoutPower {
      node.losePower(pick(CrashModel.allCases), &random)
    } else {
      node.stop()
    }
    queue.add(
      .start(node.id),
      at: time + (chance(profile.quickRestart) ? draw(0...30) : draw(0...profile.longestOutage)))
  }

  // MARK: lost disks

  /// Returns whether a node may lose its disk now. Only one disk is lost at a time, and only if the
  /// other nodes have all of its committed entries. No cluster survives more.
  private func mayLose(_ lost: SimulatedNode) -> Bool {
    guard replacement == nil, report.replacements < 2, lost.raft?.role != .leader,
      nodes.allSatisfy({ !$0.isCorrupted || $0.isLost }),
      let leader = nodes.first(where: {
        $0.raft.map { $0.role == .leader && !$0.isWitness && $0.membership.previous == nil }
          ?? false
      }), leader.raft!.membership.voter(lost.id) != nil
    else { return false }
    return leader.raft!.membership.voters.compactMap { node($0.id) }.allSatisfy {
      $0.isUp && $0.raft!.durableIndex >= ledger.lastCommitted
    }
  }

  /// Flips a bit in the middle of the write-ahead log while the node is stopped.
  private mutating func corrupt(_ node: SimulatedNode) {
    // Only the last write can be torn, so damage before it must be found. Ending the process leaves
    // the mark after it intact.
    guard !node.disk.isWithoutPower,
      let path = node.disk.paths.filter({ $0.hasSuffix(".segment") }).last,
      var bytes = node.disk.content(path), bytes.count >= 600
    else { return }
    crash(node, losesPower: false)
    let place = Int(draw(0...UInt64(bytes.count / 2)))
    if configuration.mutant != .journalMissesCorruption { bytes[place] ^= 1 << UInt8(draw(0...7)) }
    node.disk.setContent(path, bytes)
    node.isCorrupted = true
  }

  /// Replaces a node whose disk is lost by a new one.
  mutating func replaceLost(_ lost: SimulatedNode) throws {
    let new = NodeID("\(lost.role == .data ? "d" : "v")\(nextName)")
    nextName += 1
    lost.isLost = true
    report.replacements += 1
    try add(new, lost.role, Membership([]))
    replacement = (lost.id, new)
    queue.add(.repair(.replace), at: time + draw(50...1000))
  }

  /// Asks the leader for the replacement until it is done.
  private mutating func replace() throws {
    guard let (old, new) = replacement else { return }
    for node in nodes where node.isUp {
      guard let raft = node.raft, raft.role == .leader else { continue }
      if raft.membership.previous == nil && raft.membership.voter(new) != nil {
        log("\(new) has replaced \(old)")
        replacement = nil
        return
      }
      let number = nextRequest
      nextRequest += 1
      let voter = Voter(id: new, role: self.node(new)!.role)
      try step(node, .change(id: number, .init(old: old, new: voter)))
    }
    queue.add(.repair(.replace), at: time + 300)
  }

  mutating func perform(_ repair: Repair) throws {
    switch repair {
    case .links(let links): network.open(links)
    case .quality: network.setQuality(isRecovering ? nil : profile)
    case .disk(let id): node(id)!.diskDelay = 1
    case .room(let id): node(id)!.disk.limitCapacity(.max)
    case .replace: try replace()
    }
  }

  /// Ends all faults.
  mutating func endFaults() throws {
    isRecovering = true
    log("faults end")
    network = SimulatedLinks()
    for node in nodes {
      node.diskDelay = 1
      node.pausedUntil = 0
      node.disk.limitCapacity(.max)
      // A planned power failure would otherwise occur at a later write.
      if node.isUp { crash(node, losesPower: true) }
    }
  }
}
