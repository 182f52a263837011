import Base
import Simulator

/// Fixed scenarios about flipped bits and about absent or new disks, on three slaves.
enum DiskStories {
  /// Returns an archive with one case of three slices.
  private static func archive() async -> Archive {
    var layout = Cluster.Layout.small
    // A read must prove that the slaves have the file.
    layout.settings = [.imageUser: ["cache_bytes = 0"]]
    let archive = await Archive(layout)
    await archive.store(slices: 3)
    return archive
  }

  static func bitsThatFlipOnTwoDisksAreMended() async {
    let archive = await archive()
    let checks = Checks(archive: archive)
    await Disks(archive: archive).scatterRot(over: archive.model.cases[0].files[0])
    trace.expect(archive.cluster.rotten.count == 2)
    await checks.allFilesOpen()
    await checks.damageIsRepaired()
    for slave in archive.cluster[.slave]
    where !archive.cluster.rotten.contains(where: { $0 === slave }) {
      slave.stop()
    }
    await checks.allFilesOpen()
  }

  /// Checks that `check` finds a flipped bit, and ends with 0 once repair has replaced the shadow.
  static func theCheckPassesAfterARepair() async {
    let archive = await archive()
    let disks = Disks(archive: archive)
    let checks = Checks(archive: archive)
    let slave = archive.cluster[.slave][0]
    // The first batch of a segment ends with a commit, whose kind is 3.
    let commit = Remains.find(
      Array("SFMR".utf8) + [1, 3], on: slave.host.disk, suffix: ".segment")!
    disks.flip(commit.rest.startIndex + 9, in: commit.path, on: slave)
    trace.expect(await checks.check().isSuccess)
    disks.flip(.last, of: await disks.shadows(of: archive.model.cases[0].files[0])[0])
    let damaged = await checks.check()
    trace.expect(damaged.status == .someFailed && damaged.summary.integer("lost_files") == 0)
    await checks.damageIsRepaired()
    let remarks = await checks.check()["remark"]
    trace.expect(remarks.contains { $0.integer("offset") != nil })
  }

  /// Checks that status and `check` end with 0 after bits have flipped anywhere on one disk.
  static func anyFlippedBitIsRepaired() async {
    let archive = await archive()
    let slave = Random.element(archive.cluster[.slave])!
    await Disks(archive: archive).rot(slave)
    if Random.chance(0.5) { slave.host.killProcesses() }
    await Checks(archive: archive).damageIsRepaired()
  }

  static func aLostStripeCostsOneFileUntilItIsUploadedAgain() async {
    let archive = await archive()
    let cluster = archive.cluster
    let sfmedir = cluster.sfmedir
    let disks = Disks(archive: archive)
    let checks = Checks(archive: archive)
    let files = archive.model.cases[0].files
    cluster.alarms.expect(after: .lostFiles)
    let shadow = await disks.shadows(of: files[0]).first { $0.slave == "scs-1" }!
    _ = await disks.unmount(cluster[.slave][2])
    disks.flip(Random.chance(0.5) ? .first : .last, of: shadow)
    await sfmedir.expect("admin node add scs-3")
    await waitForLostFiles(1, in: cluster)
    let named = await sfmedir.expect("admin why --lost", .someFailed)["object"][0]["lost_file_ids"]
    let lost = files.first { named == .array([.string($0.id)]) }
    trace.expect(lost != nil)
    let check = await checks.check()
    trace.expect(check["problem"].contains { $0["lost_file_ids"] == named })

    // The other files survive the loss of a further disk, and no restart hides the loss.
    await scheduler.sleep(for: .seconds(15))
    cluster[.slave][1].stop()
    for file in files {
      let outcome = await sfmedir("get \(file.id) -o /scans/\(scheduler.now)")
      trace.expect(outcome.isSuccess == (file.id != lost?.id))
    }
    cluster[.slave][1].start()
    for daemon in cluster.daemons { daemon.host.killProcesses() }
    await waitForLostFiles(1, in: cluster)
    let failure = await sfmedir("get \(lost!.id) -o /scans/lost").lines.compactMap {
      $0.string("advice")
    }
    trace.expect(failure.contains { $0.contains("why --lost") })

    let again = await sfmedir.expect("upload /scans/P0-0").summary
    trace.expect(again.integer("stored") == 1 && again.integer("already_stored") == 2)
    await sfmedir.expect("admin why --lost")
    await checks.damageIsRepaired()
    await checks.allFilesOpen()
  }

