import Base
import Enrollment
import Simulator

/// Fixed scenarios about slaves that are drained, lost or corrupt.
enum SlaveStories {
  private static func archive(slaves: Int, threshold: Int, shadows: Int, repairs: Bool) async
    -> Archive
  {
    var layout = Cluster.Layout.small
    layout.slaves = slaves
    layout.settings = [
      .master: [
        "fixed_threshold = \(threshold)", "fixed_shadows = \(shadows)", "repair = \(repairs)",
      ],
      // A read must prove that the slaves have the file.
      .imageUser: ["cache_bytes = 0"],
    ]
    let archive = await Archive(layout)
    for _ in 1...3 { await archive.store(slices: 1) }
    return archive
  }

  /// Checks that no alarm is raised if an erasure's checkpoint drops the blocks that the leader is
  /// copying to a new slave.
  static func anErasureDuringAJoinRaisesNoAlarm() async {
    var layout = Cluster.Layout.small
    layout.undoDays = 0
    let archive = await Archive(layout)
    let number = await archive.store(slices: 1)
    // The leader copies 16 blocks at a time.
    for _ in 1...32 { await archive.store(slices: 1) }
    // The erasure waits for this user's purge.
    let user = archive.cluster[.imageUser][0]
    user.stop()
    await archive.erasePatient(number)
    let slave = archive.cluster.add(.slave)
    await archive.cluster.install(slave)
    slave.start()
    let firstBlock = BlockName(generation: 0, sequence: 1, digest: .init(repeating: 0, count: 16))
    let start = Array(firstBlock.bytes.dropLast(BlockName.digestBytes))
    let deadline = scheduler.runningTime + .seconds(30)
    while Remains.find(start, on: slave.host.disk, suffix: ".segment") == nil {
      trace.expect(scheduler.runningTime < deadline, .liveness, "the new slave gets no journal")
      await slave.host.waitForFlushes(1, atMost: .seconds(1))
    }
    slave.host.diskDelay = Duration.seconds(8).wholeNanoseconds
    user.start()
    await scheduler.sleep(for: .seconds(1))
    slave.host.diskDelay = Host.usualDelay
    await scheduler.sleep(for: .seconds(8))
    await Checks(archive: archive).all()
  }

  static func repairContinuesSoonAfterASuspension() async {
    let archive = await archive(slaves: 3, threshold: 2, shadows: 3, repairs: true)
    let cluster = archive.cluster
    // No slave can take these shadows yet, so the leader repeats its survey.
    await cluster.sfmedir.expect("admin node drain scs-1")
    let master = cluster[.master][0].host
    master.diskDelay = Duration.milliseconds(100).wholeNanoseconds
    for _ in 1...4 {
      scheduler.skip(.seconds(660))
      await scheduler.sleep(for: .milliseconds(20))
    }
    master.diskDelay = Host.usualDelay
    let slave = cluster.add(.slave)
    await cluster.install(slave)
    slave.start()
    await scheduler.sleep(for: .seconds(5))
    scheduler.skip(.seconds(120))
    await cluster.sfmedir.expect("admin node drain scs-1 --wait")
  }

  /// Checks that `drain --wait` gives up if the slaves' disks hang, so that no repair pass ends.
  static func theWaitForAStalledDrainEnds() async {
    let archive = await archive(slaves: 4, threshold: 2, shadows: 3, repairs: true)
    let cluster = archive.cluster
    // Placement is random, and the drain of a slave without shadows ends at once.
    let why = await cluster.sfmedir.expect("admin why \(archive.model.cases[0].files[0].id)")
    let holder = why["shadow"].first?.string("slave") ?? ""
    for slave in cluster[.slave] { slave.host.diskDelay = Duration.seconds(600).wholeNanoseconds }
    let outcome = await cluster.sfmedir.expect(
      "admin node drain \(holder) --wait --timeout 3", .temporary)
    trace.expect("\(outcome)".contains("no progress"))
  }

