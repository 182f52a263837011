import Base
import Simulator

/// A fault of one machine that ends by itself. ``Administrator`` has the faults that destroy data.
enum Fault: String, CaseIterable {
  case kill, restart, freeze, isolation, partition, blackout
  case powerFailure = "power failure"
  case oneWayCut = "one-way cut"
  case slowNetwork = "slow network"
  case slowDisk = "slow disk"
  case fullDisk = "full disk"
  case wrongDate = "wrong date"
  case suspension = "all machines suspended"

  /// Injects faults of these kinds, which may overlap. Returns when the last one has ended.
  static func inject(_ count: Int, of kinds: [Fault], into archive: Archive) async {
    let cluster = archive.cluster
    await withTaskGroup { group in
      for _ in 0..<count {
        await scheduler.sleep(for: Random.duration(upTo: .seconds(4)))
        // Most faults between roles involve a master.
        let targets = cluster.daemons + cluster[.master] + cluster[.master] + [cluster.primary]
        // The cluster is mostly idle. A flush shows that a change is under way.
        await Random.element(targets)?.host
          .waitForFlushes(Random.number(1...4), atMost: Random.duration(upTo: .seconds(8)))
        guard let kind = Random.element(kinds), let target = Random.element(targets) else { return }
        group.addTask {
          await kind.strike(target, of: cluster, for: Random.duration(upTo: .seconds(16)))
        }
        guard Random.chance(0.1) else { continue }
        await scheduler.sleep(for: .milliseconds(100))
        group.addTask { await Checks(archive: archive).status() }
      }
    }
  }

  /// Applies this fault to a daemon's machine for a duration, unless an administrator has stopped
  /// that daemon.
  func strike(_ daemon: Daemon, of cluster: Cluster, for duration: Duration) async {
    guard daemon.isEnabled else { return }
    trace.count("faults: \(rawValue)")
    trace("FAULT", "\(daemon.name): \(rawValue), \(duration.wholeNanoseconds / 1_000_000) ms")
    let end = await begin(at: daemon, of: cluster, for: duration)
    await scheduler.sleep(for: duration)
    end()
  }

  /// Starts this fault at a daemon's machine, and returns the action that ends it.
  private func begin(at daemon: Daemon, of cluster: Cluster, for duration: Duration) async
    -> () -> Void
  {
    let host = daemon.host
    let all = cluster.daemons.map(\.host) + cluster.layout.sites.map { cluster.desks[$0]!.host }
    let others = all.filter { $0 !== host }
    switch self {
    case .kill: host.killProcesses()
    case .restart: daemon.restart()
    case .freeze: host.frozenUntil = scheduler.now + duration.wholeNanoseconds
    case .suspension: scheduler.skip(.seconds(660))
    case .isolation: return Self.cut([host], from: others)
    case .partition:
      let mixed = others.shuffled(using: &scheduler.random)
      let count = Random.number(0...mixed.count / 2)
      return Self.cut([host] + mixed.prefix(count), from: mixed.suffix(mixed.count / 2))
    case .oneWayCut:
      return Self.cut([host], from: others.filter { _ in Random.chance(0.5) }, bothWays: false)
    case .powerFailure:
      cluster.alarms.expect(after: .powerFailure)
      // If the machine writes soon, the power fails between two of its writes.
      let disk = host.disk
      disk.cutPower(atOperation: disk.operations + Random.number(0...12))
      await scheduler.sleep(for: .seconds(2))
      if host.disk === disk { host.powerOff() }
      return host.powerOn
    case .blackout:
      cluster.alarms.expect(after: .powerFailure)
      let hosts = cluster.daemons.filter(\.isEnabled).map(\.host)
      for host in hosts { host.powerOff() }
      return { for host in hosts { host.powerOn() } }
    case .slowNetwork:
      host.networkDelay = Random.duration(upTo: .milliseconds(400)).wholeNanoseconds
      return { host.networkDelay = Host.usualDelay }
    case .slowDisk:
      host.diskDelay = Random.duration(upTo: .seconds(1)).wholeNanoseconds
      return { host.diskDelay = Host.usualDelay }
    case .fullDisk:
      host.capacityBytes = host.disk.usedBytes + Random.number(0...4096)
      return { host.capacityBytes = Host.usualCapacity }
    case .wrongDate:
      cluster.alarms.expect(after: .wrongDate)
      let minutes = Random.element([2, 180, 3 * 1440, 400 * 1440])! * Random.element([-1, 1])!
      trace("FAULT", "\(daemon.name): its date is off by \(minutes) minutes")
      host.clockErrorMilliseconds = Int64(minutes) * 60_000
      return { host.clockErrorMilliseconds = 0 }
    }
    return {}
  }

  /// Drops the packets from one group to the other. Returns the action that ends this.
  static func cut(_ senders: [Host], from receivers: [Host], bothWays: Bool = true) -> () -> Void {
    let others = receivers.filter { receiver in !senders.contains { $0 === receiver } }
    let sides = [senders, others].map { $0.map(\.name).joined(separator: " ") }
    let name = sides.joined(separator: bothWays ? " <-/-> " : " -/-> ")
    trace("FAULT", name)
    var links = senders.flatMap { sender in receivers.map { (sender, $0) } }
    if bothWays { links += links.map { ($1, $0) } }
    for (sender, receiver) in links { sender.blocked.append(receiver.number) }
    return {
      trace("FAULT", "ends: \(name)")
      for (sender, receiver) in links {
        sender.blocked.remove(at: sender.blocked.firstIndex(of: receiver.number)!)
      }
    }
  }
}
