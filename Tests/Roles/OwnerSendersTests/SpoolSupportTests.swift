import Base
import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import Secrets
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerSenders

/// The owner tells a gateway which spooled instances are of an erased patient.
@Suite(.calls, .teardown) struct SpoolSupportTests {
  enum Fate { case erased, doubtful, kept }

  private let fixture: OwnerFixture
  /// Noon of 1 March 2026.
  private static let orderedAt: UInt64 = 1_772_366_400_000
  private static let her = PatientAlias(
    issuer: "OWN", id: "P-4711", birthDate: "19580714", name: "Albers^Anna")
  private static let stranger = PatientAlias(id: "P-9", birthDate: "19911120", name: "Brandt^Bernd")

  init() throws { fixture = try OwnerFixture() }

  private func values(of person: PatientAlias) -> Person {
    [
      .patientID: person.id, .patientName: person.name, .birthDate: person.birthDate,
      .issuer: person.issuer,
    ]
  }

  private func store(_ number: Int, of person: PatientAlias) async throws -> StoreReply {
    try await fixture.store(slice(number, values(of: person).with([.studyUID: "1.8.\(number)"])))
  }

  private func ask(_ question: SpoolQuestion, as role: Role = .gateway) async throws -> SpoolAnswer
  {
    try await fixture.called(by: role, "door").ask(
      ImageOwnerMethods.checkSpool, question)
  }

  private func erase(_ id: [UInt8]) async throws -> PendingErasure {
    let request = SubjectTarget(name: .id(id))
    let reply = try await fixture.ask(ImageOwnerMethods.findErasureSubjects, request)
    let outcome = try await fixture.network.carryOut(
      ErasureOrder(
        subjectIDs: [id], orderedAtMilliseconds: Self.orderedAt, patients: reply.erasedPatients))
    return PendingErasure(
      number: outcome.number, orderedAtMilliseconds: Self.orderedAt,
      isOfPatients: Subject(id)?.level == .patient)
  }

  private func fate(
    _ erasure: PendingErasure, instance: Int = 50, study: Int = 50, of person: PatientAlias = her,
    date: String = "20260101", cameLater: Bool = false
  ) async throws -> Fate {
    let spooled = SpooledInstance(
      study: ListedStudy(studyUid: "1.8.\(study)", date: date, patient: person), seriesUid: "1.2.2",
      instanceUid: "1.2.3.\(instance)",
      arrivedAtMilliseconds: cameLater ? Self.orderedAt + 1 : Self.orderedAt - 1)
    let answer = try await ask(SpoolQuestion(instances: [spooled], erasures: [erasure]))
    return answer.erased == [0] ? .erased : answer.doubtful == [0] ? .doubtful : .kept
  }

  @Test func theErasureOfAPatientCoversHerObjectsAndNobodyElses() async throws {
    _ = try await store(2, of: Self.stranger)
    let order = try await erase(store(1, of: Self.her).patientID)
    #expect(try await fate(order, instance: 1, study: 1) == .erased)
    #expect(try await fate(order, study: 1, of: PatientAlias()) == .erased)
    #expect(try await fate(order, instance: 2, study: 2) == .erased, "she has a stranger's UIDs")
    for date in ["20260101", "20260301", "20270101", ""] {
      #expect(try await fate(order, date: date) == .erased, "it came before the order: \(date)")
    }
    #expect(try await fate(order, cameLater: true) == .erased)
    #expect(try await fate(order, date: "20260301", cameLater: true) == .doubtful)
    #expect(try await fate(order, date: "20260302", cameLater: true) == .kept)

    var other = Self.her
    other.issuer = ""
    #expect(try await fate(order, of: other) == .erased)
    other.name = "Brandt^Anna"
    #expect(try await fate(order, of: other) == .doubtful)
    other.birthDate = "19911120"
    #expect(try await fate(order, of: other) == .kept, "a stranger has her Patient ID")
    #expect(try await fate(order, of: Self.stranger) == .kept)
    #expect(try await fate(order, instance: 2, study: 2, of: Self.stranger) == .kept)
    #expect(try await fate(order, instance: 1, of: Self.stranger) == .doubtful)

    let references = (1...2).map { SpooledInstance(instanceUid: "1.2.3.\($0)") }
    let answer = try await ask(SpoolQuestion(instances: references, erasures: [order]))
    #expect(answer.erased == [0] && answer.doubtful.isEmpty)
  }

  @Test func aMessageWithHerIDAndAGarbledNameIsNamedInTheReceipt() async throws {
    let order = try await erase(store(1, of: Self.her).patientID)
    let messages = [Self.her.id, "another"].map {
      SpooledInstance(
        study: ListedStudy(patient: PatientAlias(id: $0, name: "Garbled^Name")),
        arrivedAtMilliseconds: Self.orderedAt - 1)
    }
    let answer = try await ask(SpoolQuestion(instances: messages, erasures: [order]))
    #expect(answer.erased.isEmpty && answer.doubtful == [0])
  }

  @Test func aResultWithHerAccessionNumberGoesUnlessItNamesAnother() async throws {
    let hers = values(of: Self.her).with([.studyUID: "1.8.1", .accession: "A1"])
    let order = try await erase(fixture.store(slice(1, hers)).patientID)
    let people = [PatientAlias(), PatientAlias(id: Self.her.id, name: "Garbled"), Self.stranger]
    let messages = people.map {
      SpooledInstance(
        study: ListedStudy(patient: $0, accession: "A1"), arrivedAtMilliseconds: Self.orderedAt - 1)
    }
    let answer = try await ask(SpoolQuestion(instances: messages, erasures: [order]))
    #expect(answer.erased == [0, 1] && answer.doubtful == [2])
  }

  @Test(arguments: 0..<3) func aNarrowerErasureLeavesHerOtherObjects(level: Int) async throws {
    let stored = try await store(1, of: Self.her)
    let order = try await erase([stored.studyID, stored.seriesID, stored.fileID][level])
    #expect(try await fate(order, instance: 1, study: 1) == .erased)
    #expect(try await fate(order, study: 1) == (level == 2 ? .kept : .erased))
    #expect(try await fate(order) == .kept)
  }

  @Test func anOrderOfLevel1CoversWhatItsIDsStandFor() async throws {
    let order = PendingErasure(
      number: 7, orderedAtMilliseconds: Self.orderedAt, isOfPatients: true,
      subjectIDs: [try await fixture.studyInFormatOne(1, of: values(of: Self.her)).patientID])
    #expect(try await fate(order) == .erased)
    #expect(try await fate(order, cameLater: true) == .kept)
    #expect(try await fate(order, of: Self.stranger) == .kept)
  }

  @Test func onlyAGatewayGetsKeysAndOnlyThoseOfItsSite() async throws {
    let key = [UInt8](repeating: 7, count: 32)
    let sealed = try await [ask(SpoolQuestion()).publicKey, SealingKey().publicKey].compactMap {
      SealingKey.seal(key, to: $0, info: SpoolQuestion.sealInfo)
    }
    let question = SpoolQuestion(sealedKeys: sealed + [[1]])
    #expect(try await ask(question).keys == [key, [], []])
    #expect(await rpcError { try await ask(question, as: .uploader) }?.code == .permissionDenied)
  }
}
