import Base
import Cases
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing

/// Cohorts at a daemon that has one series.
@Suite(.calls) struct CohortTests {
  private static let file = FileEntry(
    fileID: FileID(marking: sha256([1])).bytes,
    metadata: FileMetadata(
      dicom: DicomAttributes(
        patientID: "100", patientName: "Albers^Anna", accession: "A1", studyUid: "1.8.1",
        studyDate: "20190304", birthDate: "19580714")),
    seriesID: SeriesID(marking: sha256([2])).bytes)

  @Test(arguments: [
    "patient_id|999|100", "study_uid|1.8.1,A9|1.8.1,A1", "study_date|2026-03-01|03/04/2019",
    "birth_date|1958-07-15|14.07.1958", "name|Berta Albers|Anna Albers",
  ])
  func aRowThatContradictsItsCaseIsRefused(cells: String) async throws {
    let network = try TestNetwork()
    let server = try network.serve(.imageUser, "mu-1") { router in
      router.streaming(ImageUserMethods.listSeries) { call in
        let filter = try await call.receiveMessage().filter ?? SeriesFilter()
        let isFound = !Set(filter.names + filter.patients).isDisjoint(with: ["100", "A1", "1.8.1"])
        let series = ListedItem(item: .series(SeriesEntry(central: Self.file, files: 1)))
        try await call.send(ListSeriesReply(items: isFound ? [series] : []))
      }
    }.server
    let channel = try network.channel(to: server.address, of: .imageUser, as: .web, "web-1")
    let person = try #require(Identity(uri: "sfmedir://test/main/reader/anna"))
    let site = Site((channel, channel), for: person, reason: nil)
    let parts = cells.split(separator: "|")
    func cohort(_ cell: Substring) async throws -> Cohort {
      let row = cell.contains(",") ? String(cell) : "\(cell),A1"
      let table = try CaseTable(Array("\(parts[0]),accession\n\(row)".utf8), .init())
      return try await Cohort(table, at: site)
    }
    let error = await #expect(throws: TableError.self) { try await cohort(parts[1]) }
    #expect(error?.line == 2)
    #expect(try await cohort(parts[2]).ids == [Self.file.seriesID])
    await network.stop([server])
  }
}
