import Base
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

/// What staff decide about patients, and what an objection covers.
@Suite(.calls, .teardown) struct PatientActTests {
  private let fixture: OwnerFixture
  private let married = Person.anna.with([.patientID: "101", .patientName: "Conrad^Anna"])

  init() throws { fixture = try OwnerFixture() }

  @Test func aMergeKeepsLabelsIDsAndOriginalsAndCanBeUndone() async throws {
    let old = try await fixture.study(1, of: .anna)
    let new = try await fixture.study(2, of: married)
    try await fixture.label(.id(old.patientID), ["smoker": "yes"])
    let original = try await fixture.fetch(old.fileID).file
    let merge = try await fixture.decide(.merge, [old.patientID], into: new.patientID)
    #expect(merge.outcomes[0].ids == [new.patientID] && merge.hasChanged)
    #expect(try await fixture.parents(of: [old, new]) == [new.patientID, new.patientID])
    #expect(try await fixture.labels() == ["smoker=yes", "smoker=yes"])
    #expect(try await fixture.fetch(old.fileID).file == original)
    for name: SubjectTarget.Name in [.id(old.patientID), .patient("100"), .patient("101")] {
      #expect(try await fixture.erasedIDs(name) == [new.patientID])
    }
    let digits = CompletionRequest(digits: String(old.patientID.hex.prefix(12)))
    #expect(try await fixture.ask(ImageOwnerMethods.completeID, digits).ids == [old.patientID])
    let history = try await fixture.history(.init(commandDigits: merge.command.hex))
    #expect(history.contains { $0.change.contains("got the alias 100") })

    let undone = try await fixture.undo(merge.command)
    #expect(undone.entries.allSatisfy { $0.obstacle.isEmpty })
    #expect(try await fixture.parents(of: [old, new]) == [old.patientID, new.patientID])
    #expect(try await fixture.labels() == ["smoker=yes", ""])
    #expect(try await fixture.erasedIDs(.patient("100")) == [old.patientID])
    #expect(try await fixture.erasedIDs(.id(new.patientID)) == [new.patientID])
  }