  /// Checks that the retirement of a key names the alarm about lost shadows that keeps the masters
  /// from purging.
  static func aRetirementNamesTheAlarmThatHoldsIt() async {
    let archive = await archive(slaves: 3, threshold: 2, shadows: 3, repairs: true)
    let cluster = archive.cluster
    let sfmedir = cluster.sfmedir
    cluster.isDamaged = true
    cluster.alarms.expect(after: .retirement)
    corrupt(cluster[.slave][0])
    for daemon in [cluster[.slave][0], cluster[.master][0]] { daemon.host.killProcesses() }
    await sfmedir.insist("status") { status in
      status["alarm"].contains { $0.string("action") == "shadows missing" }
    }
    await sfmedir.insist("admin keys rotate image")
    await sfmedir.insist("admin keys rewrap image --wait")
    let outcome = await sfmedir.expect("admin keys retire image 1", .temporary)
    trace.expect("\(outcome)".contains("kept while an alarm about loss is open"))
    trace.expect(outcome.lines.last?.string("advice")?.contains("admin acknowledge") == true)
    trace.expect(outcome.lines.last?.string("advice")?.contains("repeat this command") == true)
    await cluster.waitUntilHealthy()
    // This purge includes the one that was held.
    await Administrator(archive: archive).rotate("index", retires: true)
    await sfmedir.insist("admin keys retire image 1")
    await Checks(archive: archive).allFilesOpen()
  }

  static func filesStayCompleteWhenSlavesAreDrainedOrLost() async {
    let archive = await archive(slaves: 6, threshold: 2, shadows: 4, repairs: true)
    let sfmedir = archive.cluster.sfmedir
    let slaves = archive.cluster[.slave]
    let ids = archive.model.cases.map(\.files[0].id)
    let before = await sfmedir.expect("admin why \(ids[0]) --verify")
    trace.expect(before["shadow"].count == 4 && before.lines.last?.integer("losses_survived") == 2)
    let drained = await sfmedir.expect("admin node drain scs-2 --wait")
    trace.expect(drained.lines.last?.integer("placed_shadows") == 0)
    slaves[4].stop()
    await sfmedir.expect("admin node replace scs-5 --wait")
    await sfmedir.expect("admin why")
    for id in ids { await sfmedir.expect("admin why \(id) --verify") }

    // Each object has a shadow on each of the other four, so no slave can take a further one.
    slaves[0].stop()
    await sfmedir.expect("admin node replace scs-1")
    let endangered = await sfmedir.expect("admin why", .someFailed).lines.last
    trace.expect(endangered?.integer("files") == 3 && endangered?.integer("lost") == 0)
    await sfmedir.expect("admin why --lost")
    let shadows = await sfmedir.expect("admin why \(ids[0])", .someFailed)["shadow"]
    // Repair takes back a shadow that the drained slave still has in its trash.
    let faults = shadows.compactMap { $0.string("state") }.filter { $0 != "good" }
    trace.expect(faults == ["lost"] || faults == ["leaving"])
    await sfmedir.expect("admin node add scs-2")
    await sfmedir.insist("admin why")
    await sfmedir.expect("admin node remove scs-1")
    await sfmedir.expect("admin node remove scs-2", .unavailable)
    await sfmedir.expect("admin node drain scs-9", .notFound)
    await sfmedir.expect("admin node scrub scs-3")
    await Checks(archive: archive).allFilesOpen()
  }

  /// Repeats table 13 of the paper: with r = 6 of 10, all files survive the loss of 40 % of their
  /// shadows, and none survives 50 %.
  static func filesSurviveTheLossOf40Percent(corrupts: Bool) async {
    let archive = await archive(slaves: 10, threshold: 6, shadows: 10, repairs: false)
    for (lost, slave) in archive.cluster[.slave].prefix(5).enumerated() {
      if lost == 4 { await Checks(archive: archive).allFilesOpen() }
      if corrupts { corrupt(slave) } else { slave.stop() }
    }
    for one in archive.model.cases {
      trace.expect(
        await !archive.cluster.sfmedir("get \(one.files[0].id) -o /scans/lost").isSuccess)
    }
  }

  private static func corrupt(_ slave: Daemon) {
    let disk = slave.host.disk
    for path in slave.shadowFiles {
      var bytes = disk.content(path)!
      for offset in stride(from: 64, to: bytes.count, by: 16) { bytes[offset] ^= 0x10 }
      disk.setContent(path, bytes)
    }
  }
}
