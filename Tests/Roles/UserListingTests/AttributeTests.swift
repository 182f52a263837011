import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

/// Filters by the attributes that have no field of their own.
@Suite(.calls) struct AttributeTests {
  private func filter(_ pairs: KeyValuePairs<String, String>) -> SeriesFilter {
    SeriesFilter(attributes: pairs.map { AttributeCondition(name: $0, values: [$1]) })
  }

  private func list(_ filter: SeriesFilter, _ fixture: UserFixture) async throws -> ListSeriesReply
  {
    let request = ListSeriesRequest(filter: filter, withCounts: true)
    return try #require(await fixture.client.replies(ImageUserMethods.listSeries, request).last)
  }

  /// Three series, of which none has a derived row.
  private func hospital() async throws -> UserFixture {
    let fixture = try UserFixture()
    for (patient, name) in [(1, "Weber^Ute"), (2, "WEBER^UTE"), (3, "Roth^Ute")] {
      try await fixture.store(scan(patient, patient: patient, [.referringPhysician: name]))
    }
    return fixture
  }

  private func set(_ institution: String, patient: Int, _ fixture: UserFixture) async throws {
    let found = try await fixture.series(SeriesFilter(patients: ["ID-\(patient)"]))
    let id = try #require(found.first?.central?.seriesID)
    let value = DerivedAttributes(reading: DataSet([DicomTag(0x0008, 0x0080, .lo): institution]))
    try await fixture.site.change(DerivedAttributes.rowType.name(for: id), .derive) {
      $0.set(value, parent: Subject(id))
    }
  }

  @Test func anAttributeOfTheSummaryNeedsNoRow() async throws {
    let fixture = try await hospital()
    let weber = filter(["referring_physician": "ute weber"])
    #expect(try await fixture.patients(weber).sorted() == ["ID-1", "ID-2"])
    let reply = try await list(weber, fixture)
    #expect(reply.coverage == AttributeCoverage())
    let counts = reply.counts?.values.filter { $0.filter == "referring_physician" }
    #expect(counts?.map(\.series) == [2])
  }

  @Test func anAnswerCountsTheSeriesWhoseRowIsMissing() async throws {
    let fixture = try await hospital()
    let north = filter(["institution": "north wing"])
    #expect(try await list(north, fixture).coverage?.uncomparedSeries == 3)
    try await set("North Wing", patient: 1, fixture)
    #expect(try await fixture.patients(north) == ["ID-1"])
    #expect(try await list(north, fixture).coverage?.uncomparedSeries == 2)
    let both = filter(["institution": "north wing", "referring_physician": "weber"])
    #expect(try await list(both, fixture).coverage?.uncomparedSeries == 1)
    let search = try await fixture.search(scan(9, patient: 9)) { $0.filter = north }
    #expect(search.results.map(\.metadata?.shownPatient) == ["ID-1"])
    #expect(search.summary.coverage?.uncomparedSeries == 2)
    let status = try await fixture.client.unary(ImageUserMethods.userStatus, Empty(), .generous)
    #expect(status.seriesToDerive == 2)
  }

  @Test func aChangedRowReachesTheIndex() async throws {
    let fixture = try await hospital()
    for (institution, expected) in [("North", ["ID-3"]), ("South", [])] {
      try await set(institution, patient: 3, fixture)
      #expect(try await fixture.patients(filter(["institution": "north"])) == expected)
    }
  }

  @Test func anUnknownAttributeIsRefused() async throws {
    let fixture = try await hospital()
    let refusal = await refusalOf { _ = try await fixture.patients(filter(["station": "CT 2"])) }
    #expect(refusal?.reason == .unanswerableFilter)
  }
}
