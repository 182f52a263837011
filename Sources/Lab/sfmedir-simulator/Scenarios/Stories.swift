/// The shortest stories that show faults which the cluster once had.
enum Stories {
  private static let oneSite = Cluster.Layout(sites: ["main"], slaves: 4)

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
    var layout = oneSite
    layout.hasStandby = true
    let archive = await Archive(layout)
    let former = archive.cluster.primary
    archive.cluster[.keyControl][1].host.killProcesses()
    await Administrator(archive: archive).promote()
    former.stop()
    await archive.cluster.sfmedir.insist("admin collection add teaching")
  }

  static func aPrimaryThatReturnsTakesChangesSoon() async {
    let cluster = await Cluster(
      Cluster.Layout(sites: ["main"], slaves: 4, hasThreeVoters: false, hasStandby: true))
    await Fault.powerFailure.strike(cluster.primary, of: cluster, for: .seconds(4))
    await cluster.sfmedir.insist("admin keys rotate image")
  }

  static func theLeadershipMovesToAMasterThatIsSlowAtFirst() async {
    let archive = await Archive(oneSite)
    let cluster = archive.cluster
    let leader = await cluster.sfmedir("status")["daemon"].first { $0.bool("leads") == true }
    let follower = cluster[.master].first { $0.name != leader?.string("node") }!
    let others = cluster.voters.filter { $0 !== follower }.map(\.host)
    scheduler.post(afterNanoseconds: 500_000_000, in: nil, Fault.cut([follower.host], from: others))
    await archive.store(slices: 1)
    let outcome = await cluster.sfmedir("admin node transfer")
    trace.expect(outcome.isSuccess, .liveness, "the transfer: \(outcome)")
  }
}
