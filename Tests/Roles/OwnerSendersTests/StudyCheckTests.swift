import Base
import Cases
import Dicom
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// The owner compares what a PACS lists with the archive.
@Suite(.calls, .teardown) struct StudyCheckTests {
  private let fixture: OwnerFixture
  private let listed = ListedStudy(
    studyUid: "1.2.1", date: "20200304", patient: PatientAlias(id: "P-4711", name: "Miller^^"),
    accession: "A-0815")

  init() throws { fixture = try OwnerFixture() }

  /// Compares these slices of the series 1.2.2, or for none the study as a whole.
  private func compare(_ study: ListedStudy, _ numbers: [Int] = [], reads: Bool = false)
    async throws -> StoredStudy
  {
    var study = study
    let series = ListedSeries(seriesUid: "1.2.2", instanceUids: numbers.map { "1.2.3.\($0)" })
    study.series = numbers.isEmpty ? [] : [series]
    let request = CompareStudiesRequest(studies: [study], readsContent: reads)
    return try await fixture.called(by: .gateway, "pacs-1")
      .ask(ImageOwnerMethods.compareStudies, request).studies[0]
  }

  @Test func aStudyIsCountedWithoutItsRemovedFiles() async throws {
    let replies = try await fixture.store(all: [slice(1).file(), slice(2).file()])
    #expect(try await compare(listed) == StoredStudy(files: 2, isIntact: true))
    try await fixture.remove(replies[0].fileID)
    #expect(try await compare(listed).files == 1)
    let states = try await compare(listed, [1, 2, 3], reads: true).instances
    #expect(states.map(\.intact) == [false, true, false])
    #expect(states.map(\.removed) == [true, false, false])
    try await fixture.remove(replies[1].studyID)
    let whole = try await compare(listed, [3])
    #expect(whole.removed && whole.instances[0].removed)
  }

  @Test func anotherPatientIDIsMisplacedUntilTheFileIsCorrected() async throws {
    try await fixture.store(slice(1))
    var merged = listed
    merged.patient?.id = "P-2"
    merged.description = "Knee"
    let expected: ListedValues = [.patient, .patientID, .studyDescription]
    #expect(try await compare(merged).differences == expected.rawValue)
    #expect(try await compare(merged, [1]).instances[0].differences == expected.rawValue)
    try await fixture.store(slice(1, [.patientID: "P-2", .studyDescription: "KNEE"]))
    #expect(try await compare(merged) == StoredStudy(files: 1, isIntact: true))
  }

  @Test func aDocumentHasTheValuesOfItsStudyButAScanOnlyItsOwn() async throws {
    try await fixture.store(slice(1))
    var document = report("No tear.")
    for tag: DicomTag in [.studyDate, .accession] { document.set(tag, "") }
    try await fixture.store(document)
    #expect(try await compare(listed).differences == 0)
    #expect(try await compare(listed, [90]).instances.map(\.differences) == [0])
    try await fixture.store(slice(2, shade: 2, [.accession: ""]))
    #expect(try await compare(listed).differences == ListedValues.accession.rawValue)
  }

  @Test func anInstanceThatANoteHasRejectedBeforeItsArrivalCountsAsRemoved() async throws {
    try await fixture.store(note)
    #expect(try await compare(listed, [1, 3]).instances.map(\.removed) == [true, false])
  }

  @Test func theValuesOfASeriesAndOfEachInstanceAreCompared() async throws {
    let slices = [1, 2].map { slice($0, [.seriesDescription: "T2", .instanceNumber: "\($0)"]) }
    _ = try await fixture.store(all: slices.map { $0.file() })
    var study = listed
    study.series = [
      ListedSeries(
        seriesUid: "1.2.2", instanceUids: ["1.2.3.1", "1.2.3.2"], description: "T1",
        instanceNumbers: [1, 7])
    ]
    let states = try await fixture.called(by: .gateway, "pacs-1")
      .ask(ImageOwnerMethods.compareStudies, CompareStudiesRequest(studies: [study]))
      .studies[0].instances
    let expected: [ListedValues] = [.seriesDescription, [.seriesDescription, .instanceNumber]]
    #expect(states.map(\.differences) == expected.map(\.rawValue))
  }

  @Test(arguments: [("1030", false), ("10:30:15", false), ("103015.9", false), ("1031", true)])
  func aTimeDiffersOnlyByTheDigitsThatBothState(time: String, differs: Bool) {
    let values = ListedValues(
      of: DicomAttributes(studyTime: "103015.25"), listed: ListedStudy(time: time))
    #expect(values == (differs ? .time : []))
  }

  @Test(arguments: [
    ("MÜLLER^ANNA^^", false), ("M?ller^Anna", false), ("", false), ("Möller^Anna", true),
    ("Müller^Anne", true), ("Müller", true), ("Mёller^Anna", true), ("Ким", true),
  ])
  func aNameDiffersOnlyByItsLetters(name: String, differs: Bool) {
    let values = ListedValues(
      of: DicomAttributes(patientName: "Müller^Anna"),
      listed: ListedStudy(patient: PatientAlias(name: name)))
    #expect(values == (differs ? .name : []))
  }
}
