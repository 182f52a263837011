import Base
import Cases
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

@testable import OwnerCore

/// Which arriving study joins which person.
@Suite(.calls, .teardown) struct PatientMatchTests {
  private let fixture: OwnerFixture

  init() throws { fixture = try OwnerFixture() }

  @Test(arguments: [
    "TRAUMA", "Trauma 2", "TRAUMA-A", "NOTFALL01", "John Doe", "DOE^JANE", "Unknown Male", "BABY",
    "ANONYMOUS", "0000",
  ])
  func aPlaceholderNamesNobody(id: String) { #expect(PatientTraits.id(from: id) == "") }

  @Test(arguments: ["TRAUMA-2026-0412", "ANON001", "PATIENT7", "P-1", "T1", "ID 12"])
  func anIDWithANumberOfItsOwnNamesAPatient(id: String) {
    #expect(PatientTraits.id(from: id) == id)
  }

  @Test(
    arguments: [
      [:], [.issuer: ""], [.birthDate: ""], [.patientName: "ALBERS^A", .sex: "O"],
      [.patientName: "", .birthDate: "19000101", .issuer: "own"],
    ] as [Person])
  func aStudyJoinsIfNothingSpeaksAgainstIt(changes: Person) async throws {
    let her = Person.anna.with([.issuer: "OWN"])
    let first = try await fixture.study(1, of: her.with(changes))
    #expect(try await fixture.study(2, of: her).patientID == first.patientID)
    let report = try await fixture.patient(first.patientID)
    #expect(report.record?.aliases.map(\.birthDate) == ["19580714"])
    #expect(report.record?.aliases.map(\.name) == ["Albers^Anna"])
    #expect(report.studies.count == 2)
    #expect(try await fixture.doubtful() == [])
  }

  @Test(
    arguments: [
      ([.patientName: "Brandt^Berta"], .sameID), ([.sex: "M"], .sameID),
      ([.birthDate: "19580717"], .sameID), ([.patientID: "101"], .sameName),
      ([.issuer: "SEASIDE"], .sameName), ([.issuer: "SEASIDE", .patientName: "Brandt^Berta"], nil),
      ([.patientID: "101", .patientName: "Albers^Berta"], nil),
    ] as [(Person, DoubtReason?)])
  func aDifferenceBeginsAnotherPatient(changes: Person, reason: DoubtReason?) async throws {
    let her = Person.anna.with([.issuer: "OWN"])
    let first = try await fixture.study(1, of: her)
    let second = try await fixture.study(2, of: her.with(changes))
    #expect(first.patientID != second.patientID)
    for study in [first, second] {
      #expect(try await fixture.doubts(of: study.patientID) == (reason.map { [$0] } ?? []))
      #expect(await fixture.isErasureRefused(.id(study.patientID)) == (reason != nil))
    }
    #expect(try await fixture.study(3, of: her.with(changes)).patientID == second.patientID)
    #expect(try await fixture.study(4, of: her).patientID == first.patientID)
  }

  @Test func emergenciesUnderOnePlaceholderStayApart() async throws {
    let unknown: Person = [.patientID: "TRAUMA", .patientName: "Doe^John", .birthDate: "19000101"]
    let first = try await fixture.study(1, of: unknown)
    let second = try await fixture.study(2, of: unknown)
    #expect(first.patientID != second.patientID)
    #expect(try await fixture.doubtful() == [])
    #expect(await fixture.isErasureRefused(.patient("TRAUMA")))
    #expect(try await fixture.erasedIDs(.id(first.patientID)) == [first.patientID])
    try await fixture.withhold(id: first.patientID)
    #expect(try await fixture.areWithheld([first, second]) == [true, false])
  }

  @Test func aPictureJoinsOnlyAnIDThatOnePatientHas() async throws {
    let her = try await fixture.study(1, of: .anna)
    let label = [Label(key: "patient", value: "100")]
    #expect(try await fixture.store(TestImages.png(), labels: label).patientID == her.patientID)
    let him = try await fixture.study(2, of: Person.bernd.with([.patientID: "100"]))
    let picture = try await fixture.store(TestImages.png(2))
    try await fixture.label(.id(picture.fileID), ["patient": "100"])
    let waiting = try await fixture.patient(picture.fileID)
    let candidates = waiting.record?.doubts.map(\.otherPatient) ?? []
    #expect(Set(candidates) == [her.patientID, him.patientID])
  }

  @Test(arguments: [true, false]) func otherPatientIDsOnlyPropose(comeFirst: Bool) async throws {
    let married = Person.anna.with([.patientID: "101", .patientName: "Conrad^Anna"])
    if comeFirst { try await fixture.study(2, of: married, otherID: "100") }
    let first = try await fixture.study(1, of: .anna)
    let second = try await fixture.study(2, of: married, otherID: "100")
    #expect(try await fixture.doubts(of: first.patientID) == [.otherPatientIDs])
    #expect(await fixture.isErasureRefused(.id(second.patientID)))
    try await fixture.decide(.confirm, [first.patientID, second.patientID])
    try await fixture.study(3, of: married.with([.issuer: "OWN"]), otherID: "100")
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.erasedIDs(.patient("100")) == [first.patientID])
    try await fixture.withhold(id: second.patientID)
    #expect(try await fixture.areWithheld([first, second]) == [false, true])
  }

