import Base
import Dicom
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@Suite(.calls) struct QualityReviewTests {
  private let fixture: UserFixture

  init() throws { fixture = try UserFixture() }

  private func review(as role: Role = .reader, ids: [[UInt8]] = []) async throws -> [QualityRow] {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: role, "anna")
    let person = try #require(Identity(uri: "sfmedir://test/main/\(role.rawValue)/anna"))
    let site = Site(of: person, timeouts: CallTimeouts(chosenSeconds: 300)) { _ in channel }
    let (rows, summary) = try await site.quality(QualityRequest(key: "diagnosis", ids: ids))
    #expect(summary.series == UInt64(rows.count))
    return rows
  }

  @Test func aCopyIsFoundUntilOneOfItsPatientsIsWithheld() async throws {
    var ids: [[UInt8]] = []
    for (picture, patient) in [(1, 1), (2, 2), (1, 3)] {
      ids.append(try await fixture.store(scan(picture, patient: patient)).bytes)
    }
    let rows = try await review()
    #expect(rows.map { $0.issues.map(\.kind) } == [["copy"], [], []])
    #expect(
      Set([rows[0].subject?.fileID, rows[0].issues[0].others[0].fileID]) == [ids[0], ids[2]])
    #expect(try await review(ids: Array(ids[..<2])).map(\.issues) == [[], []])
    try await fixture.site.withhold("ID-3")
    #expect(try await review().map(\.issues) == [[], []])
    #expect(try await review(ids: [ids[2]]).isEmpty)
    await fixture.stop()
  }

  @Test func aSeriesWithAGapIsListed() async throws {
    for number in [1, 2, 3, 5] {
      let place: KeyValuePairs<DicomTag, String> = [
        DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(number)",
        DicomTag(0x0020, 0x0037, .ds): #"1\0\0\0\1\0"#,
      ]
      try await fixture.store(scan(number, patient: 1, place))
    }
    let issues = try await review().flatMap(\.issues)
    #expect(issues.map(\.detail) == ["1 slice (number 4) is missing between 3 and 5 mm"])
    await fixture.stop()
  }

  @Test func aPersonWhoMayNotOpenFilesGetsNoReview() async throws {
    let error = await #expect(throws: RPCError.self) { try await review(as: .uploader) }
    #expect(error?.code == .permissionDenied)
    await fixture.stop()
  }

  @Test func manyIDsThatNameNothingAreRefusedEarly() async throws {
    let ids = (0..<5000).map { SeriesID(marking: sha256(Array("\($0)".utf8))).bytes }
    let refusal = await #expect(throws: RPCError.self) { try await review(ids: ids) }
    #expect(refusal?.message.contains("name nothing") == true)
    await fixture.stop()
  }
}
