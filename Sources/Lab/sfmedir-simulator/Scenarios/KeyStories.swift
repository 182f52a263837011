import KeyControl

/// Fixed scenarios about keys, grants and revocations, in which key control entities fail.
enum KeyStories {
  private static let withStandby = Cluster.Layout(
    sites: ["main"], slaves: 3, hasThreeVoters: false, hasStandby: true)

  private static func sharedCase() async -> Archive {
    let archive = await Archive(Cluster.Layout(slaves: 4, hasThreeVoters: false))
    await archive.setShared(true, archive.store(slices: 1))
    await archive.setGranted(true)
    return archive
  }

  static func aGrantOutlastsTheLossOfTheKeyStore() async {
    let archive = await sharedCase()
    await Administrator(archive: archive).restore(keyStore: true, masters: true)
    await Checks(archive: archive).all()
  }

  static func aWithdrawalSucceedsOnlyWhenTheMastersKnowIt() async {
    let archive = await sharedCase()
    let cluster = archive.cluster
    let others = cluster.daemons.filter { $0 !== cluster.primary }.map(\.host)
    let heal = Fault.cut([cluster.primary.host], from: others)
    scheduler.post(afterNanoseconds: 12_000_000_000, in: nil, heal)
    await archive.setGranted(false)
    let hasAnswer = await Checks(archive: archive).get(slice: 0, of: 0, at: "north")
    trace.expect(hasAnswer, .liveness, "north gets no answer")
  }

  static func aViewerLosesAWithdrawnCaseAtOnce() async {
    let archive = await sharedCase()
    let view = "view \(archive.model.cases[0].files[0].id) --thumbnail"
    await scheduler.sleep(for: .seconds(3))
    // After a change, the user's daemon begins a new wait at the leader.
    await archive.store(slices: 1)
    await archive.cluster.desks["north"]?.expect(view)
    await archive.setGranted(false)
    await archive.cluster.desks["north"]?.expect(view, .notFound)
  }

  /// Checks that a change of a grant is not confirmed while the primary KCE reaches only the
  /// follower and the slaves. These are enough only for a restore.
  static func aMinorityConfirmsNoGrant() async {
    let archive = await Archive(Cluster.Layout(slaves: 3, hasStandby: true))
    let cluster = archive.cluster
    await archive.setGranted(true)
    let leader = await MasterStories.masters(of: cluster).leader
    _ = Fault.cut([cluster.primary.host], from: [leader.host])
    await cluster.desks["north"]?.expect("admin grant withdraw main:research", .temporary)
    let others = [cluster[.keyControl][1]] + cluster[.witness]
    _ = Fault.cut([cluster.primary.host], from: others.map(\.host))
    await cluster.desks["north"]?.expect("admin grant accept main:research", .temporary)
  }

  /// Checks that a standby is not promoted by voters who have just left it, and have confirmed a
  /// change at the primary.
  static func formerReportsPromoteNoStandby() async {
    let cluster = await Archive(Cluster.Layout(slaves: 3, hasStandby: true)).cluster
    await cluster.sfmedir.insist("admin grant add research north")
    let standby = cluster[.keyControl][1]
    _ = Fault.cut([cluster.primary.host], from: [standby.host])
    let heal = Fault.cut([cluster.primary.host], from: cluster.voters.map(\.host))
    await scheduler.sleep(for: .seconds(6))
    heal()
    await cluster.desks["north"]?.insist("admin grant accept main:research")
    let promotion: Void? = try? await standby.host.run { _ in
      try await KeyControlConfiguration(path: Daemon.configuration).promote()
    }
    trace.expect(promotion == nil, .status, "a standby that lacks the acceptance was promoted")
  }

  static func aFollowerThatHasMissedARetirementRaisesNoAlarm() async {
    let archive = await Archive(.replicated)
    let cluster = archive.cluster
    await cluster.sfmedir.expect("admin keys rotate index")
    await cluster.sfmedir.expect("admin keys rewrap --wait")
    let follower = await MasterStories.masters(of: cluster).follower
    let heal = Fault.cut([cluster.primary.host], from: [follower.host])
    scheduler.post(afterNanoseconds: 40_000_000_000, in: nil, heal)
    cluster.alarms.expect(after: .retirement)
    await cluster.sfmedir.expect("admin keys retire index 1")
    await scheduler.sleep(for: .seconds(5))
    await Checks(archive: archive).all()
  }

