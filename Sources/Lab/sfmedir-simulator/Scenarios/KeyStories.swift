/// Keys, grants and revocations, while key control entities fail.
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
    let heal = Fault.cut([cluster.primary.host], from: [cluster[.keyControl][1].host])
    await archive.setGranted(true)
    cluster.primary.host.powerOff()
    cluster[.master][0].host.killProcesses()
    await scheduler.sleep(for: .seconds(20))
    cluster.primary.host.powerOn()
    heal()
    await Checks(archive: archive).all()
  }

  static func aSecondOwnerServesAfterTheFirstIsRevoked() async {
    var layout = Cluster.Layout.small
    layout.owners = 2
    let archive = await Archive(layout)
    await archive.store(slices: 1)
    await archive.cluster.sfmedir.expect("admin member revoke mo-1")
    // The revoked daemon still runs.
    await archive.addSlices(1, to: 0)
    await archive.cluster.sfmedir.expect("admin keys rotate image")
    await archive.cluster.sfmedir.expect("admin keys rewrap --wait")
    await Checks(archive: archive).allFilesOpen()
  }
}
