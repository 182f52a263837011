import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerErasures

/// An erasure keeps a patient's earlier studies out, and nobody else's.
@Suite(.calls, .teardown) struct ErasedPatientTests {
  typealias Values = [DicomTag: String]

  enum Fate { case stored, dropped, refused }

  private let fixture: OwnerFixture
  private static let her: Values = [
    .patientName: "Albers^Anna", .birthDate: "19580714", .issuer: "OWN",
  ]
  /// Noon of 1 March 2026.
  private static let orderedAt: UInt64 = 1_772_366_400_000

  init() throws { fixture = try OwnerFixture() }

  private func file(_ number: Int, study: Int? = nil, _ changes: Values = [:]) -> [UInt8] {
    let own: Values = [.studyUID: "1.8.\(study ?? number)"]
    return slice(number, Self.her.merging(own) { $1 }.merging(changes) { $1 }).file()
  }

  private func fate(of file: [UInt8], from caller: OwnerFixture? = nil) async throws -> Fate {
    let reply = try await (caller ?? fixture).store(all: [file])[0]
    let message = reply.failure?.message ?? reply.dropped
    #expect(!message.contains("Albers"), "the audit keeps the message")
    guard let failure = reply.failure else { return reply.dropped.isEmpty ? .stored : .dropped }
    #expect(failure.error.reason == .erasureInDoubt)
    return .refused
  }

  private func order(for patient: [UInt8]) async throws -> ErasureOrder {
    let request = SubjectTarget(name: .id(patient))
    let reply = try await fixture.ask(ImageOwnerMethods.findErasureSubjects, request)
    return ErasureOrder(
      subjectIDs: reply.subjectIDs, orderedAtMilliseconds: Self.orderedAt,
      patients: reply.erasedPatients)
  }

  @discardableResult
  private func eraseHer(_ changes: Values = [:]) async throws -> ErasureOutcome {
    let stored = try await fixture.store(file(1, changes))
    return try await fixture.network.carryOut(order(for: stored.patientID))
  }

  @Test(arguments: [Role.uploader, .web, .gateway])
  func noCallerStoresWhatTheArchiveNeverHad(role: Role) async throws {
    try await eraseHer()
    let door = try fixture.called(by: role, "door")
    // The erased study is barred whatever its files say.
    let inErasedStudy = file(2, study: 1, [.studyDate: "20270101", .patientID: "P-9"])
    #expect(try await fate(of: inErasedStudy, from: door) == .dropped)
    #expect(try await fate(of: file(3), from: door) == .dropped)
    #expect(try await fixture.listed().isEmpty)
  }

  private static let arrivals: [(Values, Fate)] = [
    ([.studyDate: "20260228"], .dropped), ([.patientName: "ANNA ALBERS"], .dropped),
    ([.studyDate: "20260301"], .refused), ([.studyDate: ""], .refused),
    ([.issuer: ""], .dropped), ([.issuer: "SEASIDE"], .refused),
    ([.patientName: "Brandt^Anna"], .refused),
    ([.birthDate: ""], .refused), ([.birthDate: "19580715"], .refused),
    ([.birthDate: "", .patientName: ""], .refused), ([.studyDate: "20260302"], .stored),
    ([.patientName: "Brandt^Anna", .studyDate: "20260302"], .stored),
    ([.patientName: "Brandt^Bernd", .birthDate: "19911120"], .stored),
    ([.patientName: "Brandt^Bernd", .birthDate: "", .studyDate: ""], .stored),
    ([.patientID: "P-2"], .stored),
  ]

  @Test(arguments: arrivals) func anUnseenStudy(changes: Values, expected: Fate) async throws {
    try await eraseHer()
    #expect(try await fate(of: file(2, changes)) == expected)
    #expect(try await fixture.listed().count == (expected == .stored ? 1 : 0))
  }

  @Test func anEarlierStudyOfHerStoredTwinIsNotDropped() async throws {
    let twin: Values = [.patientName: "Albers^Anna^Paula"]
    try await fixture.store(file(2, twin))
    var order = try await order(for: separated(file(1, [.patientName: "Albers^Anna^Luisa"])))
    order.orderedAtMilliseconds = Runtime.clock.wallTime().milliseconds + 1000
    _ = try await fixture.network.carryOut(order)
    #expect(try await fate(of: file(3, twin)) == .refused)
  }