  @Test func aStudyThatHasJoinedByAnUndoneMergeIsInDoubt() async throws {
    let old = try await fixture.study(1, of: .anna)
    let new = try await fixture.study(2, of: married)
    let merge = try await fixture.decide(.merge, [old.patientID], into: new.patientID)
    let late = try await fixture.study(3, of: .anna, otherID: "INSURED-1")
    #expect(late.patientID == new.patientID)
    try await fixture.undo(merge.command)
    #expect(try await fixture.parents(of: [old, late]) == [old.patientID, new.patientID])
    #expect(await fixture.isErasureRefused(.id(new.patientID)))
    try await fixture.decide(.move, [late.studyID], into: old.patientID)
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.erasedIDs(.patient("100")) == [old.patientID])
  }

  @Test func aRenamedNewbornIsProposedAndThenOnePerson() async throws {
    let baby: Person = [.patientID: "7", .patientName: "Albers^Baby", .birthDate: "20260301"]
    let lena = baby.with([.patientName: "Albers^Lena"])
    let first = try await fixture.study(1, of: baby)
    let second = try await fixture.study(2, of: lena)
    #expect(try await fixture.doubtful() == [first.patientID, second.patientID])
    try await fixture.decide(.merge, [first.patientID], into: second.patientID)
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.study(3, of: baby).patientID == second.patientID)
    #expect(try await fixture.study(4, of: lena).patientID == second.patientID)
  }

  @Test func aMergeOfDiagnosesFromDifferentSourcesChangesNothing() async throws {
    let old = try await fixture.study(1, of: .anna)
    let new = try await fixture.study(2, of: married)
    try await fixture.label(.id(old.patientID), ["diagnosis": "C50", "diagnosis_source": "report"])
    try await fixture.label(.id(new.patientID), ["diagnosis": "D24"])
    let refusal = await refusalOf {
      try await fixture.decide(.merge, [old.patientID], into: new.patientID)
    }
    #expect(refusal?.reason == .unusableLabels)
    #expect(try await fixture.parents(of: [old, new]) == [old.patientID, new.patientID])
  }

  @Test func aMergeThatIsCutOffCoversThePersonAndIsCompleted() async throws {
    var studies: [StoreReply] = []
    for number in 1...3 { studies.append(try await fixture.study(number, of: .anna)) }
    let new = try await fixture.study(4, of: married)
    try await fixture.withhold("101")
    let source = try #require(PatientID(studies[0].patientID))
    let target = try #require(PatientID(new.patientID))
    // Only the first commit is made, with one study.
    let committer = Committer(.identify, at: fixture.owner, .background())
    try await committer.attempting { draft in
      let register = PatientRegister(draft)
      try await register.loadObjects(of: [source, target])
      try await PatientMerge(register: register, studiesAtOnce: 1).merge(source, into: target)
      draft.patients.merged = []
      try await committer.commit(draft)
    }
    #expect(try await Set(fixture.parents(of: studies)) == [source.bytes, target.bytes])
    #expect(try await fixture.areWithheld(studies) == [true, true, true])
    #expect(try await fixture.listed(.id(target.bytes)).count == 4)
    #expect(try await fixture.patient(source.bytes).studies.count == 4)

    #expect(try await fixture.pass("patients") == 0)
    #expect(try await Set(fixture.parents(of: studies)) == [target.bytes])
    try await fixture.undo(committer.command.id.bytes)
    #expect(try await Set(fixture.parents(of: studies)) == [source.bytes])
  }

  @Test(arguments: [true, false]) func aMergeMissesNoConcurrentUpload(isFirst: Bool) async throws {
    let old = try await fixture.study(1, of: .anna)
    let new = try await fixture.study(2, of: married)
    let merge: @Sendable () async throws -> Void = { [fixture] in
      try await fixture.decide(.merge, [old.patientID], into: new.patientID)
    }
    let upload: @Sendable () async throws -> Void = { [fixture] in
      try await fixture.study(3, of: .anna)
    }
    if isFirst {
      try await fixture.race(at: MasterCloudMethods.putObject, upload, with: merge)
    } else {
      try await fixture.race(at: MasterCloudMethods.commit, merge, with: upload)
    }
    #expect(
      try await fixture.listed().map(\.patientID) == Array(repeating: new.patientID, count: 3))
  }

  @Test func aSplitMakesAStrangerAndIsNotRepeated() async throws {
    let her = try await fixture.study(1, of: Person.anna.with([.patientName: ""]))
    let other = try await fixture.study(2, of: .anna)
    let command = CommandID(marking: [UInt8](repeating: 7, count: 16)).bytes
    let split = try await fixture.decide(.split, [other.studyID], command: command)
    let id = split.outcomes[0].ids[0]
    let again = try await fixture.decide(.split, [other.studyID], command: command)
    #expect(again.outcomes[0].ids == [id] && again.hasChanged)
    #expect(try await fixture.parents(of: [her, other]) == [her.patientID, id])
    #expect(try await fixture.patient(her.patientID).record?.aliases.map(\.name) == [""])
    #expect(try await fixture.doubtful() == [])
    #expect(await fixture.isErasureRefused(.patient("100")))
    #expect(try await fixture.erasedIDs(.id(id)) == [id])
    #expect(await refusalOf { try await fixture.decide(.split, [her.studyID]) } != nil)

    try await fixture.undo(command)
    #expect(try await fixture.erasedIDs(.patient("100")) == [her.patientID])
    #expect(try await fixture.patient(her.patientID).studies.count == 2)
  }

  @Test func aMovedStudyStaysWithItsPatient() async throws {
    let her = try await fixture.study(1, of: .anna)
    let misfiled = try await fixture.study(2, of: .anna)
    let him = try await fixture.study(3, of: .bernd)
    let move = try await fixture.decide(.move, [misfiled.studyID], into: him.patientID)
    #expect(move.outcomes[0].counts?.studies == 1)
    // The PACS does not know of the move.
    let late = try await fixture.store(slice(9, Person.anna.with([.studyUID: "1.8.2"])))
    #expect(late.patientID == him.patientID)
    let renamed = try await fixture.study(2, of: Person.anna.with([.patientName: "Conrad^Anna"]))
    #expect(renamed.patientID == him.patientID)
    #expect(try await fixture.listed(.patient("100")).map(\.fileID) == [her.fileID])
    #expect(try await fixture.patient(him.patientID).record?.patientIDs == ["200"])
    let request = ListEntriesRequest(withStoredLabels: true)
    let former = try await fixture.pages(request).joined().filter(\.namesFormerPatient)
    #expect(former.map(\.studyID) == [misfiled.studyID, misfiled.studyID])

    try await fixture.undo(move.command)
    #expect(try await fixture.parents(of: [misfiled]) == [her.patientID])
  }

  @Test func aMoveLosesNoLabelsOfAPatient() async throws {
    let her = try await fixture.study(1, of: .anna)
    let him = try await fixture.study(2, of: .bernd)
    try await fixture.label(.id(her.patientID), ["smoker": "yes"])
    let refusal = await refusalOf {
      try await fixture.decide(.move, [her.studyID], into: him.patientID)
    }
    #expect(refusal?.code == .failedPrecondition)
    #expect(try await fixture.labels() == ["smoker=yes", ""])
  }

  @Test func aResultFindsItsPatientAmongTwoWithOneID() async throws {
    try await fixture.study(1, of: Person.anna.with([.issuer: "OWN"]))
    try await fixture.study(2, of: Person.bernd.with([.patientID: "100", .issuer: "SEASIDE"]))
    let target = SubjectTarget(
      name: .patient("100"), patientIDs: ["100"], described: .init(issuers: ["SEASIDE"]))
    let change = LabelChange(target: target, labels: .init(["diagnosis": "C61"]))
    _ = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
    #expect(try await fixture.labels() == ["", "diagnosis=C61"])
  }

  @Test func anOfficerSeesAPatientOnlyByAnID() async throws {
    let her = try await fixture.study(1, of: .anna)
    let officer = try fixture.called(by: .officer, "olga")
    let report = try await officer.patient(her.studyID)
    #expect(report.record?.aliases.map(\.name) == ["Albers^Anna"])
    #expect(report.studies.map(\.accession) == ["A1"])
    #expect(
      await refusalOf { _ = try await officer.patients(.patient("100")) }?.code == .permissionDenied
    )
    #expect(await refusalOf { _ = try await officer.doubtful() }?.code == .permissionDenied)
  }

  // MARK: Objections

  @Test func aMergeExtendsAnObjectionAndNoUndoEndsIt() async throws {
    let old = try await fixture.study(1, of: .anna, into: "research")
    let new = try await fixture.study(2, of: married)
    try await fixture.withhold("101")
    let merge = try await fixture.decide(.merge, [old.patientID], into: new.patientID)
    #expect(try await fixture.areWithheld([old, new]) == [true, true])
    let question = ExclusionQuestion(patients: ["100", "200"].map { Array($0.utf8) })
    let answers = try await fixture.called(by: .participant, "participant-1").client.replies(
      ImageOwnerMethods.checkExclusions, question)
    #expect(answers.first?.excluded == [true, false])
    try await fixture.undo(merge.command)
    #expect(try await fixture.areWithheld([old, new]) == [true, true])
    try await fixture.withhold("100", false)
    #expect(try await fixture.areWithheld([old, new]) == [false, true])
    #expect(try await !fixture.isShared(old.fileID))
  }

  @Test func anObjectionCoversCandidatesThatArriveLater() async throws {
    let her = try await fixture.study(1, of: .anna)
    let known = try await fixture.study(2, of: Person.anna.with([.patientID: "102"]))
    let him = try await fixture.study(3, of: .bernd)
    try await fixture.withhold(id: her.patientID)
    let later = try await fixture.study(4, of: married, otherID: "100", into: "research")
    #expect(try await fixture.areWithheld([her, known, him, later]) == [true, true, false, true])
    try await fixture.decide(.confirm, [her.patientID, known.patientID])
    try await fixture.withhold(id: her.patientID, false)
    #expect(try await fixture.areWithheld([her, known, later]) == [false, true, true])
  }

  @Test func anObjectionAndItsReleaseCoverAllIDsOfAPerson() async throws {
    let old = try await fixture.study(1, of: .anna)
    let new = try await fixture.study(2, of: married)
    let unnamed = try await fixture.study(3, of: [.patientID: ""])
    try await fixture.decide(.merge, [old.patientID, unnamed.patientID], into: new.patientID)
    #expect(try await fixture.withhold("100").files == 3)
    #expect(try await fixture.areWithheld([old, new, unnamed]) == [true, true, true])
    try await fixture.withhold("101", false)
    #expect(try await fixture.areWithheld([old, new, unnamed]) == [false, false, false])
  }

  @Test func anObjectionMissesNoConcurrentMerge() async throws {
    let old = try await fixture.study(1, of: .anna)
    let new = try await fixture.study(2, of: married)
    try await fixture.race(at: MasterCloudMethods.commit) { [fixture] in
      try await fixture.withhold("101")
    } with: {
      try await fixture.decide(.merge, [old.patientID], into: new.patientID)
    }
    #expect(try await fixture.areWithheld([old, new]) == [true, true])
  }

  // MARK: Format 1

  @Test func peopleWhomFormatOneHasConfusedAreProposedForASplit() async throws {
    let her = try await fixture.studyInFormatOne(1, of: Person.anna.with([.issuer: "OWN"]))
    try await fixture.studyInFormatOne(2, of: .anna)
    let other = try await fixture.studyInFormatOne(3, of: Person.anna.with([.issuer: "SEASIDE"]))
    #expect(other.patientID == her.patientID)
    #expect(try await fixture.doubts(of: her.patientID) == [.mixed])
    #expect(try await fixture.pass("patients") == 0)
    #expect(try await fixture.doubtful() == [her.patientID])
    #expect(await fixture.isErasureRefused(.id(her.patientID)))
    let proposal = try #require(await fixture.patient(her.patientID).record?.doubts.first)
    #expect(proposal.studyIDs.count == 1)
    let id = try await fixture.decide(.split, [other.studyID]).outcomes[0].ids[0]
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.erasedIDs(.id(her.patientID)) == [her.patientID])
    #expect(try await fixture.study(4, of: Person.anna.with([.issuer: "SEASIDE"])).patientID == id)
  }

  @Test(arguments: [[.patientID: "101"], [.birthDate: "19580717"]] as [Person])
  func anErasureAdoptsTheHalvesOfFormatOne(correction: Person) async throws {
    let old = try await fixture.studyInFormatOne(1, of: .anna)
    let new = try await fixture.studyInFormatOne(2, of: Person.anna.with(correction))
    // A corrected study has kept the consent of its former Patient ID.
    let former = try fixture.owner.naming.consentToken("100").bytes
    try await fixture.network.site().change(RowName(.study, new.studyID), .store) {
      if !$0.facts.consents.contains(former) { $0.facts.consents.append(former) }
    }
    #expect(await fixture.isErasureRefused(.id(new.patientID)))
    #expect(try await fixture.doubtful() == [old.patientID, new.patientID])
  }

  @Test func aStrangerWhoseStudyIsErasedLeavesTheRow() async throws {
    let her = try await fixture.studyInFormatOne(1, of: .anna)
    let other = try await fixture.studyInFormatOne(
      2, of: Person.anna.with([.patientName: "Brandt^Berta"]))
    try await fixture.pass("patients")
    try await fixture.network.erase([other.studyID])
    try await fixture.pass("proposed splits")
    let record = try await fixture.view(her.fileID).values(PatientRecord.self).first
    #expect(record?.aliases.map(\.name) == ["Albers^Anna"] && record?.doubts == [])
    #expect(try await fixture.study(3, of: .anna).patientID == her.patientID)
  }

  @Test func anUploadAdoptsAPatientOfFormatOne() async throws {
    let her = try await fixture.studyInFormatOne(1, of: Person.anna.with([.issuer: "OWN"]))
    let picture = try await fixture.storeInFormatOne(
      TestImages.png(), labels: [Label(key: "patient", value: "100")])
    let ids = try await fixture.erasedIDs(.patient("100"))
    #expect(Set(ids) == [her.patientID, picture.patientID])
    let him = try await fixture.studyInFormatOne(2, of: Person.bernd.with([.issuer: "OWN"]))
    try await fixture.remove(him.studyID)
    let stranger = try await fixture.study(3, of: Person.bernd.with([.issuer: "SEASIDE"]))
    #expect(stranger.patientID != him.patientID)
    #expect(
      try await fixture.study(4, of: Person.bernd.with([.issuer: "OWN"])).patientID == him.patientID
    )
  }
}