  /// Checks that a standby does not bring a key back if a new leader, which knows of the key's
  /// retirement only from the log, asks it for keys.
  static func aLaggingStandbyRevivesNoKey() async {
    let archive = await Archive(Cluster.Layout(sites: ["main"], slaves: 3, hasStandby: true))
    let cluster = archive.cluster
    await cluster.sfmedir.expect("admin keys rotate index")
    await cluster.sfmedir.expect("admin keys rewrap --wait")
    let (leader, follower) = await MasterStories.masters(of: cluster)
    let others = [cluster[.keyControl][1], follower] + cluster[.witness]
    let heal = Fault.cut([cluster.primary.host], from: others.map(\.host))
    await scheduler.sleep(for: .seconds(12))
    cluster.alarms.expect(after: .retirement)
    async let retirement = cluster.sfmedir("admin keys retire index 1")
    await scheduler.sleep(for: .seconds(4))
    leader.stop()
    await scheduler.sleep(for: .seconds(20))
    heal()
    leader.start()
    _ = await retirement
    await cluster.sfmedir.insist("admin keys rotate image")
    await Checks(archive: archive).all()
  }

  /// Checks that a former primary KCE, which has not heard of the promotion, does not bring back a
  /// key that its successor has retired.
  static func aFormerPrimaryRevivesNoKey() async {
    let archive = await Archive(Cluster.Layout(sites: ["main"], slaves: 3, hasStandby: true))
    let cluster = archive.cluster
    await cluster.sfmedir.expect("admin keys rotate index")
    await cluster.sfmedir.expect("admin keys rewrap --wait")
    let (leader, follower) = await MasterStories.masters(of: cluster)
    let former = cluster.primary
    let successor = cluster[.keyControl][1]
    let others = cluster.daemons.filter { $0 !== follower }.map(\.host) + [cluster.sfmedir.host]
    let heals = [
      Fault.cut([former.host], from: others), Fault.cut([successor.host], from: [follower.host]),
    ]
    await Administrator(archive: archive).promote()
    await scheduler.sleep(for: .seconds(12))
    cluster.alarms.expect(after: .retirement)
    async let retirement = cluster.sfmedir("admin keys retire index 1")
    await scheduler.sleep(for: .seconds(12))
    leader.stop()
    await scheduler.sleep(for: .seconds(20))
    for heal in heals { heal() }
    leader.start()
    _ = await retirement
    await cluster.sfmedir.insist("admin keys rotate image")
    await Checks(archive: archive).all()
  }

  /// Checks that `status` finds the new primary KCE although the operator's disk is full, so that
  /// the command line keeps the addresses from before the promotion.
  static func theStatusFindsThePrimaryAfterAPromotion() async {
    let archive = await Archive(withStandby)
    let former = archive.cluster.primary
    await Administrator(archive: archive).promote()
    former.stop()
    let desk = archive.cluster.sfmedir.host
    desk.capacityBytes = desk.disk.usedBytes
    let daemons = await archive.cluster.sfmedir.expect("status", .someFailed)["daemon"]
    let states = daemons.filter { $0.string("role") == "kce" }.map {
      "\($0.string("node") ?? "") \($0.string("state") == "ok")"
    }
    trace.expect(states == ["kce-2 true", "kce-1 false"], .status, "the status has \(states)")
  }

  static func aStandbyThatIsStartingIsPromoted() async {
    var layout = Cluster.Layout.replicated
    layout.hasStandby = true
    let archive = await Archive(layout)
    let former = archive.cluster.primary
    archive.cluster[.keyControl][1].host.killProcesses()
    await Administrator(archive: archive).promote()
    former.stop()
    await archive.cluster.sfmedir.insist("admin collection add teaching")
  }

