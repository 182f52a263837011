import Base
import KeyControl
import Messages
import RPC
import Simulator

/// A simulated administrator, who changes keys, grants and machines, and follows the runbooks after
/// losses.
struct Administrator {
  enum Job: String, CaseIterable {
    case grant, rotation, retirement, transfer, status, drain, promotion, merge
    case bitRot = "bit rot"
    case scatteredRot = "bit rot on two disks"
    case absentDisk = "absent disk"
    case newDisk = "new disk"
    case lostSlave = "lost slave"
    case lostVoter = "lost voter"
    case lostSiteDaemon = "lost owner or user"
    case lostKeyStore = "lost key store"
    case lostMasters = "lost masters"
    case lostBoth = "lost key store and masters"

    /// The list from which random jobs are drawn. Short jobs are in it several times.
    static let weighted = allCases + [.grant, .grant, .rotation, .rotation, .retirement, .status]
  }

  let archive: Archive

  private var cluster: Cluster { archive.cluster }
  private var sfmedir: Shell { cluster.sfmedir }
  private var disks: Disks { Disks(archive: archive) }

  func work(steps: Int) async {
    for _ in 0..<steps {
      await scheduler.sleep(for: Random.duration(upTo: .seconds(8)))
      await perform(Random.element(Job.weighted.filter(isPossible))!)
    }
  }

  private func isPossible(_ job: Job) -> Bool {
    switch job {
    case .transfer, .lostVoter: cluster.layout.hasThreeVoters
    case .promotion: cluster.layout.hasStandby
    case .bitRot, .scatteredRot, .absentDisk, .newDisk, .lostSlave: !cluster.isDamaged
    default: true
    }
  }

  func perform(_ job: Job) async {
    trace("admin", job.rawValue)
    trace.count("administration: \(job.rawValue)")
    switch job {
    case .grant: await toggleGrant()
    case .rotation, .retirement:
      let keys = ["image", "index", "threshold", "image --collection research"]
      await rotate(Random.element(keys)!, retires: job == .retirement)
    case .transfer: await sfmedir("admin node transfer")
    case .status: await askForStatus(without: Random.element(cluster.daemons)!)
    case .drain, .lostSlave: await replaceSlave(isLost: job == .lostSlave)
    case .promotion: await promote()
    case .merge: await interruptMerge()
    case .bitRot: await disks.rot(Random.element(cluster[.slave])!)
    case .scatteredRot:
      let files = archive.model.cases.flatMap(\.stored)
      if let file = Random.element(files) { await disks.scatterRot(over: file) }
    case .absentDisk, .newDisk: await disks.change(isNew: job == .newDisk)
    case .lostVoter: await replaceVoter(Random.element(cluster.voters)!)
    case .lostSiteDaemon:
      await reinstall(Random.element(cluster[.imageOwner] + cluster[.imageUser])!)
    case .lostKeyStore, .lostMasters, .lostBoth:
      await restore(keyStore: job != .lostMasters, masters: job != .lostKeyStore)
    }
  }

  private func toggleGrant() async {
    let toggle = { await archive.setGranted(!archive.model.isGranted) }
    guard let shared = Random.element(archive.model.cases.filter(\.isShared)) else {
      return await toggle()
    }
    await Checks(archive: archive).read(slice: 0, of: shared.number, at: "north", around: toggle)
  }

  /// Rotates a key, and then retires its previous version if `retires` is set.
  ///
  /// - Parameter key: a kind of key, and its options.
  func rotate(_ key: String, retires: Bool) async {
    let rotated = await sfmedir.insist("admin keys rotate \(key)")["key"]
    let version = rotated.last!.integer("version")!
    guard retires else {
      // The slaves must have the new key before its first use is acknowledged.
      await archive.store(slices: 1)
      return await Checks(archive: archive).restore()
    }
    cluster.alarms.expect(after: .retirement)
    // The KCE must refuse while a record needs the key.
    if await sfmedir("admin keys retire \(key) \(version - 1)").isSuccess { return }
    await sfmedir.insist("admin keys rewrap \(key)")
    await sfmedir.insist("admin keys retire \(key) \(version - 1)") {
      // The key is listed once it is destroyed. An open alarm may hold its purge until the end.
      $0.isGone || !$0["key"].isEmpty
    }
  }

  /// Makes a merge due, and ends a master or all daemons when a slave gets a shadow.
  private func interruptMerge() async {
    await archive.addSlices(1, to: archive.store(slices: 1))
    let slave = Random.element(cluster[.slave])!
    var storedBytes: [Int?] { slave.shadowFiles.map { slave.host.disk.content($0)?.count } }
    let before = storedBytes
    scheduler.skip(.seconds(660))
    let deadline = scheduler.runningTime + .seconds(12)
    while storedBytes == before, scheduler.runningTime < deadline {
      await slave.host.waitForFlushes(1, atMost: .seconds(1))
    }
    await Random.element([Fault.kill, .blackout])?
      .strike(Random.element(cluster[.master])!, of: cluster, for: .zero)
  }

