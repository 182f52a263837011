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

/// Announced merges of which one side or both have no pictures yet.
@Suite(.calls, .teardown) struct WaitingMergeTests {
  private let fixture: OwnerFixture
  private let emergency: Person = [.patientID: "ER-0815", .patientName: "Unknown^Man"]
  private let last = Person.bernd.with([.patientID: "300"])

  init() throws { fixture = try OwnerFixture() }

  @Test func theFormerPatientGetsTheSurvivorsValues() async throws {
    let study = try await fixture.study(1, of: emergency)
    #expect(try await fixture.announce(.merge("ER-0815", into: .bernd)).results == [.applied])
    #expect(try await fixture.names(of: study) == ["200 Brandt^Bernd", "ER-0815 Unknown^Man"])
    #expect(try await fixture.study(2, of: .bernd).patientID == study.patientID)
  }

  @Test func laterPicturesUnderTheFormerIDJoinUnlessTheyConflict() async throws {
    let known = try await fixture.study(1, of: .bernd)
    try await fixture.withhold("ER-0815")
    #expect(try await fixture.announce(.merge("ER-0815", into: .bernd)).results == [.applied])
    #expect(try await fixture.areWithheld([known]) == [true])
    #expect(try await fixture.study(2, of: emergency).patientID == known.patientID)
    #expect(try await fixture.doubtful() == [])
    let woman = try await fixture.study(3, of: .anna.with([.patientID: "ER-0815"]))
    #expect(try await fixture.doubtful() == [known.patientID, woman.patientID])
  }

  @Test(arguments: [[0, 1, 2], [2, 0, 1], [1, 2, 0]])
  func aChainWaitsForPicturesUnderAnyOfItsIDs(order: [Int]) async throws {
    let reply = try await fixture.announce(
      .merge("ER-0815", into: .bernd), .renumber("200", to: last, at: 2))
    #expect(reply.results == [.waiting, .waiting])
    var studies: [StoreReply] = []
    for at in order {
      studies.append(try await fixture.study(at + 1, of: [emergency, .bernd, last][at]))
    }
    #expect(Set(try await fixture.parents(of: studies)).count == 1)
    #expect(try await fixture.names(of: studies[0]).first == "300 Brandt^Bernd")
    #expect(try await fixture.doubtful() == [])
  }

  @Test func aWaitingMergeFollowsALaterName() async throws {
    let merge = PatientAnnouncement.merge("ER-0815", into: .bernd)
    let renamed = Person.bernd.with([.patientName: "Conrad^Bernd"])
    let reply = try await fixture.announce(merge, .update(renamed, at: 2), merge)
    #expect(reply.results == [.waiting, .ignored, .waiting])
    let study = try await fixture.study(1, of: emergency)
    #expect(try await fixture.names(of: study).first == "200 Conrad^Bernd")
  }

  @Test func theUndoOfALaterNameKeepsTheWaitingMerge() async throws {
    try await fixture.announce(.merge("ER-0815", into: .bernd))
    let renamed = Person.bernd.with([.patientName: "Conrad^Bernd"])
    try await fixture.undo(fixture.announce(.update(renamed, at: 2)).command)
    let study = try await fixture.study(1, of: emergency)
    #expect(try await fixture.names(of: study).first == "200 Brandt^Bernd")
  }

  @Test func aResendDoesNotBringAnUndoneMergeBack() async throws {
    let merge = PatientAnnouncement.merge("ER-0815", into: .bernd)
    try await fixture.undo(fixture.announce(merge).command)
    #expect(try await fixture.announce(merge).results == [.unchanged])
    let study = try await fixture.study(1, of: emergency)
    #expect(try await fixture.announce(merge).results == [.unchanged])
    #expect(try await fixture.names(of: study) == ["ER-0815 Unknown^Man"])
  }

  @Test func aWaitingMergeDoesNotTakeTheNextEmergency() async throws {
    try await fixture.announce(.merge("ER-0815", into: .bernd))
    let study = try await fixture.study(1, of: emergency.with([.studyDate: "20231201"]))
    #expect(try await fixture.names(of: study) == ["ER-0815 Unknown^Man"])
    #expect(try await fixture.doubtful() == [study.patientID])
  }

  @Test func anObjectionFollowsBeforeAnyPictureExists() async throws {
    try await fixture.withhold("ER-0815")
    try await fixture.announce(.merge("ER-0815", into: .bernd))
    let ids = try await fixture.client.replies(ImageOwnerMethods.listObjections, Empty())
    #expect(ids.flatMap(\.patients).sorted() == ["200", "ER-0815"])
  }

  @Test func nothingBringsAnErasedPatientBack() async throws {
    let erased = try await fixture.study(1, of: .anna)
    let subjects = try await fixture.ask(
      ImageOwnerMethods.findErasureSubjects, SubjectTarget(name: .id(erased.patientID)))
    _ = try await fixture.network.carryOut(
      ErasureOrder(
        subjectIDs: subjects.subjectIDs, orderedAtMilliseconds: 1_600_000_000_000,
        patients: subjects.erasedPatients))
    let stored = try await fixture.study(2, of: .anna.with([.patientID: "102"]))
    let reply = try await fixture.announce(
      .update(.anna), .renumber("100", to: .anna.with([.patientID: "101"])),
      .merge("100", into: .anna.with([.patientID: "102"])), .merge("102", into: .anna, at: 2))
    #expect(reply.results == [.ignored, .ignored, .unchanged, .unspecified])
    #expect(try await fixture.names(of: stored) == ["102 Albers^Anna"])
  }

  @Test func anImportKeepsValuesTimesAndWaitingMerges() async throws {
    try await fixture.study(1, of: .anna)
    let married = Person.anna.with([.patientName: "Conrad^Anna"])
    try await fixture.announce(
      .update(.anna, at: 5), .update(married, at: 5), .merge("ER-0815", into: .bernd))
    let exported = try await fixture.pages(.init(withStoredLabels: true))
    let record = try #require(exported.first?.first?.patient)
    let file = sha256(slice(1, Person.anna.with([.studyUID: "1.8.1", .accession: "A1"])).file())
    var items = try await fixture.called(by: [.uploader, .admin], "ada").client
      .replies(ImageOwnerMethods.exportAttachments, Empty()).flatMap(\.items)
    for at in items.indices where !items[at].subjects.isEmpty { items[at].subjects = [file] }
    items.append(Carried(subjects: [file], value: .announcedValues(record)))

    let other = try OwnerFixture()
    let study = try await other.study(1, of: .anna)
    let reply = try await other.called(by: [.uploader, .admin], "ada")
      .ask(ImageOwnerMethods.importAttachments, CarriedImport(items: items))
    #expect(reply.outcomes.allSatisfy { $0.failure == nil })
    let replay = try await other.announce(.update(.anna, at: 4), .update(.anna, at: 5))
    #expect(replay.results == [.unchanged, .unchanged])
    #expect(try await other.names(of: study) == ["100 Conrad^Anna", "100 Albers^Anna"])
    let late = try await other.study(2, of: emergency)
    #expect(try await other.names(of: late).first == "200 Brandt^Bernd")
  }
}
