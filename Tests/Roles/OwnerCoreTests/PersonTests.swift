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

/// Acts on one person reach no other, and what officers have erased stays out.
@Suite(.calls, .teardown) struct PersonTests {
  private let fixture: OwnerFixture
  private var alarms: [String] { fixture.network.audit.alarms.map(\.action) }

  init() throws { fixture = try OwnerFixture() }

  /// Stores a study of its own with the Patient ID P-4711, unless the values have another one.
  @discardableResult
  private func study(_ number: Int, _ values: Person = [:], inFormatOne: Bool = false) async throws
    -> StoreReply
  {
    if inFormatOne { return try await fixture.studyInFormatOne(number, of: values) }
    let own: Person = [.studyUID: "1.8.\(number)", .accession: "A\(number)"]
    return try await fixture.store(slice(number, own.with(values)))
  }

  @discardableResult
  private func erasedIDs(_ name: SubjectTarget.Name, by caller: OwnerFixture? = nil) async throws
    -> [[UInt8]]
  {
    let request = SubjectTarget(name: name)
    return try await (caller ?? fixture).ask(ImageOwnerMethods.findErasureSubjects, request)
      .subjectIDs
  }

  private func removal(of name: SubjectTarget.Name) async throws -> Reason? {
    let request = RemoveRequest(targets: [SubjectTarget(name: name)])
    return try await fixture.ask(ImageOwnerMethods.remove, request).outcomes[0].failure?.error
      .reason
  }

  @Test(arguments: [
    ("Müller^Anna", "MUELLER^ANNA", true), ("Müller^Anna", "Muller Anna", true),
    ("Albers^Anna^Maria^Dr.", "Albers^A", true), ("Albers^Anna", "Anna^Albers", true),
    ("Albers^Anna", "Anonymous", true), ("Albers^Anna", "", true),
    ("Yamada^Tarou=山田^太郎", "=山田^太郎", true), ("Albers^Anna", "Albers^Berta", false),
    ("Albers^Anna", "Brandt^Anna", false), ("Albers^A", "Albers^Berta", false),
    ("Case^1", "Case^12", false), ("山田^太郎", "山田^花子", false),
    ("Nguyen^Van^An", "Nguyen^Van^Binh", false), ("Nguyen^Van An", "Nguyen^Van^Binh", false),
    ("Nguyen^Van An", "Nguyen^Van^An", true), ("Roth^Maria^L", "Roth^Maria^Luisa", true),
    ("Roth^Maria^L", "Roth^Maria^Paula", false), ("Roth^M^Luisa", "Roth^Maria", true),
    ("Roth^Luisa", "Roth^Maria^Luisa", false), ("Cole^John^^^Jr.", "Cole^John^^^Sr.", false),
    ("Cole^John^^Mr^Jr.", "Cole^John^^Dr^Junior", true), ("Wang^Wei=王^伟", "Wang^Wei=王^薇", false),
    ("Yamada^Taro=山田^太郎", "Yamada^Tarou=山田太郎", true), ("李^明华", "李^华明", false),
    ("王^明", "王^明明", false), ("김^민", "김^민준", false),
  ])
  func spellingsOfOneNameAgree(one: String, other: String, agree: Bool) {
    let traits = [one, other].map { PatientTraits(name: $0, birthDate: "", sex: "") }
    #expect(traits[0].difference(from: traits[1], isStrict: true) == (agree ? nil : "names"))
    #expect(traits[1].difference(from: traits[0], isStrict: true) == (agree ? nil : "names"))
  }

  @Test(
    arguments: [
      (DicomTag.patientName, "Albers^Anna", "Brandt^Bernd"), (.sex, "F", "M"),
      (.issuer, "OWN", "SEASIDE"), (.birthDate, "19580714", "19911120"),
    ], [true, false])
  func strangersUnderOneIDAreNeitherErasedNorRemoved(
    values: (DicomTag, String, String), isOld: Bool
  ) async throws {
    let (tag, hers, his) = values
    let her = try await study(1, [tag: hers], inFormatOne: isOld)
    let him = try await study(2, [tag: his], inFormatOne: isOld)
    var names: [SubjectTarget.Name] = [.patient("P-4711")]
    if her.patientID == him.patientID { names.append(.id(her.patientID)) }
    for name in names {
      let refusal = try #require(await refusalOf { try await erasedIDs(name) })
      #expect(refusal.reason == .severalPatients)
      #expect([her, him].allSatisfy { refusal.message.contains($0.patientID.hex.prefix(12)) })
      #expect(!refusal.message.contains("Albers"), "the audit keeps the message")
      #expect(try await removal(of: name) == .severalPatients)
    }
    #expect(try await fixture.listed().count == 2)
    #expect(try await erasedIDs(.id(her.studyID)) == [her.studyID])
  }

