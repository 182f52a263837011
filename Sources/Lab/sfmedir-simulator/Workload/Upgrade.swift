import Base
import Messages
import Simulator

/// Brings a cluster from the first level to the highest, as docs/operate/operations.md says.
///
/// The simulator has only this version's code. Masters that support only the first level stand for
/// the former version, so the run covers the switch and blocks of both formats, but no former
/// bug.
struct Upgrade {
  let cluster: Cluster

  /// Upgrades a cluster that began at the first level.
  func perform() async {
    trace("admin", "upgrade")
    trace.count("administration: upgrade")
    cluster.installedLevel = ClusterLevel.highest
    for master in cluster[.master] {
      await cluster.sfmedir("admin upgrade")
      let level = await cluster.sfmedir("status")["cluster"].first?.integer("level") ?? 0
      trace.expect(level <= 1, .status, "the level rose while \(master.name) was too old")
      master.stop()
      master.highestLevel = ClusterLevel.highest
      master.start()
      await eventually("the start of \(master.name)") {
        guard master.downSince == nil else { throw NotYet(master.lastError) }
      }
    }
    async let raised = cluster.sfmedir.insist("admin upgrade")
    await scheduler.sleep(for: Random.duration(upTo: .milliseconds(100)))
    await Random.element([Fault.kill, .blackout])?
      .strike(Random.element(cluster.daemons.filter(\.isEnabled))!, of: cluster, for: .zero)
    _ = await raised
  }

  /// Checks that no crash and no restore has lowered the level again.
  func check() async {
    let level = await cluster.waitUntilHealthy().integer("level") ?? 0
    trace.expect(level == ClusterLevel.highest, .durability, "the cluster is at level \(level)")
  }

  static func anUpgradeOutlastsKillsAndARestore() async {
    var layout = Cluster.Layout.replicated
    layout.level = ClusterLevel.first
    let archive = await Archive(layout)
    let upgrade = Upgrade(cluster: archive.cluster)
    async let waiting = archive.store(slices: 1)
    trace.expect(await archive.cluster.waitUntilHealthy().integer("level") == 1)
    await scheduler.sleep(for: .seconds(10))
    trace.expect(await archive.cluster.sfmedir.insist("ls")["series"].isEmpty)
    await upgrade.perform()
    _ = await waiting
    await Administrator(archive: archive).restore(keyStore: true, masters: true)
    await upgrade.check()
    await archive.store(slices: 1)
    await Checks(archive: archive).all()
  }
}
