import Base
import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

/// Stored patients follow what the hospital's system announces.
@Suite(.calls, .teardown) struct AnnouncementTests {
  private let fixture: OwnerFixture
  private let married = Person.anna.with([.patientName: "Conrad^Anna"])
  private let emergency: Person = [
    .patientID: "ER-0815", .patientName: "Unknown^Man", .birthDate: "19000101", .sex: "O",
  ]

  init() throws { fixture = try OwnerFixture() }

  @Test func aNewNameIsThePresentOneAndNoFileTurnsItBack() async throws {
    let first = try await fixture.study(1, of: .anna, into: "research")
    let original = try await fixture.fetch(first.fileID).file
    let wasShared = try await fixture.isShared(first.fileID)
    #expect(try await fixture.announce(.update(married)).results == [.applied])
    let later = [try await fixture.study(2, of: .anna), try await fixture.study(3, of: married)]
    #expect(later.allSatisfy { $0.patientID == first.patientID })
    #expect(try await fixture.isShared(first.fileID) == wasShared)
    // The PACS follows with the same correction.
    #expect(try await fixture.study(2, of: married).patientID == first.patientID)
    #expect(try await fixture.names(of: first) == ["100 Conrad^Anna", "100 Albers^Anna"])
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.fetch(first.fileID).file == original)
  }

  @Test func atLevelTwoAnAnnouncementWaitsForTheUpgrade() async throws {
    fixture.master.alter(MasterCloudMethods.lookup) { $0.level = 2 }
    let study = try await fixture.study(1, of: .anna)
    let refusal = await refusalOf { try await fixture.announce(.update(married)) }
    #expect(refusal?.reason == .levelTooLow && refusal?.message.contains("admin upgrade") == true)
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna"])

    fixture.master.alter(MasterCloudMethods.lookup) { _ in }
    #expect(try await fixture.announce(.update(married)).results == [.applied])
  }

  @Test func aShorterNameIsNotCompletedByFiles() async throws {
    let double = Person.anna.with([.patientName: "Albers-Conrad^Anna"])
    let study = try await fixture.study(1, of: double)
    try await fixture.announce(.update(.anna))
    try await fixture.study(2, of: double)
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna", "100 Albers-Conrad^Anna"])
  }

  @Test func absentValuesAndPlaceholdersStayAndDeletedOnesGo() async throws {
    let study = try await fixture.study(1, of: .anna)
    let sparse: Person = [.patientID: "100", .patientName: "ALBERS^ANNA^^", .sex: "U"]
    let unknown = emergency.with([.patientID: "100", .sex: ""])
    #expect(
      try await fixture.announce(.update(sparse), .update(unknown)).results
        == [.unchanged, .unchanged])
    var deletion = PatientAnnouncement.update([.patientID: "100"])
    deletion.deletesSex = true
    #expect(try await fixture.announce(deletion).results == [.applied])
    let present = try await fixture.patient(study.studyID).record?.aliases.first
    #expect(present?.sex == "" && present?.birthDate == "19580714")
  }

  @Test func repeatedAndOutdatedAnnouncementsChangeNothing() async throws {
    let study = try await fixture.study(1, of: .anna)
    // Both have one time, so only the first one's digest keeps a resend from winning.
    let reply = try await fixture.announce(.update(.anna, at: 5), .update(married, at: 5))
    #expect(reply.results == [.unchanged, .applied])
    let older = Person.anna.with([.patientName: "Early^Anna"])
    let resent = try await fixture.announce(
      .update(.anna, at: 5), .update(married, at: 5), .update(older, at: 4))
    #expect(resent.results == [.unchanged, .unchanged, .unchanged] && resent.undoDays == 0)
    #expect(try await fixture.names(of: study).first == "100 Conrad^Anna")

    try await fixture.undo(reply.command)
    #expect(try await fixture.announce(.update(married, at: 5)).results == [.unchanged])
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna"])
  }

  @Test func anOldAnnouncementLeavesWhatThePACSHasCorrectedSince() async throws {
    try await fixture.study(1, of: .anna)
    let study = try await fixture.study(1, of: married)
    try await fixture.announce(.update(.anna.with([.sex: "O"])))
    let present = try await fixture.patient(study.studyID).record?.aliases.first
    #expect(present?.name == "Conrad^Anna" && present?.sex == "O")

    // The sender's clock may show a local time.
    var recent = PatientAnnouncement.update(.anna)
    recent.happenedAtMilliseconds = Runtime.clock.wallMilliseconds() - 8 * 3_600_000
    try await fixture.announce(recent)
    #expect(try await fixture.names(of: study).first == "100 Albers^Anna")
  }

  @Test func theHistorySaysWhichValueHasChangedAndQuotesNone() async throws {
    try await fixture.study(1, of: .anna)
    let reply = try await fixture.announce(.update(married))
    let changes = try await fixture.history(.init(commandDigits: reply.command.hex)).map(\.change)
    #expect(changes.contains("the name changed; has the values that were announced"))
  }

  @Test func aBatchGoesOnInOrderAfterEachNewID() async throws {
    let study = try await fixture.study(1, of: .anna)
    let reply = try await fixture.announce(
      .renumber("100", to: .anna.with([.patientID: "101"])), .update(.bernd), .update(.bernd),
      .update(.bernd), .renumber("101", to: .anna.with([.patientID: "102"]), at: 2),
      .update(married.with([.patientID: "102"]), at: 3))
    #expect(reply.results == [.applied, .ignored, .ignored, .ignored, .applied, .applied])
    #expect(try await fixture.names(of: study).first == "102 Conrad^Anna")
  }

  @Test func aTimeInTheFutureBlocksNoLaterAnnouncement() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await fixture.announce(.update(married, at: 9_000_000_000), .update(.anna, at: 2))
    #expect(try await fixture.names(of: study).first == "100 Albers^Anna")
  }

  @Test func anUndoKeepsALaterName() async throws {
    let study = try await fixture.study(1, of: .anna)
    let first = try await fixture.announce(.update(married))
    try await fixture.announce(.update(.anna.with([.patientName: "Dorn^Anna"]), at: 2))
    try await fixture.undo(first.command)
    #expect(try await fixture.names(of: study) == ["100 Dorn^Anna", "100 Albers^Anna"])
  }

  @Test func anUndoKeepsTheNameThatThePACSHasFollowed() async throws {
    let study = try await fixture.study(1, of: .anna)
    let reply = try await fixture.announce(.update(married))
    try await fixture.study(1, of: married)
    try await fixture.undo(reply.command)
    #expect(try await fixture.names(of: study) == ["100 Conrad^Anna", "100 Albers^Anna"])
    #expect(try await fixture.patient(study.studyID).record?.hasSeveralPeople == false)
  }

  @Test func aNameThatChangesOftenKeepsTheOneInTheFiles() async throws {
    let study = try await fixture.study(1, of: .anna)
    let names = "bcdfghjklmnpqrstvwxz".map { "Al\($0)in^Anna" }
    let all = zip(UInt64(1)..., names).map {
      PatientAnnouncement.update(.anna.with([.patientName: $1]), at: $0)
    }
    let reply = try await fixture.ask(
      ImageOwnerMethods.announcePatients, AnnouncementRequest(announcements: all))
    #expect(reply.results.allSatisfy { $0 == .applied })
    let kept = try await fixture.names(of: study)
    #expect(kept.first == "100 Alzin^Anna" && kept.contains("100 Albers^Anna"))
  }

  @Test func strangersAndPreviewsLeaveNoRecord() async throws {
    let study = try await fixture.study(1, of: .anna)
    let history = try await fixture.history()
    let reply = try await fixture.announce(.update(.bernd), .update([.patientID: "TRAUMA"]))
    #expect(reply.results == [.ignored, .ignored] && reply.undoDays == 0)
    let request = AnnouncementRequest(announcements: [.update(married)])
    let preview = try await fixture.ask(ImageOwnerMethods.previewAnnouncements, request)
    #expect(preview.results == [.applied])
    #expect(try await fixture.history() == history)
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna"])
  }

  @Test func aBadAnnouncementBlocksNoOther() async throws {
    try await fixture.study(1, of: .anna)
    let reply = try await fixture.announce(
      PatientAnnouncement(), .merge("TRAUMA", into: .anna), .update(married))
    #expect(reply.outcomes.map { $0.failure != nil } == [true, true, false])
    #expect(reply.results.last == .applied)
  }

  @Test func aMergeHasHistoryAndUndoAndAppliesOnce() async throws {
    let studies = [
      try await fixture.study(1, of: emergency), try await fixture.study(2, of: .bernd),
    ]
    let own = studies.map(\.patientID)
    let merge = PatientAnnouncement.merge("ER-0815", into: .bernd)
    let reply = try await fixture.announce(merge)
    #expect(reply.results == [.applied])
    #expect(try await fixture.parents(of: studies) == [own[1], own[1]])
    let history = try await fixture.history(.init(commandDigits: reply.command.hex))
    #expect(history.contains { $0.change.contains("got the alias ER-0815") })

    try await fixture.undo(reply.command)
    #expect(try await fixture.announce(merge).results == [.unchanged])
    #expect(try await fixture.parents(of: studies) == own)
  }

  @Test func theHistoryNamesANewIDOnce() {
    let own = PatientAlias(id: "100", name: "Albers^Anna")
    let others = ["Brandt^Berta", "Conrad^Carla"].map { PatientAlias(id: "200", name: $0) }
    let change = PatientRecord.change(
      from: PatientRecord(aliases: [own]), to: PatientRecord(aliases: [own] + others), by: .identify
    )
    #expect(change == "got the alias 200")
  }

  @Test func theEndedRecordOfAnEmergencyJoinsButRenamesNobody() async throws {
    try await fixture.study(1, of: emergency)
    let known = try await fixture.study(2, of: .bernd)
    let reply = try await fixture.announce(
      .merge("ER-0815", into: .bernd), .update(emergency.with([.patientName: "Other^Olaf"]), at: 2))
    #expect(reply.results == [.applied, .unchanged])
    #expect(try await fixture.study(3, of: emergency).patientID == known.patientID)
    #expect(try await fixture.names(of: known).first == "200 Brandt^Bernd")
    #expect(try await fixture.doubtful() == [])
  }

  @Test func theNextEmergencyWithTheSameIDIsADoubt() async throws {
    try await fixture.study(1, of: emergency)
    let known = try await fixture.study(2, of: .bernd)
    try await fixture.announce(.merge("ER-0815", into: .bernd))
    let sameDay = try await fixture.study(3, of: emergency.with([.studyDate: "20231114"]))
    let named = try await fixture.study(
      4, of: .bernd.with([.patientID: "ER-0815", .studyDate: "20231201"]))
    #expect(sameDay.patientID == known.patientID && named.patientID == known.patientID)
    let next = emergency.with([.studyDate: "20231115"])
    let others = [try await fixture.study(5, of: next), try await fixture.study(6, of: next)]
    #expect(others[0].patientID != known.patientID && others[1].patientID == others[0].patientID)
    #expect(try await fixture.doubtful() == [known.patientID, others[0].patientID])
  }

  @Test func anAnnouncedNameStaysWhenAStudyThatStatesItLeaves() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await fixture.announce(.update(married))
    let misfiled = try await fixture.study(2, of: married)
    let other = try await fixture.study(3, of: .bernd)
    try await fixture.decide(.move, [misfiled.studyID], into: other.patientID)
    #expect(try await fixture.names(of: study) == ["100 Conrad^Anna", "100 Albers^Anna"])
  }

  @Test func aNewIDFindsThePersonAndTakesTheObjectionAlong() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await fixture.withhold("100")
    let renumbered = Person.anna.with([.patientID: "101"])
    #expect(try await fixture.announce(.renumber("100", to: renumbered)).results == [.applied])
    let later = try await fixture.study(2, of: renumbered)
    #expect(try await fixture.areWithheld([study, later]) == [true, true])
    for id in ["100", "101"] {
      #expect(try await fixture.erasedIDs(.patient(id)) == [study.patientID])
    }
    #expect(try await fixture.names(of: study) == ["101 Albers^Anna", "100 Albers^Anna"])
  }

  @Test func ofTwinsUnderOneIDOnlyTheNamedOneChanges() async throws {
    let anna = try await fixture.study(1, of: .anna)
    let berta = try await fixture.study(2, of: .anna.with([.patientName: "Albers^Berta"]))
    let reply = try await fixture.announce(
      .update(.anna.with([.patientName: "Albers^Clara"])), .update(married))
    #expect(reply.outcomes[0].failure?.error.reason == .severalPatients)
    #expect(try await fixture.names(of: anna).first == "100 Conrad^Anna")
    #expect(try await fixture.names(of: berta) == ["100 Albers^Berta"])
  }

  @Test func theIDOfAnotherIssuerNamesSomebodyElse() async throws {
    let study = try await fixture.study(1, of: .anna.with([.issuer: "OWN"]))
    var second = PatientAnnouncement.update(.bernd.with([.issuer: "OWN"]))
    second.numbers.append(PatientNumber(id: "100"))
    let reply = try await fixture.announce(.update(married.with([.issuer: "SEASIDE"])), second)
    #expect(reply.results == [.ignored, .ignored])
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna"])
  }

  // MARK: Doubts

  private static let conflicts: [Person] = [
    [.birthDate: "19580715"], [.sex: "M"], [.patientName: "Albers^Berta"],
  ]

  @Test(arguments: conflicts)
  func aMergeOfConflictingPatientsIsADoubtThatProtectsBoth(change: Person) async throws {
    let other = Person.anna.with([.patientID: "101"]).with(change)
    let studies = [try await fixture.study(1, of: other), try await fixture.study(2, of: .anna)]
    let own = studies.map(\.patientID)
    try await fixture.withhold("101")
    let merge = PatientAnnouncement.merge("101", into: .anna)
    #expect(try await fixture.announce(merge).results == [.doubted])
    #expect(try await fixture.parents(of: studies) == own)
    #expect(try await fixture.doubts(of: own[1]) == [.announcedConflict])
    #expect(try await fixture.areWithheld(studies) == [true, true])
    #expect(await fixture.isErasureRefused(.patient("100")))

    try await fixture.decide(.confirm, own)
    #expect(try await fixture.announce(merge).results == [.unchanged])
    #expect(try await fixture.doubtful() == [])
  }

  @Test func staffAreAskedAgainIfTheyHaveToldTwoApart() async throws {
    let studies = [
      try await fixture.study(1, of: emergency), try await fixture.study(2, of: .bernd),
    ]
    let own = studies.map(\.patientID)
    try await fixture.decide(.confirm, own)
    #expect(try await fixture.announce(.merge("ER-0815", into: .bernd)).results == [.doubted])
    #expect(try await fixture.doubts(of: own[0]) == [.announcedReversal])
    try await fixture.decide(.merge, [own[0]], into: own[1])
    #expect(try await fixture.doubtful() == [])
  }

  @Test(arguments: [0, 1]) func anAcceptedMergeGivesTheLatestAnnouncedValues(left: Int) async throws
  {
    let mistyped = Person.anna.with([.patientID: "101", .birthDate: "19580715"])
    let studies = [try await fixture.study(1, of: mistyped), try await fixture.study(2, of: .anna)]
    #expect(try await fixture.announce(.merge("101", into: married)).results == [.doubted])
    try await fixture.announce(.update([.patientID: "100", .birthDate: "19580716"], at: 2))
    try await fixture.decide(.merge, [studies[1 - left].patientID], into: studies[left].patientID)
    let present = try await fixture.patient(studies[0].studyID).record?.aliases.first
    #expect(
      [present?.id, present?.name, present?.birthDate] == ["100", "Conrad^Anna", "19580716"])
  }

  @Test func aChangeToAnIDInUseIsADoubt() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await fixture.study(2, of: .bernd)
    let taken = Person.anna.with([.patientID: "200"])
    #expect(try await fixture.announce(.renumber("100", to: taken)).results == [.doubted])
    #expect(try await fixture.doubts(of: study.patientID) == [.announcedNumber])
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna"])
  }

  @Test func anotherNameWithAnotherBirthDateWaitsForStaff() async throws {
    let study = try await fixture.study(1, of: .anna)
    let other = Person.bernd.with([.patientID: "100"])
    #expect(try await fixture.announce(.update(other)).results == [.doubted])
    #expect(try await fixture.doubtful() == [study.patientID])
    #expect(try await fixture.names(of: study) == ["100 Albers^Anna"])
    #expect(await fixture.isErasureRefused(.patient("100")))

    let rejection = try await fixture.decide(.rejectAnnouncements, [study.patientID])
    #expect(try await fixture.announce(.update(other, at: 2)).results == [.unchanged])
    #expect(try await fixture.doubtful() == [])

    try await fixture.undo(rejection.command)
    try await fixture.decide(.acceptAnnouncements, [study.patientID])
    #expect(try await fixture.names(of: study) == ["100 Brandt^Bernd", "100 Albers^Anna"])
    #expect(try await fixture.doubtful() == [])
  }

  @Test func anObjectionUnderADoubtedIDCoversThePatient() async throws {
    let study = try await fixture.study(1, of: .anna)
    #expect(try await fixture.announce(.merge("100", into: .bernd)).results == [.doubted])
    try await fixture.withhold("200")
    #expect(try await fixture.areWithheld([study]) == [true])
    #expect(await fixture.isErasureRefused(.patient("200")))
  }
}
