import Base
import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// No door removes or erases what a legal hold covers.
@Suite(.calls, .teardown) struct HoldTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  private func areHeld(_ studies: StoreReply...) async throws -> [Bool] {
    var held: [Bool] = []
    for study in studies {
      let order = ErasureOrder(subjectIDs: [study.studyID])
      held.append(try await !fixture.retention(.erasure(order)).holds.isEmpty)
    }
    return held
  }

  @Test func aRemovalIsRefusedWithTheReasonUntilEachHoldIsReleased() async throws {
    let held = try await fixture.study(1, of: .anna)
    let free = try await fixture.study(2, of: .anna)
    let first = try await fixture.hold(.id(held.fileID))
    #expect(try await fixture.hold(.id(held.studyID)) == first)
    let second = try await fixture.hold(.id(held.studyID), because: "inquest 9")
    for id in [held.fileID, held.seriesID, held.studyID, held.patientID] {
      let refusal = await refusalOf { try await fixture.called(by: .web, "web").remove(id) }
      #expect(refusal?.reason == .underHold && refusal?.message.contains("eva (claim 7)") == true)
    }
    #expect(try await fixture.remove(free.studyID).files == 1)
    try await fixture.retention(.release(first.id.shortID))
    #expect(await refusalOf { try await fixture.remove(held.fileID) }?.reason == .underHold)
    try await fixture.retention(.release(second.id.hex))
    #expect(try await fixture.remove(held.fileID).files == 1)
    let history = try await fixture.history(.init(target: .init(name: .id(held.studyID))))
    #expect(history.count { $0.action == .retain && $0.person == "eva" } == 4)
  }

  @Test func mastersRefuseARemovalThatWasPlannedBeforeTheHold() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await fixture.race(at: MasterCloudMethods.commit) { [fixture] in
      let refusal = await refusalOf { try await fixture.remove(study.studyID) }
      #expect(refusal?.message.contains("claim 7") == true)
    } with: {
      try await fixture.hold(.id(study.studyID))
    }
    #expect(try await fixture.listed().count == 1)
  }

  @Test func neitherANoteNorAnUndoRemovesHeldFilesOrTheHold() async throws {
    let stored = try await fixture.store(slice(1))
    try await fixture.hold(.patient("P-4711"))
    let refusal = await refusalOf { try await fixture.called(by: .gateway, "pacs").store(note) }
    #expect(refusal?.reason == .underHold && refusal?.message.contains("claim 7") == true)
    for entry in try await fixture.history() {
      let undone = try await fixture.undo(entry.command)
      #expect(undone.entries.contains { $0.obstacle.contains("hold") })
    }
    #expect(try await fixture.listed().map(\.fileID) == [stored.fileID])
    #expect(try await areHeld(stored) == [true])
  }

  @Test func aCorrectionIsStoredAndTheHoldFollowsItIntoAnotherStudy() async throws {
    let old = try await fixture.store(slice(1))
    try await fixture.hold(.id(old.studyID))
    let new = try await fixture.store(slice(1, [.studyUID: "1.2.7", .seriesUID: "1.2.8"]))
    #expect(new.removedIDs == [old.fileID] && new.studyID != old.studyID)
    #expect(try await areHeld(old, new) == [true, true])
  }

  @Test func anErasureElsewhereDoesNotTakeAHeldFormerCopy() async throws {
    let old = try await fixture.store(slice(1))
    let new = try await fixture.store(slice(1, [.studyUID: "1.2.7", .seriesUID: "1.2.8"]))
    try await fixture.hold(.id(old.studyID))
    #expect(try await fixture.network.carryOut(.init(subjectIDs: [new.studyID])).isRefused)
    #expect(try await fixture.listed(removed: true).map(\.fileID) == [old.fileID])
    try await fixture.retention(.setRule(RetentionRule(name: "short", years: 1)))
    #expect(try await fixture.retention(.due(.init(all: true))).studies.map(\.state) == [.held])
    #expect(try await fixture.retention(.due(.init())).studies.isEmpty)
  }

  @Test func aHoldFollowsTheFormerCopyThatReturns() async throws {
    let old = try await fixture.store(slice(1))
    let new = try await fixture.store(slice(1, [.studyUID: "1.2.7", .seriesUID: "1.2.8"]))
    try await fixture.hold(.id(new.studyID))
    try await fixture.remove(old.fileID, restores: true)
    #expect(await refusalOf { try await fixture.remove(old.studyID) }?.reason == .underHold)
  }

  @Test func anOrderFromBeforeTheHoldErasesNothing() async throws {
    let anna = try await fixture.study(1, of: .anna)
    let bernd = try await fixture.study(2, of: .bernd)
    let order = ErasureOrder(subjectIDs: [anna.studyID, bernd.studyID], orderedAtMilliseconds: 1)
    try await fixture.hold(.id(anna.patientID))
    #expect(try await fixture.network.carryOut(order).isRefused)
    #expect(try await fixture.listed().count == 2)
    #expect(try await fixture.network.carryOut(.init(subjectIDs: [bernd.studyID])).erasedFiles == 1)
  }

  @Test func aPersonsHoldCoversLaterStudiesAndThoseWhoMayBeThatPerson() async throws {
    try await fixture.hold(.patient("300"))
    let first = try await fixture.study(1, of: .anna)
    try await fixture.hold(.id(first.patientID))
    let later = try await fixture.study(2, of: .anna)
    let mistyped = try await fixture.study(3, of: .anna.with([.birthDate: "19580741"]))
    let renumbered = try await fixture.study(4, of: .anna.with([.patientID: "101"]))
    let awaited = try await fixture.study(5, of: [.patientID: "300"])
    let stranger = try await fixture.study(6, of: .bernd)
    #expect(
      try await areHeld(later, mistyped, renumbered, awaited, stranger)
        == [true, true, true, true, false])
  }

  @Test(arguments: [true, false]) func noMergeOrSplitEndsAHold(survives: Bool) async throws {
    let anna = try await fixture.study(1, of: .anna)
    let bernd = try await fixture.study(2, of: .bernd)
    try await fixture.hold(.id(anna.patientID))
    let ids = survives ? [bernd.patientID, anna.patientID] : [anna.patientID, bernd.patientID]
    try await fixture.decide(.merge, [ids[0]], into: ids[1])
    #expect(try await areHeld(anna, bernd) == [true, true])
    try await fixture.decide(.split, [bernd.studyID])
    #expect(try await areHeld(anna, bernd) == [true, true])
    #expect(try await fixture.patient(bernd.studyID).holds.map(\.reason) == ["claim 7"])
  }

  @Test(arguments: ["100", "101"]) func aHoldCoversBothIDsOfAnAnnouncement(id: String) async throws
  {
    let earlier = try await fixture.study(1, of: .anna)
    try await fixture.hold(.patient(id))
    let merge = PatientAnnouncement(
      kind: .merge, numbers: [.init(id: "101")], formerNumbers: [.init(id: "100")])
    _ = try await fixture.ask(ImageOwnerMethods.announcePatients, .init(announcements: [merge]))
    let later = try await fixture.study(2, of: [.patientID: "101", .patientName: "Albers^Anna"])
    #expect(try await areHeld(earlier, later) == [true, true])
  }

  @Test func aStudyWithoutAPatientIDStaysHeldWhenItMoves() async throws {
    let unknown = try await fixture.study(1, of: [.patientID: ""])
    let bernd = try await fixture.study(2, of: .bernd)
    try await fixture.hold(.id(unknown.patientID))
    try await fixture.decide(.move, [unknown.studyID], into: bernd.patientID)
    #expect(try await areHeld(unknown, bernd) == [true, false])
  }

  @Test func anImportedHoldCoversItsPatientsAndStudiesOnceAndStaysReleased() async throws {
    func ask(_ act: RetentionAct, as role: Role) async throws -> [LegalHold] {
      try await fixture.called(by: [.uploader, role], "tom").site.retention(act).holds
    }
    let file = slice(1, [.patientID: "200"]).file()
    let single = try await fixture.store(all: [file])[0]
    let hold = LegalHold(
      id: .init(repeating: 7, count: 16), reason: "claim 7", placedBy: "eva", patientIDs: ["300"])
    let act = RetentionAct.importHold(.init(hold: hold, studyFiles: [sha256(file)]))
    #expect(await refusalOf { _ = try await ask(act, as: .reader) }?.code == .permissionDenied)
    for _ in 1...2 { _ = try await ask(act, as: .admin) }
    let later = try await fixture.study(5, of: [.patientID: "300"])
    let free = try await fixture.study(6, of: [.patientID: "200"])
    #expect(try await areHeld(single, later, free) == [true, true, false])
    #expect(try await ask(.exportHolds(.init()), as: .admin).map(\.patientIDs) == [["300"]])
    let listed = try await ask(.listHolds, as: .reader)
    #expect(listed.map(\.patientIDs) == [[]] && listed.map(\.placedBy) == ["eva"])
    try await fixture.retention(.release(listed[0].id.hex))
    _ = try await ask(act, as: .admin)
    #expect(try await areHeld(single) == [false])
  }

  @Test func aHoldNeedsAnOfficerAndAReason() async throws {
    let study = try await fixture.study(1, of: .anna)
    let hold = try await fixture.hold(.id(study.studyID))
    let refusal = await refusalOf {
      _ = try await fixture.called(by: .uploader, "tom").site.retention(.release(hold.id.hex))
    }
    #expect(refusal?.code == .permissionDenied)
    for reason in [" ", "a\u{1B}b", String(repeating: "x", count: 201)] {
      let refusal = await refusalOf { try await fixture.hold(.id(study.studyID), because: reason) }
      #expect(refusal?.code == .invalidArgument)
    }
  }
}