  static func aPrimaryThatReturnsTakesChangesSoon() async {
    let cluster = await Cluster(withStandby)
    await Fault.powerFailure.strike(cluster.primary, of: cluster, for: .seconds(4))
    await cluster.sfmedir.insist("admin keys rotate image")
  }

  /// Checks that the primary KCE takes changes after it has restarted together with its standby.
  /// Both number their bulletins by the time, and the masters reach the standby first.
  static func aPrimaryThatStartsWithItsStandbyTakesChanges() async {
    let cluster = await Cluster(withStandby)
    let heal = Fault.cut([cluster.primary.host], from: cluster.voters.map(\.host))
    for daemon in cluster[.keyControl] {
      daemon.host.diskDelay = 1
      daemon.host.killProcesses()
    }
    await scheduler.sleep(for: .seconds(8))
    heal()
    await cluster.sfmedir.insist("admin keys rotate image")
  }

  static func theRootOfALaggingStandbyReplacesNoLaterOne() async {
    var layout = withStandby
    layout.sites.append("north")
    let archive = await Archive(layout)
    let cluster = archive.cluster
    await scheduler.sleep(for: .seconds(2))
    _ = Fault.cut([cluster.primary.host], from: [cluster[.keyControl][1].host])
    await archive.setGranted(true)
    cluster.primary.host.powerOff()
    cluster[.master][0].host.killProcesses()
    // One long suspension does not count as an hour without a primary.
    for (skips, isAlarmDue) in [([0, 3600], false), (Array(repeating: 540, count: 7), true)] {
      for seconds in skips {
        scheduler.skip(.seconds(seconds))
        await scheduler.sleep(for: .seconds(15))
      }
      let alarms = await cluster.sfmedir("status")["alarm"].map { $0.string("action") }
      trace.expect(
        alarms.contains("false journal") == isAlarmDue && !alarms.contains("journal deleted"))
    }
    // Only the slaves have the grant now.
    cluster.scrap(cluster[.keyControl][1])
    await Administrator(archive: archive).restore(keyStore: true, masters: false)
    trace.expect(await cluster.sfmedir.insist("admin grant list")["grant"].count == 1)
  }

  static func aStandbyThatHasMissedAJoinRaisesNoAlarm() async {
    let archive = await Archive(withStandby)
    let cluster = archive.cluster
    let heal = Fault.cut([cluster.primary.host], from: [cluster[.keyControl][1].host])
    let slave = cluster.add(.slave)
    await cluster.install(slave)
    slave.start()
    await scheduler.sleep(for: .seconds(3))
    cluster.primary.stop()
    await scheduler.sleep(for: .seconds(8))
    cluster.primary.start()
    heal()
    await Checks(archive: archive).all()
  }

  static func aStandbyRefusesTheLoginOfARevokedPerson() async {
    let cluster = await Cluster(withStandby)
    let thief = await cluster.makeDesk(for: "thief", as: [.reader])
    await thief.expect("login")
    await cluster.sfmedir.expect("admin member revoke thief")
    await scheduler.sleep(for: .seconds(2))
    cluster.primary.stop()
    await thief.expect("login", .notPermitted)
  }

  static func theStatusNamesADeadStandbyAtOnce() async {
    let cluster = await Cluster(withStandby)
    cluster[.keyControl][1].stop()
    let daemons = await cluster.sfmedir.expect("status", .someFailed)["daemon"]
    let failed = daemons.filter { $0.string("state") != "ok" }
    trace.expect(failed.map { $0.string("node") } == ["kce-2"])
  }

  /// Checks that no command succeeds if the primary KCE stores its change and stops, before any
  /// other daemon has learned of the change.
  static func aLaggingStandbyConfirmsNoChange() async {
    var layout = withStandby
    layout.sites.append("north")
    let archive = await Archive(layout)
    let cluster = archive.cluster
    let number = await archive.store(slices: 1)
    await archive.setGranted(true)
    await scheduler.sleep(for: .seconds(2))
    _ = Fault.cut([cluster.primary.host], from: cluster.daemons.map(\.host))
    // A withdrawal makes a key, so it must begin while the primary's lease lasts.
    async let withdrawal = cluster.sfmedir("admin grant withdraw research north")
    await scheduler.sleep(for: .seconds(6))
    async let revocation = cluster.sfmedir("admin member revoke mu-1")
    async let erasure = cluster.sfmedir("rm --erase \(archive.model.cases[number].seriesID)")
    await scheduler.sleep(for: .seconds(1))
    cluster.primary.stop()
    let codes = await [revocation.status, withdrawal.status, erasure.status]
    trace.expect(
      codes == [.temporary, .temporary, .unavailable], .status, "the exit codes are \(codes)")
  }

