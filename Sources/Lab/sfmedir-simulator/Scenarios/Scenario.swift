import ArgumentParser

/// What happens in a run. All but `random` are fixed stories, in which the seed chooses the timing.
enum Scenario: String, CaseIterable, ExpressibleByArgument {
  case random
  case grantBeforeLoss = "grant-before-loss"
  case withdrawalInPartition = "withdrawal-in-partition"
  case promotionAtStart = "promotion-at-start"
  case returnOfPrimary = "return-of-primary"
  case slowSuccessor = "slow-successor"

  func play() async {
    switch self {
    case .random: await Self.playRandomly()
    case .grantBeforeLoss: await Stories.aGrantOutlastsTheLossOfTheKeyStore()
    case .withdrawalInPartition: await Stories.aWithdrawalSucceedsOnlyWhenTheMastersKnowIt()
    case .promotionAtStart: await Stories.aStandbyThatIsStartingIsPromoted()
    case .returnOfPrimary: await Stories.aPrimaryThatReturnsTakesChangesSoon()
    case .slowSuccessor: await Stories.theLeadershipMovesToAMasterThatIsSlowAtFirst()
    }
  }

  private static func playRandomly() async {
    let archive = await Archive(.random())
    let cluster = archive.cluster
    await archive.setShared(true, archive.store())
    await archive.setGranted(true)
    // Each seed leaves some kinds out, so that the others meet more often (swarm testing).
    let kinds = Fault.allCases.filter { _ in Random.chance(0.5) }
    for round in 1...2 {
      await withTaskGroup { group in
        group.addTask { await Clinician(archive: archive, site: "main").work(steps: 7) }
        group.addTask { await Clinician(archive: archive, site: "north").work(steps: 2) }
        group.addTask { await Administrator(archive: archive).work(steps: 2) }
        group.addTask { await Fault.inject(5, of: kinds, into: cluster) }
      }
      if round == 1 { await cluster.skip(days: Random.element([1, 2, 8, 45, 200])!) }
    }
    await Checks(archive: archive).erasuresFinish()
    await Checks(archive: archive).all()
  }
}
