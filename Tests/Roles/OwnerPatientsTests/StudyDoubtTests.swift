import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerCore
import OwnerPatients
import OwnerTestSupport
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

/// Studies in doubt, and files that name another person than their patient.
@Suite(.calls, .teardown) struct StudyDoubtTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  private func raise(
    _ reason: StudyDoubtReason, about study: StoreReply, naming other: [UInt8] = []
  ) async throws {
    let id = try #require(StudyID(study.studyID))
    let committer = Committer(.identify, at: fixture.owner, .background())
    try await committer.attempting { draft in
      try await draft.editDoubts(of: id) {
        $0.raise(StudyDoubt(reason: reason, otherPatient: other))
      }
      try await committer.commit(draft)
    }
  }

  private func reasons(_ study: StoreReply) async throws -> [StudyDoubtReason] {
    try await fixture.view(study.studyID).doubts.map(\.reason)
  }

  private func misnaming(_ file: StoreReply) async throws -> Misnaming? {
    try await fixture.listed().first { $0.fileID == file.fileID }?.misnaming
  }

  @Test func aDoubtWithdrawsItsStudyUntilStaffConfirmIt() async throws {
    let study = try await fixture.study(1, of: .anna, into: "research")
    let other = try await fixture.study(2, of: .anna, into: "research")
    try await raise(.refiled, about: study)
    #expect(try await !fixture.isShared(study.fileID))
    #expect(try await fixture.isShared(other.fileID))
    let late = try await fixture.store(slice(9, Person.anna.with([.studyUID: "1.8.1"])))
    #expect(try await !fixture.isShared(late.fileID))
    #expect(try await fixture.doubtful() == [study.patientID])
    #expect(await fixture.daemon.featureStatus().studiesInDoubt == 1)

    #expect(try await !fixture.decide(.acceptStatements, [study.studyID]).hasChanged)
    let confirmed = try await fixture.decide(.confirmStudies, [study.studyID])
    #expect(try await fixture.isShared(study.fileID))
    #expect(try await fixture.doubtful() == [])
    try await raise(.refiled, about: study)
    #expect(try await reasons(study) == [])
    let history = try await fixture.history(.init(commandDigits: confirmed.command.hex))
    #expect(history.contains { $0.change.hasPrefix("a doubt has ended") })

    try await fixture.undo(confirmed.command)
    #expect(try await reasons(study) == [.refiled])
    #expect(try await !fixture.isShared(study.fileID))
  }

  @Test func theStatusSaysIfItCannotCountTheDoubts() async throws {
    fixture.master.fail(MasterCloudMethods.lookup, with: [RPCError(.invalidArgument, "broken")])
    var status = NodeStatusReply(master: "mcs-1")
    await PatientFeature(fixture.owner).describe(in: &status, .background())
    #expect(status.doubtsProblem != "")
  }

  @Test func noDoubtDisplacesAnother() {
    let first = StudyDoubt(reason: .statements, otherPatient: [0])
    let many = (1...UInt8(40)).map { StudyDoubt(reason: .refiled, otherPatient: [$0]) }
    var doubts = StudyDoubts()
    for doubt in [first] + many { doubts.raise(doubt) }
    let named = Array(many.prefix(StudyDoubts.maximumCount))
    #expect(doubts.open == [first] + named + [StudyDoubt(reason: .refiled)])
  }

  @Test func aStudyInDoubtCannotBeShared() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await raise(.takenBack, about: study)
    let refusal = await refusalOf { try await fixture.move(study.studyID, to: "research") }
    #expect(refusal?.message.contains("in doubt") == true)
  }

  @Test func onlyAReviewerWaivesTheProtectionsOfAnImport() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await raise(.unfinishedImport, about: study)
    let clerk = try fixture.called(by: [.uploader], "clerk")
    let refusal = await refusalOf { try await clerk.decide(.confirmStudies, [study.studyID]) }
    #expect(refusal?.code == .permissionDenied)
    let reviewer = try fixture.called(by: [.uploader, .reader], "reviewer")
    #expect(try await reviewer.decide(.confirmStudies, [study.studyID]).hasChanged)
  }

  @Test func aRemovedStudyIsNotListedAndKeepsItsDoubt() async throws {
    let study = try await fixture.study(1, of: .anna)
    try await raise(.refiled, about: study)
    try await fixture.remove(study.studyID)
    #expect(try await fixture.doubtful() == [])
    #expect(await fixture.daemon.featureStatus().studiesInDoubt == 0)
    try await fixture.remove(study.studyID, restores: true)
    #expect(try await fixture.patient(study.studyID).studies.map(\.doubts.count) == [1])
  }

  @Test(arguments: 0..<3) func aDoubtEndsWhenItsStudyIsTheOtherPatients(way: Int) async throws {
    let study = try await fixture.study(1, of: .anna)
    let his = try await fixture.study(2, of: .bernd)
    try await raise(.refiled, about: study, naming: his.patientID)
    let reply: ChangeReply
    switch way {
    case 0: reply = try await fixture.decide(.move, [study.studyID], into: his.patientID)
    case 1: reply = try await fixture.decide(.merge, [study.patientID], into: his.patientID)
    default: reply = try await fixture.decide(.merge, [his.patientID], into: study.patientID)
    }
    #expect(try await reasons(study) == [])
    try await fixture.undo(reply.command)
    #expect(try await reasons(study) == [.refiled])
  }

  @Test func aMovedStudyStaysAtTheSiteUntilItsFilesAreCorrected() async throws {
    try await fixture.study(1, of: .anna)
    let moved = try await fixture.study(2, of: .anna, into: "research")
    let his = try await fixture.study(3, of: .bernd)
    let move = try await fixture.decide(.move, [moved.studyID], into: his.patientID)
    #expect(try await !fixture.isShared(moved.fileID))
    try await fixture.undo(move.command)
    #expect(try await fixture.isShared(moved.fileID))

    try await fixture.decide(.move, [moved.studyID], into: his.patientID)
    let late = try await fixture.store(slice(9, Person.anna.with([.studyUID: "1.8.2"])))
    let corrected = try await fixture.study(2, of: .bernd)
    #expect(try await !fixture.isShared(late.fileID))
    #expect(try await fixture.isShared(corrected.fileID))
  }

  @Test func aSplitHoldsAStudyBackAndAMergeDoesNot() async throws {
    let her = try await fixture.study(1, of: .anna, into: "research")
    let misfiled = try await fixture.study(2, of: .anna, into: "research")
    let married = Person.anna.with([.patientID: "101", .patientName: "Conrad^Anna"])
    let later = try await fixture.study(3, of: married)
    try await fixture.decide(.split, [misfiled.studyID])
    try await fixture.decide(.merge, [her.patientID], into: later.patientID)
    #expect(try await !fixture.isShared(misfiled.fileID))
    #expect(try await fixture.isShared(her.fileID))
    #expect(try await misnaming(her) == .unspecified)
  }

  @Test func oneValueTellsTwoPatientsWithOneIDApart() async throws {
    let own = try await fixture.study(1, of: .anna)
    let twin = try await fixture.study(2, of: Person.anna.with([.patientName: "Albers^Mia"]))
    let mother = try await fixture.study(3, of: Person.anna.with([.birthDate: "19300101"]))
    try await fixture.decide(.move, [twin.studyID, mother.studyID], into: own.patientID)
    #expect(try await misnaming(own) == .unspecified)
    #expect(try await misnaming(twin) == .values)
    #expect(try await misnaming(mother) == .values)
    let corrected = try await fixture.study(2, of: .anna)
    #expect(try await misnaming(corrected) == .unspecified)
    let files = try await fixture.views(twin.studyID).filter { $0.visibleFiles > 0 }
    #expect(files.map(\.common.namesake) == [[]])
  }

  @Test func aJobWithdrawsAStudyThatAnEarlierVersionHasMoved() async throws {
    let moved = try await fixture.study(1, of: .anna, into: "research")
    let his = try await fixture.study(2, of: .bernd, into: "research")
    try await fixture.network.site().change(RowName(.study, moved.studyID), .identify) {
      $0.facts.parent = his.patientID
    }
    #expect(try await fixture.isShared(moved.fileID))
    #expect(try await fixture.pass("moved studies") == 0)
    #expect(try await !fixture.isShared(moved.fileID))
    #expect(try await fixture.isShared(his.fileID))
  }
}
