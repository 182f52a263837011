import Base
import Cases
import Dicom
import ImageOwner
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import SiteRules
import TestSupport
import Testing

/// The attributes by which a file names its patient.
package typealias Person = [DicomTag: String]

extension Person {
  package static let anna: Person = [
    .patientID: "100", .patientName: "Albers^Anna", .birthDate: "19580714", .sex: "F",
  ]
  package static let bernd: Person = [
    .patientID: "200", .patientName: "Brandt^Bernd", .birthDate: "19911120", .sex: "M",
  ]

  package func with(_ changes: Person) -> Person { merging(changes) { $1 } }
}

extension OwnerFixture {
  /// Stores the one instance of a study. Another call with the same number corrects it.
  @discardableResult
  package func study(
    _ number: Int, of person: Person, otherID: String? = nil, into collection: String = ""
  )
    async throws -> StoreReply
  {
    var set = slice(number, person.with([.studyUID: "1.8.\(number)", .accession: "A\(number)"]))
    if let otherID {
      set.set(DicomTag(0x0010, 0x1002, .sq), items: [DataSet([.patientID: otherID])])
    }
    return try await store(set, into: collection)
  }

  package func patients(_ name: SubjectTarget.Name) async throws -> [PatientReport] {
    try await client.replies(
      ImageOwnerMethods.getPatients, .init(selection: .target(SubjectTarget(name: name))))
  }

  /// The report on the patient of an id of any level.
  package func patient(_ id: [UInt8]) async throws -> PatientReport {
    let all = try await patients(.id(id))
    #expect(all.count == 1)
    return try #require(all.first)
  }

  package func doubts(of id: [UInt8]) async throws -> [DoubtReason] {
    try await patient(id).record?.doubts.map(\.reason) ?? []
  }

  package func doubtful() async throws -> Set<[UInt8]> {
    let request = GetPatientsRequest(selection: .doubtful(Empty()))
    return Set(try await client.replies(ImageOwnerMethods.getPatients, request).map(\.patientID))
  }

  @discardableResult
  package func decide(
    _ act: PatientAct, _ subjects: [[UInt8]], into: [UInt8]? = nil, command: [UInt8] = []
  ) async throws -> ChangeReply {
    let request = ChangePatientsRequest(
      command: command, subjects: subjects.map { SubjectTarget(name: .id($0)) },
      into: into.map { SubjectTarget(name: .id($0)) })
    return try await ask(act.method, request)
  }

  @discardableResult
  package func erasedIDs(_ name: SubjectTarget.Name) async throws -> [[UInt8]] {
    let request = SubjectTarget(name: name)
    return try await ask(ImageOwnerMethods.findErasureSubjects, request).subjectIDs
  }

  package func isErasureRefused(_ name: SubjectTarget.Name) async -> Bool {
    await refusalOf { try await erasedIDs(name) }?.reason == .severalPatients
  }

  /// The patient of each study, according to a listing of the files.
  package func parents(of studies: [StoreReply]) async throws -> [[UInt8]] {
    let files = try await listed()
    return studies.map { study in files.first { $0.studyID == study.studyID }?.patientID ?? [] }
  }

  package func areWithheld(_ studies: [StoreReply]) async throws -> [Bool] {
    let files = try await listed()
    return studies.map { study in files.contains { $0.studyID == study.studyID && $0.withheld } }
  }

  package func withhold(id: [UInt8], _ isWithheld: Bool = true) async throws {
    let request = WithholdRequest(targets: [SubjectTarget(name: .id(id))], withheld: isWithheld)
    if let failure = try await ask(ImageOwnerMethods.withhold, request).outcomes[0].failure {
      throw failure.error
    }
  }
}