  @Test func aStrangerWhoseFilesAreRemovedStillCounts() async throws {
    try await study(1, [.issuer: "OWN"])
    try await fixture.remove(study(2, [.issuer: "SEASIDE"]).studyID)
    #expect(await refusalOf { try await erasedIDs(.patient("P-4711")) }?.reason == .severalPatients)
  }

  @Test(arguments: [true, false]) func missingValuesAndCorrectedNamesSeparateNobody(isOld: Bool)
    async throws
  {
    let born: [DicomTag: String] = [.birthDate: "19580714"]
    let first = try await study(
      1, born.merging([.issuer: "OWN", .sex: "F"]) { $1 }, inFormatOne: isOld)
    try await study(2, born.merging([.patientName: "WRONG"]) { $1 })
    try await study(2, born)
    let bare = try await study(3, [.patientName: ""], inFormatOne: isOld)
    #expect(try await Set(erasedIDs(.patient("P-4711"))) == [first.patientID, bare.patientID])
  }

  @Test func aLabelNeverLetsAnErasureTakeFilesThatNameAnotherPatient() async throws {
    try await study(1)
    let him = try await study(2, [.patientID: "P-2", .patientName: "BRANDT"])
    try await fixture.label(.accession("A2"), ["patient": "P-4711"])
    #expect(await refusalOf { try await erasedIDs(.patient("P-4711")) }?.reason == .severalPatients)
    #expect(try await removal(of: .patient("P-4711")) == .severalPatients)
    #expect(try await erasedIDs(.patient("P-2")) == [him.patientID])
    try await fixture.withhold("P-4711")
    #expect(try await fixture.listed().map(\.withheld) == [true, true])
  }

  @Test func neitherALabelNorAShareReachesAStrangerInFormatOne() async throws {
    let her = try await study(1, [.accession: "A"], inFormatOne: true)
    try await study(2, [.patientName: "BRANDT", .accession: "A"], inFormatOne: true)
    for name: SubjectTarget.Name in [.patient("P-4711"), .id(her.patientID), .accession("A")] {
      let refusal = await refusalOf { try await fixture.label(name, ["diagnosis": "C61"]) }
      #expect(refusal?.reason == .severalPatients)
    }
    let refusal = await refusalOf { try await fixture.move(her.patientID, to: "research") }
    #expect(refusal?.reason == .severalPatients)
    #expect(try await fixture.labels() == ["", ""])
    try await fixture.move(her.studyID, to: "research")
    #expect(try await fixture.move(her.patientID, to: "default").hasChanged)
  }

  @Test(arguments: [
    (PatientDescription(name: "Brandt^Bernd"), false),
    (PatientDescription(birthDate: "19911120"), false),
    (PatientDescription(issuers: ["SEASIDE"]), false), (PatientDescription(issuers: ["own"]), true),
    (PatientDescription(name: "Miller^Ann", birthDate: "19580714", issuers: ["RIS"]), true),
  ])
  func aResultLabelsOnlyItsOwnPatient(described: PatientDescription, isHers: Bool) async throws {
    try await study(1, [.issuer: "OWN", .birthDate: "19580714"])
    let target = SubjectTarget(name: .accession("A1"), patientIDs: ["P-4711"], described: described)
    let change = LabelChange(target: target, labels: .init(["diagnosis": "C61"]))
    let reply = try await fixture.ask(ImageOwnerMethods.setLabels, .init(changes: [change]))
    #expect(reply.outcomes[0].failure?.error.reason == (isHers ? nil : .severalPatients))
    #expect(try await fixture.labels() == [isHers ? "diagnosis=C61" : ""])
  }

