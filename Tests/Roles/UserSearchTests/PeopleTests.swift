import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import SiteMessages
import SiteRules
import TestScheduling
import Testing
import UserTestSupport

@testable import UserSearch

/// Searches and listings follow the rows of patients, not the Patient IDs in files.
@Suite(.calls) struct PeopleTests {
  private let fixture: UserFixture

  init() throws { fixture = try UserFixture() }

  private func alias(_ number: Int, issuer: String = "") -> PatientAlias {
    PatientAlias(issuer: issuer, id: "ID-\(number)", name: "Name^\(number)", sex: "F")
  }

  /// Stores one study for each number, whose files state the alias of that number.
  private func store(_ numbers: Int...) async throws -> [Lineage] {
    var all: [Lineage] = []
    for number in numbers {
      let file = try await fixture.store(scan(number, patient: number))
      all.append(try await fixture.site.view(of: file).lineage)
    }
    return all
  }

  private func describe(_ patient: PatientID, _ record: PatientRecord) async throws {
    try await fixture.site.change(PatientRecord.rowType.name(for: patient.bytes), .label) {
      $0.set(record, parent: .patient(patient))
    }
  }

  private func give(_ study: StudyID, to patient: PatientID) async throws {
    try await fixture.site.change(RowName(.study, study.bytes), .label) {
      $0.facts.parent = patient.bytes
    }
  }

  private func others(than file: [UInt8]) async throws -> Set<StudyID?> {
    let found = try await fixture.search(file) {
      $0.otherPatients = true
      $0.everySeries = true
    }
    return Set(found.results.map { StudyID($0.studyID) })
  }

  private func listed(_ id: String) async throws -> Set<StudyID?> {
    let items = try await fixture.listing(ListSeriesRequest(filter: SeriesFilter(patients: [id])))
    return Set(items.items.map { StudyID($0.series?.central?.studyID ?? []) })
  }

  /// A picture that is not stored, in a new study of the patient with this number.
  private func sent(_ number: Int, _ changes: [DicomTag: String] = [:]) throws -> [UInt8] {
    var set = try DicomObject(scan(0, patient: number, [.studyUID: "1.9", .seriesUID: "1.8"]))
      .dataSet
    for (tag, text) in changes { set.set(tag, text) }
    return set.file()
  }

  @Test func bothHalvesOfAMergedPatientAreOnePerson() async throws {
    let stored = try await store(1, 2, 3)
    #expect(try await others(than: sent(1)) == [stored[1].study, stored[2].study])
    try await describe(stored[0].patient, PatientRecord(aliases: [alias(1), alias(2)]))
    try await give(stored[1].study, to: stored[0].patient)
    for number in [1, 2] {
      #expect(try await others(than: sent(number)) == [stored[2].study])
      #expect(try await listed("ID-\(number)") == [stored[0].study, stored[1].study])
    }
    #expect(try await fixture.search(sent(9)).results.count == 2)
    #expect(try await fixture.cases(like: sent(9)).count == 2)
    #expect(try await fixture.cases(like: sent(2)).count == 1)
    await fixture.stop()
  }

  @Test func aMovedStudyIsFoundOnlyAsItsPresentPatient() async throws {
    let stored = try await store(1, 2)
    try await describe(stored[0].patient, PatientRecord(aliases: [alias(1)]))
    try await give(stored[1].study, to: stored[0].patient)
    #expect(try await listed("ID-1") == [stored[0].study, stored[1].study])
    #expect(try await listed("ID-2").isEmpty)
    await fixture.stop()
  }

  @Test func twoStrangersWithOnePatientIDAreTwo() async throws {
    let stored = try await store(1, 2)
    for (lineage, issuer) in zip(stored, ["OWN", "SEASIDE"]) {
      try await describe(lineage.patient, PatientRecord(aliases: [alias(1, issuer: issuer)]))
    }
    #expect(try await others(than: sent(1, [.issuer: "OWN"])) == [stored[1].study])
    #expect(try await others(than: sent(1)).isEmpty, "without an issuer it may be either")
    #expect(try await fixture.cases(like: sent(9)).count == 2)
    await fixture.stop()
  }

  @Test(arguments: [0, 1]) func anOpenDoubtInEitherRowLeavesOutBoth(holder: Int) async throws {
    let stored = try await store(1, 2, 3)
    let other = stored[1 - holder].patient.bytes
    var record = PatientRecord(aliases: [alias(holder + 1)])
    record.doubts = [PatientDoubt(reason: .sameName, otherPatient: other)]
    try await describe(stored[holder].patient, record)
    #expect(try await others(than: sent(1)) == [stored[2].study])
    let byID = try await fixture.search([]) { $0.stored = .id(stored[0].study.bytes) }
    #expect(byID.results.map(\.studyID) == [stored[2].study.bytes])

    record.doubts = []
    record.strangers = [other]
    try await describe(stored[holder].patient, record)
    #expect(try await others(than: sent(1)) == [stored[1].study, stored[2].study])
    await fixture.stop()
  }

  @Test func aSentFileAlsoNamesThoseWhomItsUploadWouldPropose() async throws {
    let stored = try await store(1, 2)
    let born = PatientAlias(id: "ID-1", birthDate: "19580714", name: "Name^1")
    try await describe(stored[0].patient, PatientRecord(aliases: [born]))
    let variants: [(Int, [DicomTag: String])] = [
      (1, [.birthDate: "19580717"]), (9, [.patientName: "Name^1", .birthDate: "19580714"]),
      (9, [DicomTag(0x0010, 0x1000, .lo): "ID-1"]),
    ]
    for (number, changes) in variants {
      #expect(try await others(than: sent(number, changes)) == [stored[1].study], "\(changes)")
    }
    await fixture.stop()
  }
}
