import Base

/// Fixed scenarios about leadership, outages, and the masters' own rules.
enum MasterStories {
  static func masters(of cluster: Cluster) async -> (leader: Daemon, follower: Daemon) {
    let leader = await cluster.sfmedir("status")["daemon"].first { $0.bool("leads") == true }
    let both = cluster[.master]
    return both[0].name == leader?.string("node") ? (both[0], both[1]) : (both[1], both[0])
  }

  static func theLeadershipMovesToAMasterThatIsSlowAtFirst() async {
    let archive = await Archive(.replicated)
    let cluster = archive.cluster
    let follower = await masters(of: cluster).follower
    let others = cluster.voters.filter { $0 !== follower }.map(\.host)
    scheduler.post(afterNanoseconds: 500_000_000, in: nil, Fault.cut([follower.host], from: others))
    await archive.store(slices: 1)
    await cluster.sfmedir.expect("admin node transfer")
  }

  /// Switches off the leader's machine just before a query. Its connections stay open, so the
  /// user's daemon notices the loss only by their silence.
  static func aQueryFindsTheSuccessorOfALeaderWithoutPower() async {
    let archive = await Archive(.replicated)
    let cluster = archive.cluster
    await archive.store(slices: 1)
    // The time until a silence is noticed depends on the phase of the keepalive.
    for phase in 0..<4 {
      let leader = await masters(of: cluster).leader
      await scheduler.sleep(for: .seconds(3) + .milliseconds(250) * phase)
      cluster.alarms.expect(after: .powerFailure)
      leader.host.powerOff()
      let start = scheduler.runningTime
      let summary = await cluster.sfmedir.expect("query /scans/P0-0/0").summary
      let time = scheduler.runningTime - start
      let problem = summary.string("index_problem") ?? ""
      trace.expect(problem.isEmpty && time < .seconds(4), .story, "after \(time): \(problem)")
      leader.host.powerOn()
      await cluster.sfmedir.insist("status")
    }
  }

  /// Cuts off the first owner while it has a command, lets the person work on through the second
  /// owner, and checks that the old command overwrites no later change.
  static func anOwnerThatReturnsOverwritesNoLaterChange() async {
    var layout = Cluster.Layout.small
    layout.owners = 2
    let archive = await Archive(layout)
    let cluster = archive.cluster
    let number = await archive.store(slices: 1)
    await archive.setWithheld(true, number)
    let owner = cluster[.imageOwner][0].host
    let heal = Fault.cut([owner], from: cluster.voters.map(\.host))
    async let release: Void = archive.setWithheld(false, number)
    await scheduler.sleep(for: .milliseconds(200))
    let healDesk = Fault.cut([owner], from: [cluster.sfmedir.host])
    await release
    await archive.setWithheld(true, number)
    heal()
    await scheduler.sleep(for: .seconds(10))
    healDesk()
    await Checks(archive: archive).all()
  }

  static func theLeadershipGoesToTheNamedMaster() async {
    let archive = await Archive(.replicated)
    let cluster = archive.cluster
    let sfmedir = cluster.sfmedir
    let voters = await sfmedir.expect("admin node list")["voter"]
    trace.expect(voters.map { $0.string("node") } == ["mcs-1", "mcs-2", "witness-1"])
    for name in ["mcs-2", "mcs-1", "mcs-2"] {
      let moved = await sfmedir.expect("admin node transfer \(name)")
      trace.expect(moved.lines.last?.string("leader") == name)
      trace.expect(await masters(of: cluster).leader.name == name)
    }
    for name in ["witness-1", "mcs-9"] {
      await sfmedir.expect("admin node transfer \(name)", .notFound)
    }
    await archive.store(slices: 1)
  }

  static func withoutALeaderOnlyOldAnswersAreGiven() async {
    let archive = await Archive(.replicated)
    let cluster = archive.cluster
    let sfmedir = cluster.sfmedir
    for _ in 1...2 { await archive.store(slices: 1) }
    let leader = await masters(of: cluster).leader
    await scheduler.sleep(for: .seconds(3))
    for voter in cluster[.witness] + [leader] { voter.stop() }
    trace.expect(await sfmedir.expect("ls --all").isStale)
    trace.expect(await sfmedir.expect("ls --all --max-age 600")["file"].count == 2)
    trace.expect(await sfmedir.expect("query /scans/P0-0/0 --max-age 600")["result"].count == 2)
    await sfmedir.expect("get \(archive.model.cases[0].files[0].id) -o /scans/copy --max-age 600")
    trace.expect(await !sfmedir("ls --all --max-age 0.1 --timeout 3").isSuccess)
  }

  static func aMasterWithAnOldLogLearnsFromTheWitness() async {
    let archive = await Archive(.replicated)
    let masters = archive.cluster[.master]
    let sfmedir = archive.cluster.sfmedir
    await archive.store(slices: 1)
    masters[0].stop()
    trace.expect(await Checks(archive: archive).list(at: "main"))
    await archive.store(slices: 1)
    masters[1].stop()
    trace.expect(await sfmedir.expect("ls").isStale)
    masters[0].start()
    await sfmedir.expect("upload /scans/P0-0")
    await archive.store(slices: 1)
    await Checks(archive: archive).allFilesOpen()
    masters[1].start()
    await Checks(archive: archive).all()
  }

  static func quotasAreEnforced() async {
    let archive = await Archive(.small)
    let sfmedir = archive.cluster.sfmedir
    await sfmedir.expect("admin quota main 1KiB")
    var one = Model.Case(number: 0, site: "main")
    for slice in 0...1 {
      one.addSlice()
      sfmedir.host.put(one.files[slice].bytes, at: "/scans/\(slice)")
    }
    let refused = await sfmedir.expect("upload /scans", .someFailed)
    trace.expect(refused.lines.contains { $0.string("reason") == "QuotaExceeded" })
    await sfmedir.expect("admin quota main 1GiB")
    await sfmedir.expect("upload /scans")
    let site = await sfmedir.expect("admin quota").lines[0]
    trace.expect(site.integer("files") == 2 && site.integer("maximum_bytes") == 1 << 30)
    let limited = await sfmedir.expect("admin quota main --files 2").lines[0]
    trace.expect(limited.integer("maximum_bytes") == 1 << 30)
  }

  static func aRemovalCanBeUndoneForADayOfRunningTime() async {
    var layout = Cluster.Layout.small
    layout.undoDays = 1
    let archive = await Archive(layout)
    func run(hours: Int) async {
      // The masters count at most ten minutes of a skipped time.
      for _ in 0..<6 * hours {
        scheduler.skip(.seconds(600))
        await scheduler.sleep(for: .milliseconds(100))
      }
    }
    await archive.store(slices: 3)
    for slice in 0...1 { await archive.set(.removed, slice: slice, of: 0) }
    await archive.cluster.skip(days: 8)
    await run(hours: 23)
    await archive.set(.stored, slice: 0, of: 0)
    await run(hours: 2)
    await archive.cluster.sfmedir.expect(
      "rm --undo \(archive.model.cases[0].files[1].id)", .notFound)
    await Checks(archive: archive).all()
  }
}
