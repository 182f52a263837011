import ArgumentParser
import Messages

/// A named workload for a simulated cluster. All but `random` and `pairs` are fixed stories, in
/// which the seed chooses the timing.
struct Scenario: ExpressibleByArgument {
  let name: String
  let play: @Sendable () async -> Void

  /// The beginning that is the same for all seeds, and so runs only once.
  var preparation: (@Sendable () async -> Void)? {
    guard name == "pairs" else { return nil }
    return { await Hospital.prepare() }
  }

  private static let all: KeyValuePairs<String, @Sendable () async -> Void> = [
    "random": playRandomly,
    "pairs": Hospital.play,
    "grant-before-loss": KeyStories.aGrantOutlastsTheLossOfTheKeyStore,
    "withdrawal-in-partition": KeyStories.aWithdrawalSucceedsOnlyWhenTheMastersKnowIt,
    "promotion-at-start": KeyStories.aStandbyThatIsStartingIsPromoted,
    "return-of-primary": KeyStories.aPrimaryThatReturnsTakesChangesSoon,
    "simultaneous-start": KeyStories.aPrimaryThatStartsWithItsStandbyTakesChanges,
    "lagging-standby": KeyStories.theRootOfALaggingStandbyReplacesNoLaterOne,
    "missed-join": KeyStories.aStandbyThatHasMissedAJoinRaisesNoAlarm,
    "revoked-login": KeyStories.aStandbyRefusesTheLoginOfARevokedPerson,
    "dead-standby": KeyStories.theStatusNamesADeadStandbyAtOnce,
    "unconfirmed-change": KeyStories.aLaggingStandbyConfirmsNoChange,
    "isolated-primary": KeyStories.anIsolatedPrimaryConfirmsNoRevocation,
    "replaced-primary": KeyStories.aNewPrimaryConfirmsNoChangeOfTheFormer,
    "key-after-promotion": KeyStories.aReplacedPrimaryMakesNoKey,
    "promotion-without-voters": KeyStories.aStandbyWithoutVotersIsNotPromoted,
    "missed-key": KeyStories.aUserThatLacksANewKeyRaisesNoAlarm,
    "waiting-command": KeyStories.aWaitingCommandReturnsToThePrimary,
    "repeated-retirement": KeyStories.aRepeatedRetirementSkipsTheKeyThatIsInUse,
    "promotion-by-former-reports": KeyStories.formerReportsPromoteNoStandby,
    "grant-in-minority": KeyStories.aMinorityConfirmsNoGrant,
    "missed-retirement": KeyStories.aFollowerThatHasMissedARetirementRaisesNoAlarm,
    "revived-key": KeyStories.aLaggingStandbyRevivesNoKey,
    "key-of-former-primary": KeyStories.aFormerPrimaryRevivesNoKey,
    "status-after-promotion": KeyStories.theStatusFindsThePrimaryAfterAPromotion,
    "withdrawn-thumbnail": KeyStories.aViewerLosesAWithdrawnCaseAtOnce,
    "full-key-store": KeyStories.aFullKeyStoreDiskIsNamed,
    "promotion-in-partition": KeyStories.aPromotionInAPartitionRaisesNoAlarm,
    "restored-share": KeyStories.aRestoredFileIsSharedWithItsSeries,
    "revoked-owner": KeyStories.aSecondOwnerServesAfterTheFirstIsRevoked,
    "false-root": TheftStories.aFalseRootHidesNoDeletion,
    "slow-successor": MasterStories.theLeadershipMovesToAMasterThatIsSlowAtFirst,
    "silent-leader": MasterStories.aQueryFindsTheSuccessorOfALeaderWithoutPower,
    "abandoned-call": MasterStories.anOwnerThatReturnsOverwritesNoLaterChange,
    "transfer": MasterStories.theLeadershipGoesToTheNamedMaster,
    "no-leader": MasterStories.withoutALeaderOnlyOldAnswersAreGiven,
    "old-log": MasterStories.aMasterWithAnOldLogLearnsFromTheWitness,
    "upgrade": Upgrade.anUpgradeOutlastsKillsAndARestore,
    "correction": PeopleStories.noDoorUndoesACorrectionOrARemoval,
    "erased-person": PeopleStories.anErasureTakesBothHalvesAndNoStranger,
    "quota": MasterStories.quotasAreEnforced,
    "expiry": MasterStories.aRemovalCanBeUndoneForADayOfRunningTime,
    "drain": SlaveStories.filesStayCompleteWhenSlavesAreDrainedOrLost,
    "stalled-drain": SlaveStories.theWaitForAStalledDrainEnds,
    "held-retirement": SlaveStories.aRetirementNamesTheAlarmThatHoldsIt,
    "erasure-during-join": SlaveStories.anErasureDuringAJoinRaisesNoAlarm,
    "suspended-repair": SlaveStories.repairContinuesSoonAfterASuspension,
    "scattered-rot": DiskStories.bitsThatFlipOnTwoDisksAreMended,
    "check-after-repair": DiskStories.theCheckPassesAfterARepair,
    "rot": DiskStories.anyFlippedBitIsRepaired,
    "lost-stripe": DiskStories.aLostStripeCostsOneFileUntilItIsUploadedAgain,
    "absent-disks": DiskStories.slavesWithoutTheirDisksAcknowledgeNothing,
    "new-disk": DiskStories.aNewDiskTakesOneCommand,
    "too-few-slaves": DiskStories.anUploadWaitsOnlyForASlaveThatRestarts,
    "missing-shadows": { await SlaveStories.filesSurviveTheLossOf40Percent(corrupts: false) },
    "corrupt-shadows": { await SlaveStories.filesSurviveTheLossOf40Percent(corrupts: true) },
  ]

  static var allValueStrings: [String] { all.map(\.key) }
  var defaultValueDescription: String { name }

  init?(argument: String) {
    guard let found = Self.all.first(where: { $0.key == argument }) else { return nil }
    name = found.key
    play = found.value
  }

  private static func playRandomly() async {
    let archive = await Archive(.random())
    let cluster = archive.cluster
    // Each seed leaves some kinds of faults out, so that the others coincide more often (swarm
    // testing).
    let kinds = Fault.allCases.filter { _ in Random.chance(0.5) }
    let upgrade = Upgrade(cluster: cluster)
    // Below the highest level, the first upload is repeated until the upgrade.
    async let first = archive.store()
    if cluster.installedLevel < ClusterLevel.highest {
      async let faults: Void = Fault.inject(2, of: kinds, into: archive)
      await upgrade.perform()
      await faults
    }
    await archive.setShared(true, first)
    await archive.setGranted(true)
    for round in 1...2 {
      await withTaskGroup { group in
        group.addTask { await Clinician(archive: archive, site: "main").work(steps: 7) }
        group.addTask { await Clinician(archive: archive, site: "north").work(steps: 2) }
        group.addTask { await Administrator(archive: archive).work(steps: 2) }
        group.addTask { await archive.registrar?.work(steps: 6) }
        group.addTask { await Fault.inject(5, of: kinds, into: archive) }
      }
      if round == 1 { await cluster.skip(days: Random.element([1, 2, 8, 45, 200])!) }
    }
    let checks = Checks(archive: archive)
    await checks.damageIsRepaired()
    await checks.erasuresFinish()
    await checks.all()
    await upgrade.check()
  }
}
