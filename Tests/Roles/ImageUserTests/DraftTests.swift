import Base
import Cases
import Dicom
import Messages
import RPC
import SiteClient
import SiteMessages
import TestScheduling
import Testing
import UserTestSupport

@Suite(.calls) struct DraftTests {
  private let fixture: UserFixture
  private let draft: FileID

  init() async throws {
    fixture = try UserFixture()
    _ = try await fixture.store(Self.document(1, "Intact ligaments.", "VERIFIED"))
    draft = try await fixture.store(Self.document(2, "Osteosarcoma of the femur.", "UNVERIFIED"))
  }

  private static func document(_ number: Int, _ text: String, _ flag: String) -> [UInt8] {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.88.11", .instanceUID: "1.5.\(number)",
      .studyUID: "1.2.1", .seriesUID: "1.6.\(number)", .patientID: "ID-1", .modality: "SR",
      DicomTag(0x0040, 0xA493, .cs): flag, DicomTag(0x0008, 0x0023, .da): "20260302",
    ])
    set.set(DicomTag(0x0040, 0xA730, .sq), items: [DataSet([DicomTag(0x0040, 0xA160, .ut): text])])
    return set.file()
  }

  @Test func aDraftIsMarkedInItsTextAndInQuotations() async throws {
    let entry = try #require(await fixture.series(.init(text: "osteosarcoma")).first)
    #expect(entry.clauses == ["[draft] Osteosarcoma of the femur"])
    #expect(entry.labels[Label.report]?.contains("(draft):\nOsteosarcoma") == true)
    #expect(entry.reportLabels.filter(\.isDraft).map(\.value) == ["Osteosarcoma of the femur."])
    #expect(CaseSummary(entry).json(.commandLine, isOwn: true).line.contains("\"preliminary\""))
    await fixture.stop()
  }

  @Test func aPatientGetsNeitherTheTextNorTheFileOfADraft() async throws {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: .reader, "anna")
    let anna = try #require(Identity(uri: "sfmedir://test/main/reader/anna"))
    let site = Site(of: anna, timeouts: CallTimeouts(chosenSeconds: 300)) { _ in channel }
    let study = try #require(await site.series(of: [draft.bytes]).first?.central?.studyID)
    var bytes: [UInt8] = []
    let counts = try await Media(.ids([study]), at: site)
      .write(to: ZipStream(send: { bytes += $0 }), from: site)
    let zip = String(decoding: bytes, as: UTF8.self)
    #expect(counts.drafts == 1 && !zip.contains("Osteosarcoma"))
    for text in ["Intact ligaments.</p>", "final · 2 March 2026", "not final yet"] {
      #expect(zip.contains(text), "\(text)")
    }
    // A link shows this page.
    let series = try await site.seriesFiles(of: study)
    let handed = try await HandedReports.all(of: series, at: site)
    var page = StudyPage(pictureFailure: "")
    for one in series { page.add(one.row, sources: [], of: 0, reports: handed[study]) }
    let linked = String(decoding: page.bytes(originals: ""), as: UTF8.self)
    #expect(linked.contains("Intact ligaments.") && !linked.contains("Osteosarcoma"))
    await fixture.stop()
  }
}