  @Test func anOtherPatientIDFindsAndWithholdsButNeverErases() async throws {
    try await fixture.withhold("OLD")
    let her = try await fixture.study(1, of: .anna, otherID: "OLD")
    #expect(her.withheld)
    #expect(try await fixture.patients(.patient("OLD")).map(\.patientID) == [her.patientID])
    #expect(await fixture.isErasureRefused(.patient("OLD")))
  }

  @Test(
    arguments: [
      [.patientName: "Brandt^Bernd", .sex: "M"], [.patientName: "Brandt^Berta", .birthDate: ""],
    ] as [Person])
  func aStoredStudyTakesNoFileOfAnotherPerson(changes: Person) async throws {
    try await fixture.store(slice(1, .anna))
    let refusal = await fixture.refusal(slice(2, Person.anna.with(changes)).file())
    #expect(refusal?.reason == .severalPatients)
    #expect(refusal?.message.contains("Brandt") == false)
    try await fixture.store(slice(3, Person.anna.with([.patientName: "Albers^Ana"])))
  }

  @Test func aUsualUploadNeedsOneLookup() async throws {
    try await fixture.study(1, of: .anna, otherID: "INSURED-1")
    try await fixture.study(2, of: .anna, otherID: "INSURED-1")
    try await fixture.study(3, of: .bernd)
    // An owner's first change also asks for the cluster's level.
    #expect(fixture.master.calls(MasterCloudMethods.lookup) == 4)
    #expect(fixture.master.calls(MasterCloudMethods.putObject) == 3)
    #expect(fixture.master.allCalls == 7)
  }

  @Test(arguments: [[:], [.sex: "M"], [.birthDate: "19911120"]] as [Person])
  func concurrentUploadsEndAsConsecutiveOnes(changes: Person) async throws {
    try await fixture.race(at: MasterCloudMethods.putObject) { [fixture] in
      try await fixture.study(1, of: .anna)
    } with: {
      try await fixture.study(2, of: Person.anna.with(changes))
    }
    #expect(try await fixture.patients(.patient("100")).count == (changes.isEmpty ? 1 : 2))
    #expect(try await fixture.doubtful().count == (changes.isEmpty ? 0 : 2))
  }

  @Test func anIDThatManyPeopleShareStaysCheap() async throws {
    func person(_ number: Int) -> Person { Person.anna.with([.patientName: "Case^\(number)"]) }
    var ids: [[UInt8]] = []
    for number in 1...40 {
      ids.append(try await fixture.study(number, of: person(number)).patientID)
    }
    #expect(Set(ids).count == 40)
    let rows = Locked(0)
    fixture.master.alter(MasterCloudMethods.lookup) { reply in
      let count = reply.typedRows.count
      rows.withLock { $0 = max($0, count) }
    }
    #expect(try await fixture.study(41, of: person(33)).patientID == ids[32])
    #expect(rows.withLock { $0 } <= 20)
    #expect(await fixture.isErasureRefused(.patient("100")))
    #expect(try await fixture.erasedIDs(.id(ids[39])) == [ids[39]])
  }

  // MARK: Corrections

