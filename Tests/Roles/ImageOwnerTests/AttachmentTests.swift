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

/// What is attached to pictures goes where the table says.
@Suite(.calls, .teardown) struct AttachmentTests {
  /// Notes the events for which the owner asks it to carry labels.
  private struct Witness: AttachmentCarrier {
    let events = Locked<Set<StudyEvent>>([])
    var attachments: [StudyAttachment] { [.label] }

    func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
      async throws
    {
      events.withLock { $0.formUnion(passages.map(\.event)) }
    }

    func take() -> Set<StudyEvent> { events.withLock { exchange(&$0, with: []) } }
  }

  private let fixture: OwnerFixture
  private let witness = Witness()
  private let list = RowName(.list, [UInt8](repeating: 1, count: 16))
  private static let newUIDs: Person = [.studyUID: "1.9.1", .seriesUID: "1.9.2"]

  init() throws {
    fixture = try OwnerFixture()
    fixture.owner.add(carriers: [witness])
  }

  private func lastCommand() async throws -> [UInt8] {
    try #require(await fixture.history().last).command
  }

  private func save(_ files: [[UInt8]]) async throws {
    let entries = files.map { CaseListEntry(fileID: $0, note: "a tear") }
    let value = CaseList(listID: list.id, name: "course", entries: entries).encoded()
    try await fixture.network.site().change(list, .edit) { $0.content.value = value }
  }

  private func saved() async throws -> [[UInt8]] {
    let row = try await fixture.network.site().row(list)
    let entries = try CaseList(decoding: row.content.value).entries
    #expect(entries.allSatisfy { $0.note == "a tear" })
    return entries.map(\.fileID)
  }

  @Test func eachAttachmentThatMustMoveHasACarrier() throws {
    let carried = Set(try OwnerFixture().owner.carriers.flatMap(\.attachments))
    // The check of pixels finds these by the picture.
    let foundByPicture: Set<StudyAttachment> = [.block, .box, .release]
    for attachment in StudyAttachment.allCases where !foundByPicture.contains(attachment) {
      // A merge changes no id of a study, a series or a file.
      let fates = [StudyEvent.correction, .otherPerson].map { attachment.fate(at: $0) }
      let moves = fates.contains { $0.goesWithPictures || $0 == .staysWithPerson }
      #expect(carried.contains(attachment) == moves, "\(attachment)")
    }
  }

  @Test(
    arguments: [
      ([.accession: "B"], false), ([.patientName: "Alberts^Anna"], false),
      ([.patientName: "Albers^Ana"], false), ([.birthDate: "19580741"], false),
      ([.patientID: "101"], false), ([.patientName: "Albers^Berta"], true), (Person.bernd, true),
    ] as [(Person, Bool)], [1, 2])
  func onlyAnotherPersonIsOne(correction: (Person, Bool), studies: Int) async throws {
    for number in 1...studies { try await fixture.study(number, of: .anna) }
    #expect(witness.take() == [])
    let corrected = Person.anna.with([.studyUID: "1.8.1", .accession: "A1"]).with(correction.0)
    try await fixture.store(slice(1, corrected))
    let events = witness.take()
    #expect(!events.isEmpty && events.contains(.otherPerson) == correction.1)
  }

  @Test func aSlipBetweenTwoStoredPatientsMayBeATwin() async throws {
    let hanna = Person.anna.with([.patientName: "Albers^Hanna"])
    for number in 1...3 { try await fixture.study(number, of: .anna) }
    // The second study joins a patient who has only corrected ones.
    for number in 1...2 { try await fixture.study(number, of: hanna) }
    #expect(witness.take() == [.correction])
    try await fixture.study(4, of: hanna)
    try await fixture.study(5, of: .anna)
    try await fixture.study(3, of: hanna)
    #expect(witness.take() == [.otherPerson])
  }

  @Test func aFirstPatientAndAnIdentificationAreCorrections() async throws {
    let picture = try await fixture.store(TestImages.png()).fileID
    try await fixture.label(.id(picture), ["patient": "7"])
    #expect(witness.take() == [.correction])
    try await fixture.label(.id(picture), ["patient": "8"])
    #expect(witness.take() == [.otherPerson])

    let anna = try await fixture.study(1, of: .anna)
    let unknown = try await fixture.study(2, of: [.patientID: "TRAUMA", .patientName: "Doe^Jane"])
    let move = try await fixture.decide(.move, [unknown.studyID], into: anna.patientID)
    try await fixture.undo(move.command)
    #expect(witness.take() == [.correction])
  }

