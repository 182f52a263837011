import Base
import Cases
import Dicom
import ImageTestSupport
import Messages
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

/// All series of a study have the study's values.
@Suite(.calls) struct StudyValueTests {
  private static let tags: [DicomTag] = [.studyDate, .accession, .studyDescription]
  private static let right = ["20240301", "A1", "Knee"]

  private func pictures() throws -> [UInt8] {
    try scan(1, patient: 1, [.studyDate: "20240301", .accession: "A1", .studyDescription: "Knee"])
  }

  /// A document that states only its patient and the UID of its study, unless it is changed.
  private func document(_ changes: KeyValuePairs<DicomTag, String> = [:]) -> [UInt8] {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.104.1", .instanceUID: "1.5.1", .studyUID: "1.2.1",
      .seriesUID: "1.6", .seriesNumber: "0", .patientID: "ID-1", .modality: "DOC",
    ])
    for (tag, text) in changes { set.set(tag, text) }
    return set.file()
  }

  private func listed(_ fixture: UserFixture, _ filter: SeriesFilter = SeriesFilter()) async throws
    -> [[String]]
  {
    try await fixture.series(filter).map { series in
      let dicom = CaseSummary(series).dicom
      return [dicom.studyDate, dicom.accession, dicom.studyDescription]
    }
  }

  @Test(arguments: [false, true])
  func aDocumentWithoutValuesIsFoundWithItsStudy(comesFirst: Bool) async throws {
    let fixture = try UserFixture()
    let files = [try pictures(), document()]
    for file in comesFirst ? [files[1], files[0]] : files {
      try await fixture.store(file)
      _ = try await fixture.series()
    }
    try await fixture.store(scan(2, patient: 2, [.studyDate: "20230301"]))
    #expect(try await fixture.patients(SeriesFilter()) == ["ID-1", "ID-1", "ID-2"])
    let filters = [
      SeriesFilter(since: 20_240_301), SeriesFilter(names: ["A1"]), SeriesFilter(text: "knee"),
      SeriesFilter(patients: ["ID-1"], ages: AgeRange(least: 54, most: 54)),
    ]
    for filter in filters {
      #expect(try await listed(fixture, filter) == [Self.right, Self.right], "\(filter)")
    }
    let studies = try await fixture.find(.study, [.patientID: "ID-1"], returning: Self.tags)
    #expect(studies == [Self.right])
    let documents = try await fixture.find(
      .series, [.modality: "DOC", .studyDate: "20240301"], returning: Self.tags)
    #expect(documents == [Self.right])
    await fixture.stop()
  }

  @Test func theValuesFollowARemovalAndItsUndo() async throws {
    let fixture = try UserFixture()
    let id = try await fixture.store(pictures())
    try await fixture.store(document([.studyDate: "20240309", .studyDescription: "Letter"]))
    #expect(try await listed(fixture) == [Self.right, Self.right])
    #expect(try await listed(fixture, SeriesFilter(since: 20_240_302)).isEmpty)
    try await fixture.remove(id)
    #expect(try await listed(fixture) == [["20240309", "", "Letter"]])
    #expect(try await listed(fixture, SeriesFilter(names: ["A1"])).isEmpty)
    try await fixture.site.remove(.file(id), restores: true)
    #expect(try await listed(fixture) == [Self.right, Self.right])
    await fixture.stop()
  }

  @Test func anErasureLeavesNoValueOfTheSeriesThatGaveIt() async throws {
    let fixture = try UserFixture()
    let id = try await fixture.store(pictures())
    try await fixture.store(document())
    #expect(try await listed(fixture) == [Self.right, Self.right])
    try await fixture.network.erase([id.bytes])
    #expect(try await listed(fixture) == [["", "", ""]])
    for filter in [SeriesFilter(names: ["A1"]), SeriesFilter(text: "knee")] {
      #expect(try await listed(fixture, filter).isEmpty, "\(filter)")
    }
    await fixture.stop()
  }

  @Test func aSeriesThatLeavesAloneHasTheShiftedDateOfItsStudy() async throws {
    let fixture = try UserFixture()
    // A head would stay at the site.
    func knee(_ index: Int, date: String, accession: String) throws -> [UInt8] {
      try scan(
        index, patient: 1,
        [
          .bodyPart: "KNEE", .seriesDescription: "", .seriesUID: "1.7.\(index)", .studyDate: date,
          .accession: accession,
        ])
    }
    let dated = try await fixture.store(knee(1, date: "20240301", accession: "A1"))
    let undated = try await fixture.store(knee(2, date: "", accession: ""))
    var rows: [DicomAttributes] = []
    for id in [dated, undated] {
      var request = ListSeriesRequest(withFiles: true, ids: [id.bytes])
      request.purpose = .research
      rows += try await fixture.listing(request).series.map { CaseSummary($0).dicom }
    }
    try #require(rows.count == 2)
    #expect(rows[0].studyDate == rows[1].studyDate && rows[1].accession.isEmpty)
    #expect(!["", "20240301"].contains(rows[1].studyDate))
    await fixture.stop()
  }

  @Test func theAccessionNumberOfAnotherOrderStillFindsItsSeries() async throws {
    let fixture = try UserFixture()
    try await fixture.store(pictures())
    try await fixture.store(document([.accession: "B2"]))
    #expect(try await listed(fixture, SeriesFilter(names: ["B2"])) == [Self.right])
    let found = try await fixture.find(.study, [.accession: "B2"], returning: Self.tags)
    #expect(found == [["20240301", "B2", "Knee"]])
    await fixture.stop()
  }

  @Test func anotherSiteChoosesAmongPseudonymisedValues() async throws {
    let fixture = try UserFixture()
    try await fixture.store(pictures(), into: "research")
    try await fixture.store(
      scan(2, patient: 1, [.seriesUID: "1.7", .studyDate: ""]), into: "research")
    let north = try await fixture.otherSite()
    let seen = try await listed(north)
    try #require(seen.count == 2)
    #expect(seen[0] == seen[1] && seen[0][1].isEmpty && !["", "20240301"].contains(seen[0][0]))
    await north.network.stop([north.server, fixture.server])
  }
}