  @Test func anOfficerLearnsOnlyWhetherAnIDIsOfOnePerson() async throws {
    let her = try await study(1)
    let officer = try fixture.called(by: .officer, "olga")
    #expect(try await erasedIDs(.id(her.patientID), by: officer) == [her.patientID])
    let byName = await refusalOf { try await erasedIDs(.patient("P-4711"), by: officer) }
    #expect(byName?.code == .permissionDenied)
    let listing = await refusalOf { _ = try await officer.listed(.id(her.patientID)) }
    #expect(listing?.code == .permissionDenied)
  }

  @Test(arguments: [Role.uploader, .web, .gateway]) func noCallerStoresAnErasedFile(role: Role)
    async throws
  {
    let picture = TestImages.png()
    let stored = try await fixture.store(all: [slice().file(), picture])
    try await fixture.network.erase(stored.map(\.fileID))
    let copy = slice().file(transferSyntax: TransferSyntax.implicitLittleEndian)
    let replies = try await fixture.called(by: role, "door")
      .store(all: [slice().file(), copy, picture, slice(2).file()])
    #expect(replies.map { $0.dropped.contains("erased") } == [true, true, true, false])
    #expect(try await fixture.listed().map(\.fileID) == [replies[3].fileID])
    let question = CheckInstancesRequest(instanceUids: ["1.2.3.1", "1.2.3.2", "1.2.3.3"])
    let states = try await fixture.ask(ImageOwnerMethods.checkInstances, question).instances
    #expect(states.map(\.erased) == [true, false, false])
  }

  @Test func anErasedCopyDoesNotReplaceItsCorrection() async throws {
    let wrong = try await fixture.store(slice())
    let right = try await fixture.store(slice(1, [.patientID: "P-2"]))
    try await fixture.network.erase([wrong.patientID])
    #expect(try await fixture.store(slice()).dropped.contains("erased"))
    #expect(try await fixture.listed().map(\.fileID) == [right.fileID])
    // The erasure of the former patient does not bar the present one's file.
    _ = try await fixture.remove(right.fileID)
    #expect(try await fixture.store(slice(1, [.patientID: "P-2"])).dropped == "")
  }

  @Test func aStrangerWhoOnceHadTheIDIsNotErasedWithIt() async throws {
    try await study(1, [.patientName: "Albers^Anna"])
    let stranger: [DicomTag: String] = [.patientName: "Brandt^Bernd", .birthDate: "19911120"]
    try await study(2, stranger)
    try await study(2, stranger.merging([.patientID: "P-2"]) { $1 })
    let refusal = await #expect(throws: RPCError.self) { try await erasedIDs(.patient("P-4711")) }
    #expect(refusal?.reason == .severalPatients)
  }

  @Test(arguments: [
    [DicomTag.patientID: "P-2"], [.birthDate: "19911120"], [.patientID: "P-2", .studyUID: "1.9"],
  ])
  func oneFileThatGetsAnotherPatientRaisesAnAlarm(correction: [DicomTag: String]) async throws {
    try await fixture.store(slice(1, [.birthDate: "19580714"]))
    try await fixture.store(slice(1, [.birthDate: "19580714", .accession: "B"]))
    #expect(alarms == [])
    try await fixture.called(by: .uploader, "bob").store(slice(1, correction))
    #expect(alarms == ["patient changed"])
    try await fixture.undo(#require(await fixture.history().last).command)
    #expect(alarms == ["patient changed", "patient changed"])
  }

  @Test(arguments: [[DicomTag.patientID: "P-2"], [.birthDate: "19911120"]])
  func aCorrectionFromAPACSRaisesNoAlarm(correction: [DicomTag: String]) async throws {
    try await fixture.store(slice(1, [.birthDate: "19580714"]))
    let reply = try await fixture.called(by: .gateway, "pacs-1").store(slice(1, correction))
    #expect(reply.removedIDs.count == 1 && alarms.isEmpty)
  }

  @Test func onlyALabelThatTakesAPictureFromItsPatientRaisesAnAlarm() async throws {
    let id = try await fixture.store(TestImages.png()).fileID
    try await fixture.label(.id(id), ["patient": "P-1"])
    #expect(alarms == [])
    try await fixture.label(.id(id), ["patient": "P-2"])
    #expect(alarms == ["patient changed"])
  }
}