  /// Checks that no revocation is confirmed while the primary KCE reaches only one slave. A
  /// promotion does not ask that slave.
  static func anIsolatedPrimaryConfirmsNoRevocation() async {
    let cluster = await Archive(withStandby).cluster
    let thief = await cluster.makeDesk(for: "thief", as: [.reader])
    await scheduler.sleep(for: .seconds(2))
    await thief.expect("ls")
    let others = cluster.daemons.filter { $0 !== cluster[.slave][0] }
    let heal = Fault.cut([cluster.primary.host], from: others.map(\.host))
    await scheduler.sleep(for: .seconds(15))
    for name in ["thief", "thief", "kce-2"] {
      await cluster.sfmedir.expect("admin member revoke \(name)", .temporary)
    }
    heal()
    let revocation = await cluster.sfmedir.insist("admin member revoke thief")
    // The command neither waits for nor counts a daemon that is not yet back at the primary.
    let confirmed = Int(revocation.summary.integer("daemons") ?? 0)
    let remaining = cluster.daemons.count { $0.name != "kce-2" }
    if confirmed < remaining { await scheduler.sleep(for: .seconds(10)) }
    trace.expect(await !thief("ls").isSuccess)
  }

  /// Checks that a change is not confirmed if a former primary KCE, which has not heard of the
  /// promotion, takes it and stops.
  static func aNewPrimaryConfirmsNoChangeOfTheFormer() async {
    var layout = withStandby
    layout.sites.append("north")
    let archive = await Archive(layout)
    let cluster = archive.cluster
    let number = await archive.store(slices: 1)
    let series = archive.model.cases[number].seriesID
    await scheduler.sleep(for: .seconds(2))
    let former = cluster.primary
    _ = Fault.cut([former.host], from: cluster.daemons.map(\.host))
    await Administrator(archive: archive).promote()
    await scheduler.sleep(for: .seconds(6))
    async let grant = cluster.sfmedir.expect("admin grant add research north", .temporary)
    async let erasure = cluster.sfmedir.expect("rm --erase \(series)", .temporary)
    await scheduler.sleep(for: .seconds(1))
    former.stop()
    trace.expect("\(await grant)".contains("not the primary any more"))
    trace.expect("\(await erasure)".contains("was lost"))
    await cluster.sfmedir.expect("admin grant add research north")
  }

  /// Checks that a replaced primary KCE, which only the owner still reaches, makes no key. The
  /// owner would encrypt with it, and the masters would refuse each upload.
  static func aReplacedPrimaryMakesNoKey() async {
    let archive = await Archive(withStandby)
    let cluster = archive.cluster
    let others = cluster.daemons.filter { $0.role != .imageOwner }
    let heal = Fault.cut([cluster.primary.host], from: others.map(\.host))
    await Administrator(archive: archive).promote()
    await cluster.sfmedir("admin keys rotate image")
    heal()
    await archive.store(slices: 1)
    await Checks(archive: archive).all()
  }

  /// Checks that a standby that has only lost its link to the primary KCE is not promoted. The
  /// primary has the voters, and still makes keys.
  static func aStandbyWithoutVotersIsNotPromoted() async {
    let archive = await Archive(withStandby)
    let cluster = archive.cluster
    let standby = cluster[.keyControl][1].host
    let heal = Fault.cut([cluster.primary.host], from: [standby])
    await scheduler.sleep(for: .seconds(1))
    let promotion: Void? = try? await standby.run { _ in
      try await KeyControlConfiguration(path: Daemon.configuration).promote()
    }
    trace.expect(promotion == nil, .story, "the standby was promoted")
    await cluster.sfmedir.expect("admin keys rotate image")
    heal()
    await Checks(archive: archive).all()
  }