  @Test func aMergeAndItsUndoBringNoStrangerButAMoveDoes() async throws {
    let anna = try await fixture.study(1, of: .anna)
    let bernd = try await fixture.study(2, of: .bernd)
    let merge = try await fixture.decide(.merge, [anna.patientID], into: bernd.patientID)
    try await fixture.undo(merge.command)
    #expect(witness.take() == [.merge])
    try await fixture.decide(.move, [anna.studyID], into: bernd.patientID)
    #expect(witness.take() == [.otherPerson])
  }

  @Test func theLabelsOfPicturesFollowToAnotherPersonUnderNewUIDs() async throws {
    let old = try await fixture.store(slice(1, .anna))
    try await fixture.label(.id(old.studyID), ["contrast": "yes", "diagnosis": "C71"])
    try await fixture.label(.id(old.seriesID), ["motion": "no"])
    try await fixture.store(slice(1, Person.bernd.with(Self.newUIDs)))
    #expect(try await fixture.labels() == ["contrast=yes motion=no"])
  }

  @Test func picturesThatJoinAStudyKeepTheirLabelsAndGiveItNone() async throws {
    let old = try await fixture.store(slice(1, .anna))
    try await fixture.label(.id(old.studyID), ["contrast": "yes"])
    try await fixture.store(slice(2, Person.anna.with(Self.newUIDs)))
    try await fixture.store(slice(1, Person.anna.with(Self.newUIDs)))
    #expect(try await fixture.labels() == ["contrast=yes", ""])
  }

  @Test(arguments: [true, false])
  func aCopyThatReturnsGetsWhatWasAttachedSince(byUndo: Bool) async throws {
    let old = try await fixture.store(slice(1, .anna), into: "research")
    let new = try await fixture.store(slice(1, Person.bernd.with(Self.newUIDs)))
    let correction = try await lastCommand()
    try await fixture.label(.id(new.studyID), ["contrast": "yes"])
    try await fixture.withhold("200")
    if byUndo {
      try await fixture.undo(correction)
    } else {
      try await fixture.remove(old.fileID, restores: true)
    }
    #expect(try await fixture.labels() == ["contrast=yes"])
    #expect(try await fixture.areWithheld([old]) == [true])
    #expect(try await !fixture.isShared(old.fileID))
  }

  @Test func aDoubtFollowsToNewUIDs() async throws {
    let old = try await fixture.store(slice(1, .anna))
    let committer = Committer(.derive, at: fixture.owner, .background())
    let study = try StudyID(received: old.studyID)
    try await committer.attempting { draft in
      try await draft.load([old.studyID], .samples)
      try await draft.editDoubts(of: study) { $0.raise(StudyDoubt(reason: .takenBack)) }
      try await committer.commit(draft)
    }
    let new = try await fixture.store(slice(1, Person.anna.with(Self.newUIDs)))
    let doubts = try await fixture.view(new.fileID).values(StudyDoubts.self)
    #expect(doubts.flatMap(\.open).map(\.reason) == [.takenBack])
  }

  @Test func anEntryOfAListFollowsItsInstance() async throws {
    let first = try await fixture.store(slice(1, .anna)).fileID
    let other = try await fixture.store(slice(2, .anna)).fileID
    try await save([first, other])
    let second = try await fixture.store(slice(1, Person.anna.with([.accession: "B"]))).fileID
    #expect(try await saved() == [second, other])
    let third = try await fixture.store(slice(1, Person.bernd.with(Self.newUIDs))).fileID
    #expect(try await saved() == [third, other])
    try await fixture.undo(lastCommand())
    #expect(try await saved() == [second, other])
    try await fixture.remove(other)
    let redrawn = try await fixture.store(slice(2, shade: 2, .anna)).fileID
    #expect(try await saved() == [second, redrawn])
  }

  @Test func anEditOfAListIsUndoneAfterAnEntryHasFollowed() async throws {
    let first = try await fixture.store(slice(1, .anna)).fileID
    let other = try await fixture.store(slice(2, .anna)).fileID
    try await save([first])
    try await save([first, other])
    let edit = try await fixture.network.site().row(list).command?.bytes ?? []
    let second = try await fixture.store(slice(1, Person.anna.with([.accession: "B"]))).fileID
    try await fixture.undo(edit)
    #expect(try await saved() == [second])
  }

  @Test(arguments: [true, false])
  func aListOfAnEarlierVersionGetsItsCorrectedCasesBack(hasExpired: Bool) async throws {
    let old = try await fixture.store(slice(1, .anna)).fileID
    let new = try await fixture.store(slice(1, Person.anna.with(Self.newUIDs))).fileID
    try await save([old])
    if hasExpired {
      fixture.master.alter(MasterCloudMethods.lookup) { reply in
        reply.records.removeAll { record in record.files.contains { $0.fileID == old } }
      }
    }
    try await fixture.pass("list entries")
    #expect(try await saved() == [new])
  }
}