  @Test(
    arguments: [
      [.patientID: "101"], [.birthDate: "19580717"], [.patientName: "Conrad^Anna"],
      [.issuer: "SEASIDE"],
    ] as [Person], [false, true])
  func aCorrectionThatKeepsThePersonIsFollowed(changes: Person, isKnown: Bool) async throws {
    let her = Person.anna.with([.issuer: "OWN"])
    var studies = [try await fixture.study(1, of: her), try await fixture.study(2, of: her)]
    if isKnown { studies.append(try await fixture.study(3, of: her.with(changes))) }
    let corrected = try await fixture.study(2, of: her.with(changes))
    if isKnown, changes[.patientName] != nil {
      // Only a person joins two patients whose names differ.
      #expect(try await fixture.parents(of: studies) == [0, 2, 2].map { studies[$0].patientID })
      #expect(try await fixture.doubts(of: corrected.patientID) == [.sameID])
      return
    }
    #expect(try await Set(fixture.parents(of: studies)) == [corrected.patientID])
    #expect(try await fixture.doubtful() == [])
    #expect(try await fixture.erasedIDs(.id(studies[0].patientID)) == [corrected.patientID])
    #expect(try await fixture.erasedIDs(.patient("100")) == [corrected.patientID])

    let last = try #require(await fixture.history().last)
    try await fixture.undo(last.command)
    #expect(try await fixture.parents(of: studies) == studies.map(\.patientID))
    #expect(try await fixture.patient(studies[0].patientID).record?.aliases.count == 1)
  }

  @Test(arguments: ["100", "101"])
  func aMergeByRejectionNoteAndResendIsFollowed(idInNote: String) async throws {
    let other = try await fixture.study(7, of: .anna)
    try await fixture.store(slice(1, .anna))
    var rejection = note
    for (tag, value) in Person.anna.with([.patientID: idInNote]) { rejection.set(tag, value) }
    try await fixture.store(rejection)
    let resent = try await fixture.store(slice(3, Person.anna.with([.patientID: "101"])))
    #expect(resent.patientID == other.patientID)
    #expect(try await fixture.patient(other.patientID).record?.patientIDs == ["101", "100"])
  }

  @Test func aStudyThatMovesToAnotherPersonJoinsNobody() async throws {
    let her = try await fixture.study(1, of: .anna)
    try await fixture.study(2, of: .anna)
    let him = try await fixture.study(2, of: .bernd)
    #expect(try await fixture.erasedIDs(.patient("200")) == [him.patientID])
    #expect(try await fixture.erasedIDs(.patient("100")) == [her.patientID])
    #expect(her.patientID != him.patientID)
    #expect(try await fixture.doubtful() == [])
  }

  @Test func aStudyThatMovesBetweenNewbornTwinsDoesNotMergeThem() async throws {
    let twin: Person = [.patientID: "1", .patientName: "Albers^Baby", .birthDate: "20260301"]
    let first = try await fixture.study(1, of: twin)
    let misfiled = try await fixture.study(2, of: twin)
    let second = try await fixture.study(3, of: twin.with([.patientID: "2"]))
    try await fixture.study(2, of: twin.with([.patientID: "2"]))
    #expect(
      try await fixture.parents(of: [first, misfiled]) == [first.patientID, second.patientID])
  }

  @Test func anObjectionFollowsAPatientFromAPlaceholderToHerID() async throws {
    let emergency = try await fixture.study(1, of: Person.anna.with([.patientID: "TRAUMA"]))
    try await fixture.withhold(id: emergency.patientID)
    try await fixture.study(1, of: .anna)
    let later = try await fixture.study(2, of: .anna)
    #expect(later.patientID == emergency.patientID && later.withheld)
  }

  @Test(arguments: ["TRAUMA", "E-17"])
  func anIdentifiedEmergencyPatientKeepsLabelsAndObjection(id: String) async throws {
    let unknown: Person = [.patientID: id, .patientName: "Doe^Jane"]
    let her = try await fixture.study(1, of: .anna)
    let emergency = try await fixture.study(2, of: unknown)
    try await fixture.label(.id(emergency.patientID), ["allergy": "iodine"])
    try await fixture.withhold(id: emergency.patientID)
    #expect(try await fixture.study(2, of: .anna).patientID == her.patientID)
    #expect(try await fixture.labels() == ["allergy=iodine", "allergy=iodine"])
    #expect(try await fixture.areWithheld([her, emergency]) == [true, true])
    #expect(try await fixture.patient(emergency.patientID).patientID == her.patientID)
    #expect(try await fixture.study(3, of: unknown).patientID != her.patientID)
  }
}