  static func aUserThatLacksANewKeyRaisesNoAlarm() async {
    let archive = await Archive(.small)
    let cluster = archive.cluster
    let heal = Fault.cut([cluster.primary.host], from: [cluster[.imageUser][0].host])
    await cluster.sfmedir.expect("admin keys rotate image")
    await archive.store(slices: 1)
    await scheduler.sleep(for: .seconds(20))
    heal()
    await Checks(archive: archive).all()
  }

  static func aWaitingCommandReturnsToThePrimary() async {
    let cluster = await Cluster(withStandby)
    await cluster.sfmedir.expect("admin keys rotate index")
    await cluster.sfmedir.expect("admin keys rewrap --wait")
    // The retirement waits for this user's purge.
    cluster[.imageUser][0].stop()
    async let retirement = cluster.sfmedir.expect("admin keys retire index 1")
    await scheduler.sleep(for: .seconds(2))
    cluster.primary.restart()
    await scheduler.sleep(for: .seconds(20))
    cluster[.imageUser][0].start()
    _ = await retirement
  }

  static func aRepeatedRetirementSkipsTheKeyThatIsInUse() async {
    let archive = await Archive(.small)
    await Administrator(archive: archive).rotate("image --collection research", retires: true)
    let repeated = await archive.cluster.sfmedir.expect("admin keys retire image 1")
    trace.expect(repeated["key"].map { $0.string("scope") } == ["main:research"])
    let refusal = await archive.cluster.sfmedir("admin keys retire image 1 --collection default")
    trace.expect(refusal.lines.last?.string("reason") == "KeyIsCurrent")
    trace.expect("\(refusal)".contains("default"))
  }

  static func aFullKeyStoreDiskIsNamed() async {
    let cluster = await Cluster(.small)
    let host = cluster.primary.host
    host.capacityBytes = host.disk.usedBytes + 1000
    let refusal = await cluster.sfmedir.expect("admin keys rotate image", .unavailable)
    trace.expect("\(refusal)".contains("key-store: No space left"))
  }

  /// Checks that no alarm is raised if the follower writes the new primary KCE's root, while the
  /// leader still asks the former primary.
  static func aPromotionInAPartitionRaisesNoAlarm() async {
    var layout = Cluster.Layout.replicated
    layout.hasStandby = true
    let archive = await Archive(layout)
    let cluster = archive.cluster
    let follower = await MasterStories.masters(of: cluster).follower
    let others = [cluster[.keyControl][1], follower] + cluster[.witness]
    let heal = Fault.cut([cluster.primary.host], from: others.map(\.host))
    await Administrator(archive: archive).promote()
    await scheduler.sleep(for: .seconds(12))
    heal()
    await Checks(archive: archive).all()
  }

  static func aRestoredFileIsSharedWithItsSeries() async {
    let archive = await sharedCase()
    let number = await archive.store(slices: 1)
    await archive.addSlices(1, to: number)
    await archive.set(.removed, slice: 1, of: number)
    await archive.setShared(true, number)
    await archive.set(.stored, slice: 1, of: number)
    trace.expect(await Checks(archive: archive).get(slice: 1, of: number, at: "north"))
  }

  static func aSecondOwnerServesAfterTheFirstIsRevoked() async {
    var layout = Cluster.Layout.small
    layout.owners = 2
    let archive = await Archive(layout)
    await archive.store(slices: 1)
    await archive.cluster.sfmedir.expect("admin member revoke mo-1")
    // The revoked daemon still runs.
    let again = await archive.cluster.sfmedir.expect("upload /scans/P0-0")["file"]
    trace.expect(again.map { $0.string("file_id") } == archive.model.cases[0].files.map(\.id))
    await archive.addSlices(1, to: 0)
    await archive.cluster.sfmedir.expect("admin keys rotate image")
    await archive.cluster.sfmedir.expect("admin keys rewrap --wait")
    await Checks(archive: archive).allFilesOpen()
  }
}