  /// Stores a file, and declares its patient different from all others. Returns that patient.
  private func separated(_ file: [UInt8]) async throws -> [UInt8] {
    let id = try await fixture.store(file).patientID
    try await fixture.decide(.confirm, Array(fixture.doubtful()))
    return id
  }

  @Test func aNewStudyDoesNotLetTheEarlierOnesIn() async throws {
    try await eraseHer()
    #expect(try await fate(of: file(2, [.studyDate: "20260401"])) == .stored)
    #expect(try await fate(of: file(3, study: 2, [.studyDate: ""])) == .stored)
    #expect(try await fate(of: file(4)) == .dropped)
  }

  @Test func aNewStudyUnderANewNameDoesNotLetTheEarlierOnesIn() async throws {
    try await eraseHer()
    let renamed: Values = [.patientName: "Brandt^Anna"]
    #expect(
      try await fate(of: file(2, renamed.merging([.studyDate: "20260401"]) { $1 })) == .stored)
    #expect(try await fate(of: file(3, renamed)) == .refused)
  }

  @Test func aStudyOfTheLocalEveningIsNotDropped() async throws {
    var order = try await order(for: fixture.store(file(1)).patientID)
    // 01:00 on 2 March in UTC, which is 1 March in America.
    order.orderedAtMilliseconds += 13 * 3_600_000
    _ = try await fixture.network.carryOut(order)
    #expect(try await fate(of: file(2, [.studyDate: "20260301"])) == .refused)
  }

  @Test func anUploadThatStallsDuringTheErasureIsDropped() async throws {
    let order = try await order(for: fixture.store(file(1)).patientID)
    let late = file(2)
    try await fixture.race(at: MasterCloudMethods.putObject) {
      let found = try await fate(of: late)
      #expect(found == .dropped)
    } with: {
      try await fixture.network.carryOut(order)
    }
    #expect(try await fixture.listed().isEmpty)
  }

  @Test func aNewPlainPictureIsStoredUnlessItsUploadBeganBeforeTheErasure() async throws {
    var order = try await order(for: fixture.store(file(1)).patientID)
    let labels = [Label](["patient": "P-4711"])
    try await fixture.race(at: MasterCloudMethods.putObject) { [fixture] in
      let stalled = await refusalOf { try await fixture.store(TestImages.png(), labels: labels) }
      #expect(stalled?.reason == .erasureInDoubt)
    } with: {
      order.orderedAtMilliseconds = Runtime.clock.wallMilliseconds()
      try await fixture.network.carryOut(order)
    }
    await eventually { Runtime.clock.wallMilliseconds() > order.orderedAtMilliseconds }
    #expect(try await fixture.store(TestImages.png(), labels: labels).dropped == "")
    #expect(try await fixture.listed().count == 1)
  }

  @Test(arguments: [false, true])
  func aMergeAtTheSameTimeAsAnErasureHasNoEffect(isErasedSurvivor: Bool) async throws {
    let her = try await fixture.store(file(1))
    let him = try await fixture.store(file(2, .bernd))
    let order = try await order(for: her.patientID)
    let pair = isErasedSurvivor ? [him.patientID, her.patientID] : [her.patientID, him.patientID]
    try await fixture.race(at: MasterCloudMethods.commit) { [fixture] in
      let refusal = await refusalOf { try await fixture.decide(.merge, [pair[0]], into: pair[1]) }
      #expect(refusal?.reason == .notStored)
    } with: {
      let outcome = try await fixture.network.carryOut(order)
      #expect(outcome.erasedFiles == 1)
    }
    #expect(try await fixture.listed().map(\.patientID) == [him.patientID])
    #expect(try await !textOfAllRows().contains("Albers"))
  }

  @Test(arguments: [false, true])
  func aMergeBetweenThePreviewAndTheErasureVoidsTheOrder(isErasedSurvivor: Bool) async throws {
    let her = try await fixture.store(file(1))
    let him = try await fixture.store(file(2, .bernd))
    let order = try await order(for: her.patientID)
    let pair = isErasedSurvivor ? [him.patientID, her.patientID] : [her.patientID, him.patientID]
    try await fixture.decide(.merge, [pair[0]], into: pair[1])
    #expect(try await fixture.network.carryOut(order).isRefused)
    #expect(try await fixture.listed().count == 2)
  }

  @Test func officersAdmitOneStudyOrLiftAll() async throws {
    let erasure = try await eraseHer().number
    let undated = file(2, [.studyDate: ""])
    let message = try #require(await fixture.refusal(undated)).message
    let study = try fixture.owner.naming.studyID(uid: "1.8.2")
    #expect(message.contains("admin erasure \(erasure) --lift --study \(study.bytes.hex)"))
    try await fixture.network.carryOut(ErasureOrder(lifts: erasure, admittedStudies: [study.bytes]))
    #expect(try await fate(of: undated) == .stored)
    for number in [1, 3] { #expect(try await fate(of: file(number)) == .dropped) }
    try await fixture.network.carryOut(ErasureOrder(lifts: erasure))
    for number in [1, 3] { #expect(try await fate(of: file(number)) == .stored) }
    // An admission does not outlast a later erasure.
    try await fixture.network.erase([study.bytes])
    #expect(try await fate(of: undated) == .dropped)
  }

  @Test func anAdmittedStudyTakesItsErasedFilesAgain() async throws {
    let stored = try await fixture.store(file(1))
    try await fixture.network.erase([stored.fileID])
    try await fixture.network.carryOut(ErasureOrder(lifts: 1, admittedStudies: [stored.studyID]))
    #expect(try await fate(of: file(1)) == .stored)
  }

  @Test func aGatewayLearnsWhichStudiesItNeedNotFetch() async throws {
    try await eraseHer()
    let her = PatientAlias(issuer: "OWN", id: "P-4711", birthDate: "19580714", name: "Albers^Anna")
    let studies = [("1", "20270101"), ("2", "20200101"), ("3", "20270101"), ("4", "")].map {
      ListedStudy(studyUid: "1.8.\($0)", date: $1, patient: her)
    }
    let barred = try await fixture.called(by: .gateway, "pacs-1")
      .ask(ImageOwnerMethods.checkBarred, CheckBarredRequest(studies: studies)).studies
    #expect(barred.map(\.index) == [0, 1, 3])
    #expect(barred.map(\.dropped.isEmpty) == [false, false, true])
  }

  @Test func anOrderForAPatientWhoHasChangedErasesNothing() async throws {
    let order = try await order(for: fixture.store(file(1)).patientID)
    try await fixture.store(file(2))
    #expect(try await fixture.network.carryOut(order).isRefused)
    #expect(try await fixture.listed().count == 2)
    #expect(try await fate(of: file(3)) == .stored)
  }

  @Test func replacedCopiesInTheStudyOfAnotherPatientGoToo() async throws {
    let her = try await fixture.store(file(1))
    let wrong = try await fixture.store(file(2))
    let right = try await fixture.store(file(2, [.patientID: "P-2", .patientName: "Brandt^Bernd"]))
    #expect(try await order(for: her.patientID).patients.map(\.formerFiles) == [[wrong.fileID]])
    #expect(try await fixture.network.carryOut(order(for: her.patientID)).erasedFiles == 2)
    #expect(try await fixture.listed(removed: true).isEmpty)
    #expect(try await fixture.listed().map(\.fileID) == [right.fileID])
  }

  @Test func aMergeBringsItsAliasesAndItsReplacedCopies() async throws {
    let other: Values = [.patientID: "P-OLD"]
    let her = try await fixture.store(file(1))
    let half = try await fixture.store(file(2, other))
    try await fixture.store(file(3, other))
    let him = try await fixture.store(file(3, .bernd))
    try await fixture.decide(.merge, [half.patientID], into: her.patientID)
    #expect(try await fixture.network.carryOut(order(for: her.patientID)).erasedFiles == 3)
    #expect(try await fixture.listed(removed: true).isEmpty)
    #expect(try await fixture.listed().map(\.fileID) == [him.fileID])
    #expect(try await fate(of: file(4, other)) == .dropped)
    let later = try await fixture.store(file(5, [.studyDate: "20260401"]))
    #expect(![her.patientID, half.patientID].contains(later.patientID))
  }

  @Test func aStudyThatStaffHaveMovedAwayKeepsItsRemovedFiles() async throws {
    let her = try await fixture.store(file(1))
    let misfiled = try await fixture.store(file(2))
    let removed = try await fixture.store(file(3, study: 2, [.seriesUID: "1.2.9"]))
    let him = try await fixture.store(file(4, .bernd))
    try await fixture.remove(removed.fileID)
    let early = try await order(for: her.patientID)
    try await fixture.decide(.move, [misfiled.studyID], into: him.patientID)
    #expect(try await fixture.network.carryOut(early).isRefused)
    #expect(try await fixture.network.carryOut(order(for: her.patientID)).erasedFiles == 1)
    #expect(try await fixture.listed(removed: true).map(\.fileID) == [removed.fileID])
    #expect(try await fate(of: file(5, study: 2, .bernd)) == .stored)
  }

  @Test func noRowOfAnotherPatientKeepsHerName() async throws {
    let him = try await fixture.store(file(1, .bernd))
    let her = try await fixture.store(file(2))
    try await fixture.decide(.merge, [her.patientID], into: him.patientID)
    let split = try await fixture.decide(.split, [her.studyID]).outcomes[0].ids
    try await fixture.network.carryOut(order(for: #require(split.first { $0 != him.patientID })))
    let text = try await textOfAllRows()
    #expect(text.contains("Brandt") && !text.contains("Albers") && !text.contains("P-4711"))
  }

  @Test func theErasedStudyOfAStrangerLeavesNoNameInAConfusedPatientsRow() async throws {
    try await fixture.storeInFormatOne(file(1, [.patientName: "Brandt^Bernd"]))
    let her = try await fixture.storeInFormatOne(file(2))
    #expect(await fixture.isErasureRefused(.id(her.patientID)))
    #expect(try await textOfAllRows().contains("Albers"))
    var order = ErasureOrder(subjectIDs: [her.studyID])
    order.number = try await fixture.network.carryOut(order).number
    try await fixture.daemon.purge()
    try await fixture.network.carryOut(order, stage: .deleting)
    let text = try await textOfAllRows()
    #expect(text.contains("Brandt") && !text.contains("Albers"))
  }

  /// The values and Patient IDs in all kept versions of rows.
  private func textOfAllRows() async throws -> String {
    let request = ReadRowsRequest(selection: .sinceMilliseconds(1))
    let found = try await fixture.owner.rows.read(request, .background())
    let values = try found.rows.flatMap { row -> [UInt8] in
      let content = try found.cipher.open(row).content
      return content.value + content.patient.utf8
    }
    return String(decoding: values, as: UTF8.self)
  }

  @Test(arguments: [false, true])
  func aRemovedCopyOfAPictureThatHasAnotherPatientNowGoesToo(hasStudy: Bool) async throws {
    func store(_ picture: [UInt8], of patient: String) async throws -> StoreReply {
      let labels = [[Label](["patient": patient])] + (hasStudy ? [[Label](["study": "s"])] : [])
      return try await fixture.store(picture, name: "\(patient).png", labels: labels.flatMap { $0 })
    }
    let picture = TestImages.png()
    let wrong = try await store(picture, of: "P-1")
    try await fixture.remove(wrong.fileID)
    let right = try await store(picture, of: "P-2")
    let outcome = try await fixture.network.carryOut(ErasureOrder(subjectIDs: [wrong.patientID]))
    #expect(outcome.erasedFiles == 1)
    #expect(try await fixture.listed(removed: true).isEmpty)
    #expect(try await fixture.listed().map(\.patientID) == [right.patientID])
    try await fixture.remove(right.fileID)
    #expect(try await store(picture, of: "P-2").dropped == "")
  }

  @Test func theObjectionLosesItsPatientIDAndStaysInForce() async throws {
    let her = try await fixture.store(file(1))
    for id in ["P-4711", "P-2"] { try await fixture.withhold(id) }
    var order = try await order(for: her.patientID)
    order.orderedAtMilliseconds = Runtime.clock.wallMilliseconds()
    order.number = try await fixture.network.carryOut(order).number
    try await fixture.daemon.purge()
    try await fixture.network.carryOut(order, stage: .deleting)
    let listed = try await fixture.client.replies(ImageOwnerMethods.listObjections, Empty())
    #expect(listed.flatMap(\.patients) == ["P-2"])
    let changes = try await fixture.history().map(\.change).joined()
    #expect(changes.contains("P-2") && !changes.contains("P-4711"))
    #expect(try await fixture.store(file(2, [.studyDate: "21000101"])).withheld)
  }
}
