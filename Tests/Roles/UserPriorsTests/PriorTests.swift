import Base
import Cases
import Dicom
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserPriors
@testable import UserViewing

@Suite(.calls) struct PriorTests {
  /// Stores a study of a patient with six slices, 20 mm apart from `origin` on. Each study shows
  /// the same pictures.
  @discardableResult
  private func store(
    _ fixture: UserFixture, patient: Int, year: Int, origin: Int = 0, part: String = "HEAD",
    isFeetFirst: Bool = false
  ) async throws -> TestObject {
    let uid = "1.5.\(patient).\(year)"
    return try await fixture.site.store(
      (0..<6).map {
        try scan(
          $0, patient: patient,
          [
            .studyUID: uid, .seriesUID: uid + ".1", .instanceUID: "\(uid).1.\($0)", .bodyPart: part,
            .studyDate: "\(year)0301", .seriesDescription: "T1",
            DicomTag(0x0020, 0x0037, .ds): isFeetFirst ? "-1\\0\\0\\0\\1\\0" : "1\\0\\0\\0\\1\\0",
            DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(origin + 20 * $0)",
          ])
      })
  }

  private func id(_ object: TestObject, _ fixture: UserFixture) async throws -> [UInt8] {
    try await fixture.site.view(of: object.fileIDs[0]).lineage.series.bytes
  }

  private func list(_ request: ListPriorsRequest, _ fixture: UserFixture) async throws
    -> [SeriesEntry]
  {
    try await fixture.client.replies(ImageUserMethods.listPriors, request).flatMap(\.items)
      .compactMap(\.series)
  }

  @Test func aListingNamesThePriorsOfTheSamePatientOnly() async throws {
    let fixture = try UserFixture()
    let earlier = try await id(store(fixture, patient: 1, year: 2024), fixture)
    try await store(fixture, patient: 2, year: 2025)
    try await store(fixture, patient: 1, year: 2026)
    let listed = try await list(ListPriorsRequest(), fixture)
    #expect(listed.map { $0.priors?.priors.map(\.seriesID) } == [[earlier], [], []])
    #expect(listed[1].priors?.obstacle == .firstStudy)
  }

  @Test func aLevelIsFoundWhateverTheOriginAndTheDirection() async throws {
    let fixture = try UserFixture()
    let earlier = try await store(fixture, patient: 1, year: 2024, origin: -437, isFeetFirst: true)
    let current = try await id(store(fixture, patient: 1, year: 2026), fixture)
    let request = ListPriorsRequest(
      listing: .init(ids: [try await id(earlier, fixture)]), levelsAgainst: current)
    let level = try #require(await list(request, fixture).first?.level)
    #expect(abs(level.millimetres + 437) <= 3 && level.basis == .descriptors)
  }

  @Test func theLevelsOfTwoPatientsAreRefused() async throws {
    let fixture = try UserFixture()
    let stranger = try await id(store(fixture, patient: 2, year: 2024), fixture)
    let current = try await id(store(fixture, patient: 1, year: 2026), fixture)
    let refusal = await refusalOf {
      _ = try await list(
        ListPriorsRequest(listing: .init(ids: [stranger]), levelsAgainst: current), fixture)
    }
    #expect(refusal?.message.contains("different patients") == true)
  }

  @Test func anArrivalFetchesItsPriorAndNoOtherSeries() async throws {
    let fixture = try UserFixture { $0.cacheBytes = 256 << 20 }
    let core = fixture.core
    let earlier = [
      try await store(fixture, patient: 1, year: 2023),
      try await store(fixture, patient: 1, year: 2024, part: "KNEE"),
      try await store(fixture, patient: 2, year: 2025),
    ]
    func fetchArrivals() async throws {
      try await core.readChanges()
      _ = try await fixture.user.host.jobs.pass(
        fixture.feature(ViewingFeature.self).arrivals.job(at: fixture.core.site))
    }
    try await fetchArrivals()
    for object in earlier {
      await core.originals.cache.remove(try #require(ObjectID(object.record.objectID)))
    }
    try await store(fixture, patient: 1, year: 2026)
    try await fetchArrivals()
    #expect(earlier.map { $0.fileIDs.count(where: core.originals.cache.hasContent) } == [6, 0, 0])
  }
}

@Suite(.computes) struct LevelMatcherTests {
  /// Matches slices of a body whose pictures are `look(level)`. The second series has its origin
  /// 100 mm lower.
  private func match(_ own: [Double], _ other: [Double], look: (Double) -> [Double])
    -> (millimetres: Double, isSure: Bool)
  {
    let pictures = (own + other).map(look)
    func distance(_ one: Int, _ other: Int) -> Double {
      zip(pictures[one], pictures[other]).map(-).reduce(0) { $0 + $1 * $1 }
    }
    return LevelMatcher(own, other.map { $0 + 100 }, measures: [(1, distance)]).best()
  }

  /// A picture in which each organ fades in and out within 60 mm.
  private func body(_ level: Double) -> [Double] {
    stride(from: -30.0, to: 900, by: 10).map { max(0, 1 - abs(level - $0) / 30) }
  }

  @Test(arguments: [0.0, 7, 14, 21])
  func theOffsetIsFoundBetweenKeySlicesThatAreFarApart(_ start: Double) {
    let found = match(
      Array(stride(from: 0, to: 840, by: 28)), Array(stride(from: 300 + start, to: 700, by: 28)),
      look: body)
    #expect(abs(found.millimetres - 100) < LevelMatcher.toleranceMillimetres && found.isSure)
  }

  @Test func seriesWithoutACommonPartAreUnsure() {
    let found = match(
      Array(stride(from: 0, to: 200, by: 15)), Array(stride(from: 400, to: 600, by: 15)), look: body
    )
    #expect(!found.isSure)
  }

  @Test func aPatternThatRepeatsIsUnsure() {
    let levels = Array(stride(from: 0.0, to: 400, by: 10))
    let found = match(levels, Array(levels[15..<23])) {
      body($0.truncatingRemainder(dividingBy: 80))
    }
    #expect(!found.isSure)
  }

  @Test func singleSlicesAndAbsurdPositionsEndUnsure() {
    #expect(!match([5], [9], look: body).isSure)
    #expect(!match([-2e6, 0, 2e6], [-2e6, 1, 2e6], look: body).isSure)
  }
}
