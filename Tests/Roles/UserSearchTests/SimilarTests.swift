import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@testable import Imaging
@testable import UserSearch

@Suite(.calls) struct SimilarTests {
  @Test func theAnswerJoinsTheStudyAndARetryHasTheSameUIDs() async throws {
    let fixture = try UserFixture()
    let query = try scan(0, patient: 1)
    let empty = try await fixture.similar(query)
    let id = try await fixture.store(scan(1, patient: 2))
    let answer = try await fixture.similar(query)
    #expect(answer.isAnswer && answer.string(.seriesDescription) == "Similar cases")
    #expect(answer.string(.studyUID) == "1.2.1" && answer.string(.patientName) == "Name^1")
    #expect(answer.string(.seriesUID) == empty.string(.seriesUID))
    #expect(answer.string(.instanceUID) != empty.string(.instanceUID))
    let callers = fixture.network.audit.callers(of: ImageUserMethods.similar, file: id.bytes)
    #expect(callers == ["pacs-1"])
    #expect(try await fixture.similar(query).string(.instanceUID) == answer.string(.instanceUID))
    for file in [answer.file(), TestImages.png(), try scan(0, patient: 1, [.studyUID: ""])] {
      #expect(await refusalOf { _ = try await fixture.similar(file) }?.code == .invalidArgument)
    }
    await fixture.stop()
  }

  @Test func casesAreOfDifferentPatientsAndNeverOfTheQueryOrWithheld() async throws {
    let fixture = try UserFixture()
    try await fixture.store(scan(1, patient: 1, [.studyUID: "1.9"]))
    // The query's picture under another id, and a further picture of that patient.
    try await fixture.store(scan(0, patient: 2))
    try await fixture.store(scan(2, patient: 2, [.studyUID: "1.10", .birthDate: "19510101"]))
    try await fixture.store(scan(3, patient: 3))
    try await fixture.site.withhold("ID-3")
    try await fixture.store(scan(4, patient: 4))
    try await fixture.store(scan(5, patient: 4, [.studyUID: "1.11", .birthDate: "19510101"]))
    let cases = try await fixture.cases(like: scan(0, patient: 1))
    #expect(cases.map(\.result.metadata?.dicom?.patientID) == ["ID-4"])
    for index in 10..<21 { try await fixture.store(scan(index, patient: index)) }
    #expect(try await fixture.cases(like: scan(0, patient: 1)).count == 10)
    await fixture.stop()
  }

  @Test func picturesThatMayShowANameStayOffTheSummary() async throws {
    let fixture = try UserFixture()
    let plain = try await fixture.store(scan(1, patient: 2))
    try await fixture.store(scan(2, patient: 3, [.burnedInAnnotation: "YES"]))
    try await fixture.store(scan(3, patient: 4, [.modality: "US"]))
    try await fixture.store(TestImages.png())
    let cases = try await fixture.cases(like: scan(0, patient: 1))
    #expect(cases.count == 4)
    #expect(cases.filter { $0.card(rank: 1).image != nil }.map(\.result.fileID) == [plain.bytes])
    await fixture.stop()
  }

  @Test func theThumbnailIsTheFoundFrame() async throws {
    let fixture = try UserFixture()
    var set = try DicomObject(scan(1, patient: 2, [.numberOfFrames: "3"])).dataSet
    let frames = try (1...3).map { try DicomObject(scan($0, patient: 2)).dataSet.bytes(.pixelData) }
    set.set(.pixelData, bytes: frames.flatMap { $0 ?? [] })
    try await fixture.store(set.file())
    var shown: Set<UInt32> = []
    for index in 4..<10 {
      let found = try #require(try await fixture.cases(like: scan(index, patient: 1)).first)
      let number = found.result.frameNumber
      try #require(number >= 1)
      #expect(found.picture == (try PictureFile(set.file()).frame(Int(number) - 1).presented()))
      shown.insert(number)
    }
    #expect(shown != [2])
    await fixture.stop()
  }

  @Test func aCardShowsKindAgeAndTheLabelsOfAllLevelsButNoName() async throws {
    let fixture = try UserFixture()
    let lineage = try await fixture.store(slices: 1...2, patient: 2).lineage
    try await fixture.site.label(
      .series(lineage.series),
      .init(["diagnosis": "glioma", "diagnosis": "cyst", "mrn": "20260101"]))
    try await fixture.site.label(.patient(lineage.patient), .init(["grade": "4", "note": "Name"]))
    let card = try #require(try await fixture.cases(like: scan(0, patient: 1)).first).card(
      rank: 1, showing: ["grade", "note"])
    #expect(card.title == "1.  glioma, cyst  grade=4" && card.detail.hasPrefix("MR"))
    #expect(card.detail.hasSuffix("54 y F"))
    await fixture.stop()
  }

  @Test func ageAndSexCarryNoOtherText() {
    #expect(DicomAttributes(age: "054Y", sex: "F").ageAndSex == "54 y F")
    #expect(DicomAttributes(age: "103Y", sex: "").ageAndSex == "90+ y")
    #expect(DicomAttributes(age: "Miller", sex: "Anna").ageAndSex == "")
  }
}
