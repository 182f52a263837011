import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import SiteClient
import SiteMessages
import SiteRules
import TestScheduling
import Testing
import UserTestSupport

/// Lists and DICOM searches have a person's present values, and the former ones still find her.
@Suite(.calls) struct PresentPatientTests {
  private static let tags: [DicomTag] = [.patientID, .issuer, .patientName, .birthDate, .sex]
  private static let former = PatientAlias(
    issuer: "OLD", id: "ID-1", birthDate: "19700102", name: "Albers^Anna", sex: "M")
  private static let present = PatientAlias(
    issuer: "NEW", id: "N-7", birthDate: "19600102", name: "Zander^Anna", sex: "F",
    isAnnounced: true)

  /// A further series of the first study.
  private static var undated: KeyValuePairs<DicomTag, String> {
    [
      .patientName: "Albers^Anna", .birthDate: "19700102", .sex: "M", .issuer: "OLD",
      .seriesUID: "1.3.3", .studyDate: "",
    ]
  }

  private let fixture: UserFixture
  private let patient: [UInt8]

  /// Stores two studies of the person under her former values.
  init() async throws {
    let fixture = try UserFixture()
    for study in 1...2 {
      let file = try scan(
        study, patient: 1,
        [
          .patientName: "Albers^Anna", .birthDate: "19700102", .sex: "M", .issuer: "OLD",
          .studyUID: "1.2.\(study)", .seriesUID: "1.3.\(study)", .studyDate: "20240301",
        ])
      try await fixture.store(file, into: "research")
    }
    patient = try #require(await fixture.series().first?.central?.patientID)
    self.fixture = fixture
  }

  private func write(_ aliases: PatientAlias...) async throws {
    try await fixture.site.change(PatientRecord.rowType.name(for: patient), .identify) {
      $0.set(PatientRecord(aliases: aliases), parent: Subject(patient))
    }
  }

  private func listed(_ filter: SeriesFilter = SeriesFilter()) async throws -> [[JSONValue?]] {
    try await fixture.series(filter).map { series in
      let json = CaseSummary(series).json(.http, isOwn: true)
      return ["patient", "patient_name", "birth_date", "sex", "age"].map { json[$0] }
    }
  }

  private func twice(_ texts: String...) -> [[JSONValue?]] {
    let row: [JSONValue?] = texts.map { JSONValue.string($0) }
    return [row, row]
  }

  @Test func listsHaveThePresentValuesUntilAnUndo() async throws {
    try await write(Self.present, Self.former)
    let filters = [
      SeriesFilter(), SeriesFilter(patients: ["N-7"]), SeriesFilter(patients: ["ID-1"]),
      SeriesFilter(find: "zand"), SeriesFilter(find: "albe"),
    ]
    for filter in filters {
      let expected = twice("N-7", "Zander^Anna", "19600102", "F", "064Y")
      #expect(try await listed(filter) == expected, "\(filter)")
    }
    try await write(Self.former)
    #expect(try await listed() == twice("ID-1", "Albers^Anna", "19700102", "M", "054Y"))
    #expect(try await listed(SeriesFilter(patients: ["N-7"])).isEmpty)
    #expect(try await listed(SeriesFilter(find: "zand")).isEmpty)
    await fixture.stop()
  }

  @Test func aFullerNameANewIssuerAndADeletedValueShow() async throws {
    var changed = Self.former
    changed.name = "Albers-Meier^Anna"
    changed.issuer = "NEW"
    changed.sex = ""
    changed.isAnnounced = true
    try await write(changed, Self.former)
    #expect(try await listed() == twice("ID-1", "Albers-Meier^Anna", "19700102", "", "054Y"))
    let found = try await fixture.find(.patient, [.patientID: "ID-1"], returning: Self.tags)
    #expect(found == [["ID-1", "NEW", "Albers-Meier^Anna", "19700102", ""]])
    let result = try await fixture.search(scan(9, patient: 9)).results.first
    #expect(result?.series?.central?.patient?.aliases.first == changed)
    await fixture.stop()
  }

  @Test func aDicomSearchByFormerValuesAnswersWithThePresentOnes() async throws {
    try await write(Self.present, Self.former)
    let now = ["N-7", "NEW", "Zander^Anna", "19600102", "F"]
    let cases: [(KeyValuePairs<DicomTag, String>, [String]?)] = [
      ([:], now), ([.patientID: "N-7", .issuer: "NEW"], now), ([.patientName: "*^Anna"], now),
      ([.patientID: "ID-1"], now), ([.patientID: "ID-*", .issuer: "OLD"], now),
      ([.patientName: "alb*"], now), ([.patientID: "N-7", .patientName: "Albers^Anna"], now),
      ([.patientID: "ID-1", .patientName: "Albers^Anna", .birthDate: "19700102", .sex: "M"], now),
      ([.patientID: "ID-1", .issuer: "NEW"], nil), ([.sex: "M"], nil),
    ]
    for (keys, values) in cases {
      for level: QueryLevel in [.patient, .study, .series, .instance] {
        let expected = values.map { Array(repeating: $0, count: level == .patient ? 1 : 2) } ?? []
        let found = try await fixture.find(level, keys, returning: Self.tags)
        #expect(found == expected, "\(level) \(keys)")
      }
    }
    await fixture.stop()
  }

  /// C-MOVE and C-GET search for the series that have the unique keys of their request.
  @Test func aRetrievalFindsAStudyUnderBothIDs() async throws {
    try await write(Self.present, Self.former)
    for id in ["ID-1", "N-7", "ID-2"] {
      let found = try await fixture.find(
        .series, [.patientID: id, .studyUID: "1.2.2"], returning: [.seriesUID])
      #expect(found == (id == "ID-2" ? [] : [["1.3.2"]]), "\(id)")
    }
    await fixture.stop()
  }

  @Test func aResearcherSeesNoChangeAndNoTrueValue() async throws {
    let researcher = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: .researcher, "rita")
    defer { researcher.close() }
    func seen() async throws -> [SeriesEntry] {
      try await fixture.items(ListSeriesRequest(), over: researcher).items.compactMap(\.series)
    }
    try await fixture.store(scan(3, patient: 1, Self.undated), into: "research")
    let before = try await seen().map { CaseSummary($0).json(.http, isOwn: true).line }
    try await write(Self.present, Self.former)
    let after = try await seen()
    #expect(after.map { CaseSummary($0).json(.http, isOwn: true).line } == before)
    #expect(after.count == 3 && after.allSatisfy { !CaseSummary($0).date.isEmpty })
    let sent = String(decoding: after.flatMap { $0.encoded() }, as: UTF8.self)
    #expect(!["Zander", "Albers", "19600102", "20240301"].contains { sent.contains($0) })
    await fixture.stop()
  }

  @Test func anotherSiteSeesNoChange() async throws {
    let north = try await fixture.otherSite()
    let before = try await north.series().map { CaseSummary($0).json(.http, isOwn: false).line }
    try await write(Self.present, Self.former)
    let after = try await north.series()
    #expect(after.map { CaseSummary($0).json(.http, isOwn: false).line } == before)
    #expect(after.count == 2 && after.allSatisfy { $0.central?.patient == nil })
    await north.network.stop([north.server, fixture.server])
  }
}