  private static func waitForLostFiles(_ count: Int64, in cluster: Cluster) async {
    await cluster.sfmedir.insist("status") { status in
      guard case .object(let repair) = status["cluster"].first?["repair"] else { return false }
      return repair.integer("lost_files") == count
    }
  }

  static func slavesWithoutTheirDisksAcknowledgeNothing() async {
    let archive = await archive()
    let cluster = archive.cluster
    let sfmedir = cluster.sfmedir
    let disks = Disks(archive: archive)
    let slaves = cluster[.slave]
    let second = await disks.unmount(slaves[1])
    let third = await disks.unmount(slaves[2])
    await expectRefusedUpload("scs-2 lacks its disk, scs-3 lacks its disk", in: archive)

    disks.mount(third, on: slaves[1])
    disks.mount(second, on: slaves[2])
    await scheduler.sleep(for: .seconds(5))
    let foreign = await sfmedir.expect("admin node add scs-2", .unavailable)
    trace.expect("\(foreign)".contains("has another store"))
    await disks.expectRefusal(of: slaves[1])

    disks.mount(second, on: slaves[1])
    disks.mount(third, on: slaves[2])
    await cluster.waitUntilHealthy()
    cluster.isDamaged = false
    await archive.store()
    await Checks(archive: archive).all()
  }

  /// Checks that a slave of an earlier version, which has recorded nothing, knows its store after
  /// one start, and that one command brings a new disk into service.
  static func aNewDiskTakesOneCommand() async {
    let archive = await archive()
    let cluster = archive.cluster
    let slave = cluster[.slave][2]
    slave.stop()
    slave.host.disk.removeFile(Daemon.state + "/has-segments")
    slave.start()
    await cluster.waitUntilHealthy()
    _ = await Disks(archive: archive).unmount(slave)
    await cluster.sfmedir.expect("admin node add scs-3")
    await archive.store()
    await Checks(archive: archive).damageIsRepaired()
    cluster[.slave][0].stop()
    await Checks(archive: archive).allFilesOpen()
  }

  static func anUploadWaitsOnlyForASlaveThatRestarts() async {
    let archive = await archive()
    let sfmedir = archive.cluster.sfmedir
    let slave = archive.cluster[.slave][2]
    slave.stop()
    await scheduler.sleep(for: .seconds(8))
    await expectRefusedUpload("scs-3 does not answer", in: archive)
    // The master has not polled the slave since its return.
    slave.start()
    await scheduler.sleep(for: .milliseconds(200))
    await sfmedir.expect("upload \(newFile(in: archive))")
    slave.host.killProcesses()
    await sfmedir.expect("upload \(newFile(in: archive))")
  }

  private static func newFile(in archive: Archive) -> String {
    var one = Model.Case(number: Random.number(1000...1_000_000), site: "main")
    one.addSlice()
    archive.cluster.sfmedir.host.put(one.files[0].bytes, at: "/scans/\(one.patient)")
    return "/scans/\(one.patient)"
  }

  private static func expectRefusedUpload(_ cause: String, in archive: Archive) async {
    let start = scheduler.runningTime
    let outcome = await archive.cluster.sfmedir("upload \(newFile(in: archive))")
    trace.expect(scheduler.runningTime < start + .seconds(2), .story, "the refusal is late")
    trace.expect(
      !outcome.isSuccess && "\(outcome)".contains(cause)
        && outcome["file"].first?.string("reason") == "NotEnoughSlaves", .story, "\(outcome)")
  }
}