  private func askForStatus(without daemon: Daemon) async {
    daemon.stop()
    await scheduler.sleep(for: Random.duration(upTo: .seconds(4)))
    await Checks(archive: archive).status()
    await start([daemon])
  }

  private func start(_ daemons: [Daemon]) async {
    for daemon in daemons { daemon.start() }
    for daemon in daemons {
      await eventually("the start of \(daemon.name)") {
        // A fault during the join uses up the token.
        if daemon.lastError.hasSuffix("ask for a new one") {
          daemon.stop()
          await cluster.install(daemon)
          daemon.start()
        }
        guard daemon.downSince == nil else { throw NotYet(daemon.lastError) }
      }
    }
  }

  func replaceSlave(isLost: Bool) async {
    let old = Random.element(cluster[.slave])!
    if isLost {
      cluster.isDamaged = true
      cluster.scrap(old)
    }
    let new = cluster.add(.slave)
    await cluster.install(new)
    await start([new])
    if isLost {
      // A slave that was lost just after its first start is unknown to the masters.
      await sfmedir.insist("admin node replace \(old.name) --wait", until: \.isGone)
    } else {
      await sfmedir.insist("admin node drain \(old.name) --wait")
    }
    await sfmedir.insist("admin node remove \(old.name)", until: \.isGone)
    cluster.scrap(old)
    await sfmedir.insist("admin member revoke \(old.name)")
    guard isLost else { return }
    await cluster.waitUntilHealthy()
    cluster.isDamaged = false
  }

  func replaceVoter(_ old: Daemon) async {
    // Only one disk may be lost at a time, and the other master must have the whole state.
    await cluster.waitUntilHealthy()
    cluster.scrap(old)
    let new = cluster.add(old.role)
    await cluster.install(new)
    await cluster.initializeLog(of: new, joins: true)
    await start([new])
    await sfmedir.insist(
      "admin node replace \(old.name) --with \(new.name) --address \(new.address)")
    await cluster.waitUntilHealthy()
  }

  func reinstall(_ daemon: Daemon) async {
    daemon.stop()
    daemon.host.replaceDisk()
    await cluster.install(daemon)
    await start([daemon])
  }

  func promote() async {
    let standby = cluster[.keyControl].first { $0 !== cluster.primary }!
    trace(standby.name, "$ sfmedir-kce promote")
    await eventually("sfmedir-kce promote") {
      try await standby.host.run { _ in
        try await KeyControlConfiguration(path: Daemon.configuration).promote()
      }
    }
    cluster.primary = standby
  }

  /// Destroys disks, and follows the runbook `restore`.
  ///
  /// - Parameter before: the time to which the masters return, in milliseconds since 1970.
  func restore(keyStore: Bool, masters: Bool, before: Int64? = nil) async {
    for daemon in (keyStore ? [cluster.primary] : []) + (masters ? cluster.voters : []) {
      daemon.stop()
      daemon.host.replaceDisk()
    }
    if keyStore { cluster.alarms.expect(after: .lostKeyStore) }
    if masters { cluster.alarms.expect(after: .lostMasters) }
    // Wait until all packets that are under way have arrived. A real person would need longer.
    await scheduler.sleep(for: .seconds(2))
    if keyStore {
      cluster.configure(cluster.primary)
      await restore("--kce", on: cluster.primary)
      await start([cluster.primary])
    }
    guard masters else { return }
    for voter in cluster.voters { await cluster.install(voter) }
    await restore((before.map { "--before \($0) " } ?? "") + "--master", on: cluster.voters[0])
    for voter in cluster.voters.dropFirst() { await cluster.initializeLog(of: voter, joins: true) }
    await start(cluster.voters)
  }

  private func restore(_ option: String, on daemon: Daemon) async {
    let sources = cluster.gather(cluster[.slave], on: daemon.host)
    let outcome = await Shell(host: daemon.host)(
      "admin restore \(sources) \(option) \(Daemon.configuration) --force")
    trace.expect(
      outcome.isSuccess || outcome.status == .someFailed && cluster.isDamaged, .restore,
      "restore \(option): \(outcome)")
    try? daemon.host.disk.removeTree("/slaves")
    // A power failure must not bring the copies back.
    try? daemon.host.disk.synchronizeDirectory(Daemon.state)
  }
}
