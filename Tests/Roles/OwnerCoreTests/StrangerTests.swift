import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Decisions and objections never leave a stranger with a patient.
@Suite(.calls, .teardown) struct StrangerTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  private func split(_ studies: StoreReply...) async throws -> [UInt8] {
    try await fixture.decide(.split, studies.map(\.studyID)).outcomes[0].ids[0]
  }

  private func consents(of file: StoreReply) async throws -> [[UInt8]] {
    try await fixture.view(file.fileID).rows[RowName(.study, file.studyID)]?.facts.consents ?? []
  }

  private func ownConsent(of file: StoreReply) throws -> [UInt8] {
    try fixture.owner.naming.consentToken(unnamed: #require(StudyID(file.studyID))).bytes
  }

  @Test func thePatientWhoStaysKeepsTheAliasOfAMisfiledStudy() async throws {
    let misfiled = try await fixture.study(1, of: Person.anna.with([.issuer: "OWN"]))
    let her = try await fixture.study(2, of: .anna)
    let stranger = try await split(misfiled)
    #expect(try await fixture.patient(stranger).aliases == [])
    #expect(try await fixture.listed(.patient("100")).map(\.fileID) == [her.fileID])
    #expect(try await fixture.view(misfiled.fileID).entryOfPatient.findingPatientIDs == [])
    let next = try await fixture.study(3, of: Person.anna.with([.issuer: "OWN"]))
    #expect(next.patientID == her.patientID)
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.erasedIDs(.patient("100")) == [her.patientID])

    // The PACS does not know of the split, and learns the right patient later.
    let late = try await fixture.store(slice(9, Person.anna.with([.studyUID: "1.8.1"])))
    #expect(late.patientID == stranger)
    let him = try await fixture.study(4, of: .bernd)
    #expect(try await fixture.study(1, of: .bernd).patientID == him.patientID)
  }

  @Test(arguments: [true, false]) func herReleaseFreesNoStudyThatWasSplitOff(isEarlier: Bool)
    async throws
  {
    let misfiled = try await fixture.study(1, of: .anna)
    let her = try await fixture.study(2, of: .anna)
    if isEarlier { try await fixture.withhold("100") }
    let stranger = try await split(misfiled)
    if !isEarlier { try await fixture.withhold(id: stranger) }
    let remark = try await fixture.withhold("100", false).outcomes[0].remark
    #expect(try await fixture.areWithheld([misfiled, her]) == [true, false])
    #expect(remark.contains("release \(stranger.hex.prefix(12))"), "\(remark)")
    try await fixture.withhold(id: stranger, false)
    #expect(try await fixture.areWithheld([misfiled]) == [false])
  }

  @Test func anUndoneSplitGivesTheStudyItsPatientIDBack() async throws {
    let misfiled = try await fixture.study(1, of: .anna)
    let her = try await fixture.study(2, of: .anna)
    try await fixture.undo(fixture.decide(.split, [misfiled.studyID]).command)
    #expect(try await fixture.listed(.patient("100")).count == 2)
    #expect(try await fixture.erasedIDs(.patient("100")) == [her.patientID])
  }

  @Test func twoPeopleWhoAreSplitOffTogetherStayInDoubt() async throws {
    let her = try await fixture.studyInFormatOne(1, of: .anna)
    let second = try await fixture.studyInFormatOne(
      2, of: Person.anna.with([.patientName: "Brandt^Berta"]))
    let third = try await fixture.studyInFormatOne(
      3, of: Person.anna.with([.patientName: "Conrad^Clara"]))
    let both = try await split(second, third)
    #expect(await fixture.isErasureRefused(.id(both)))
    #expect(try await fixture.erasedIDs(.id(her.patientID)) == [her.patientID])
    let last = try await split(third)
    #expect(try await fixture.erasedIDs(.id(both)) == [both])
    #expect(try await fixture.patient(last).aliases.map(\.name) == ["Conrad^Clara"])
    let refusal = await refusalOf { try await fixture.erasedIDs(.patient("100")) }
    #expect(refusal?.message.contains("different people, as staff have decided") == true)
  }

  @Test func anUndoBringsBackNoAliasThatALaterCommandHasRemoved() {
    let anna = PatientAlias(id: "100", name: "Albers^Anna")
    let stranger = PatientAlias(id: "200", name: "Brandt^Bernd")
    let married = PatientAlias(id: "101", name: "Conrad^Anna")
    let before = PatientRecord(aliases: [anna, stranger])
    let confirmed = PatientRecord(aliases: [anna, stranger], strangers: [[7]])
    let moved = PatientRecord(aliases: [anna], strangers: [[7]])
    #expect(moved.reverting(confirmed, to: before) == PatientRecord(aliases: [anna]))
    let merged = PatientRecord(aliases: [anna, stranger, married])
    #expect(
      PatientRecord(aliases: [anna, married]).reverting(merged, to: before).aliases == [anna])
    #expect(moved.reverting(moved, to: confirmed) == confirmed)
  }

  @Test func anObjectionReachesAPossibleTwinWhoHadNoStudyAtThatTime() async throws {
    let twin = Person.anna.with([.patientID: "102"])
    try await fixture.study(1, of: .anna)
    try await fixture.study(2, of: twin)
    try await fixture.study(2, of: .bernd)
    try await fixture.withhold("100")
    let later = try await fixture.study(3, of: twin)
    #expect(try await fixture.areWithheld([later]) == [true])
  }

  @Test func anObjectionAndItsReleaseNameTheOtherWithheldPatient() async throws {
    let her = try await fixture.study(1, of: .anna)
    let twin = try await fixture.study(2, of: Person.anna.with([.patientID: "102"]))
    let name = "\(twin.patientID.hex.prefix(12)) (ID 102)"
    let first = try await fixture.withhold("100").outcomes[0].remark
    #expect(first.contains("also withheld") && first.contains(name), "\(first)")
    try await fixture.decide(.confirm, [her.patientID, twin.patientID])
    let second = try await fixture.withhold("100", false).outcomes[0].remark
    #expect(second.contains("still withheld: \(name)"), "\(second)")
    #expect(try await fixture.withhold("102", false).outcomes[0].remark == "")
  }

  @Test func theHistoryOfAPatientHasTheStudiesThatHaveLeft() async throws {
    try await fixture.study(1, of: .anna)
    let misfiled = try await fixture.study(2, of: .anna)
    let him = try await fixture.study(3, of: .bernd)
    try await fixture.decide(.move, [misfiled.studyID], into: him.patientID)
    let history = try await fixture.history(.init(target: SubjectTarget(name: .patient("100"))))
    #expect(history.contains { $0.change == "patient: 100 -> 200" })
  }

  @Test(arguments: ["", "TRAUMA"])
  func aStudyWithoutAnIDNamesItsConsentBeforeAnyObjection(id: String) async throws {
    let study = try await fixture.study(1, of: [.patientID: id])
    #expect(try await consents(of: study).contains(ownConsent(of: study)))
  }

  @Test func adoptionGivesAnOldStudyWithoutAnIDItsConsent() async throws {
    let study = try await fixture.studyInFormatOne(1, of: [.patientID: ""])
    let committer = Committer(.derive, at: fixture.owner, .background())
    try await committer.attempting { draft in
      try await draft.load([study.studyID], .samples)
      draft[RowName(.study, study.studyID)].facts.consents = []
      try await committer.commit(draft)
    }
    #expect(try await consents(of: study) == [])
    #expect(try await fixture.pass("patients") == 0)
    #expect(try await consents(of: study) == [ownConsent(of: study)])
  }

  @Test func manyPicturesWithoutAnIDCanBecomeOneStudy() async throws {
    var pictures: [StoreReply] = []
    for number in 0..<RowLimits.consents + 2 {
      let picture = try await fixture.store(TestImages.png() + [UInt8(number)])
      if number == 0 { try await fixture.withhold(id: picture.studyID) }
      try await fixture.label(.id(picture.fileID), ["study": "S1"])
      pictures.append(picture)
    }
    let files = try await fixture.listed()
    #expect(files.count == pictures.count && Set(files.map(\.studyID)).count == 1)
    #expect(files.allSatisfy { $0.withheld })
  }
}
