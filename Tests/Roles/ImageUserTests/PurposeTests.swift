import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteClient
import SiteMessages
import SiteRules
import TestScheduling
import Testing
import UserTestSupport

/// What the user's daemon admits for each purpose, and the exports that rest on it. The first
/// patient is withheld, and the third one's series may show a face.
@Suite(.calls) struct PurposeTests {
  private let fixture: UserFixture
  private let withheld: TestObject
  private let plain: TestObject
  private let face: TestObject

  init() async throws {
    fixture = try UserFixture()
    let knee: KeyValuePairs<DicomTag, String> = [.bodyPart: "KNEE", .seriesDescription: ""]
    withheld = try await fixture.store(slices: 1...2, patient: 1, knee)
    plain = try await fixture.store(slices: 3...5, patient: 2, knee)
    face = try await fixture.store(
      slices: 6...7, patient: 3, [DicomTag(0x0028, 0x0302, .cs): "YES"])
    try await fixture.site.withhold("ID-1")
  }

  private func person(_ role: String) throws -> Identity {
    try #require(Identity(uri: "sfmedir://test/main/\(role)/anna"))
  }

  private func commandLine(_ role: Role = .reader) throws -> Site {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: role, "anna")
    return Site(of: try person(role.rawValue), timeouts: CallTimeouts(chosenSeconds: 300)) { _ in
      channel
    }
  }

  private func webServer() throws -> Site {
    let channel = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: .web, "web-1")
    return Site((channel, channel), for: try person("reader"), reason: nil)
  }

  private func patients(at site: Site) async throws -> Set<String> {
    Set(try await site.list(ListSeriesRequest()).series.map { CaseSummary($0).patient })
  }

  private func opens(_ id: FileID, at site: Site) async -> Bool {
    (try? await site.download(GetFileRequest(fileID: id.bytes)) { _, _ in }) != nil
  }

  @Test func onlyCareAdmitsAWithheldPatient() async throws {
    let site = try commandLine()
    #expect(try await patients(at: site.with(purpose: .care)) == ["ID-1", "ID-2", "ID-3"])
    #expect(try await patients(at: site) == ["ID-2", "ID-3"])
    for purpose in [Purpose.care, .browsing, .research] {
      let stated = site.with(purpose: purpose)
      #expect(await opens(withheld.fileIDs[0], at: stated) == (purpose == .care))
      #expect(await opens(face.fileIDs[0], at: stated) == (purpose != .research))
      #expect(await opens(plain.fileIDs[0], at: stated))
    }
    await fixture.stop()
  }

  @Test(arguments: [OmissionReason.inDoubt, .otherPerson])
  func aQuestionedStudyIsOnlyForTheSitesReaders(reason: OmissionReason) async throws {
    let lineage = plain.lineage
    if reason == .inDoubt {
      try await fixture.site.change(StudyDoubts.rowType.name(for: lineage.study.bytes), .identify) {
        $0.set(StudyDoubts(open: [StudyDoubt(reason: .refiled)]), parent: .study(lineage.study))
      }
    } else {
      let record = PatientRecord(aliases: [PatientAlias(id: "ID-9", name: "Roth^Ben", sex: "M")])
      let name = PatientRecord.rowType.name(for: lineage.patient.bytes)
      try await fixture.site.change(name, .identify) {
        $0.set(record, parent: .patient(lineage.patient))
      }
    }
    let site = try commandLine()
    let listed = try await site.series(of: [lineage.series.bytes])
    let json = CaseSummary(try #require(listed.first)).json(.http, isOwn: true)
    #expect((json["doubts"] != nil) == (reason == .inDoubt))
    #expect(await opens(plain.fileIDs[0], at: site))
    #expect(await !opens(plain.fileIDs[0], at: site.with(purpose: .research)))
    let ids = Export.Selection.ids([lineage.series.bytes])
    #expect(await refusalOf { _ = try await Media(ids, at: site) }?.code == .invalidArgument)
    let export = try await Export(ids, pseudonymised: true, at: site)
    #expect(export.fileCount == 0 && Set(export.notPseudonymised.map(\.reason)) == [reason])

    let researcher = try commandLine(.researcher)
    #expect(try await researcher.list(ListSeriesRequest()).series.isEmpty)
    let counted = try await Export(.filter(SeriesFilter()), pseudonymised: true, at: researcher)
    #expect(counted.notPseudonymised.filter { $0.reason == reason }.map(\.files) == [3])
    await fixture.stop()
  }

  @Test func aCallWithoutAPurposeGetsNoWithheldPatient() async throws {
    let site = try commandLine()
    let listed = try await site.replies(to: ImageUserMethods.listSeries, ListSeriesRequest())
    #expect(listed.flatMap(\.series).count == 2)
    let id = withheld.fileIDs[0].bytes
    let file = await refusalOf {
      _ = try await site.replies(to: ImageUserMethods.getFile, GetFileRequest(fileID: id))
    }
    let search = await refusalOf {
      _ = try await site.replies(
        to: ImageUserMethods.queryImages, QueryImagesHeader(count: 1, stored: .id(id)))
    }
    #expect(file?.reason == .notStored && search?.reason == .notStored)
    await fixture.stop()
  }

  @Test func neitherTheWebServerNorAResearcherGetsCare() async throws {
    let request = ListSeriesRequest(withOmissions: true)
    for (site, series) in [(try webServer(), 2), (try commandLine(.researcher), 1)] {
      let greedy = site.with(purpose: .care)
      #expect(await !opens(withheld.fileIDs[0], at: greedy))
      for asking in [site, greedy] {
        let reply = try await asking.list(request)
        // A count would confirm a guess about a withheld patient.
        #expect(reply.series.count == series)
        #expect(reply.omissions.map(\.files) == (series == 1 ? [UInt64(face.fileIDs.count)] : []))
      }
    }
    await fixture.stop()
  }

  @Test func anExportCountsWhatItLeavesOutWithTheReasons() async throws {
    let site = try commandLine().with(purpose: .care)
    let export = try await Export(.filter(SeriesFilter()), pseudonymised: true, at: site)
    #expect(export.fileCount == 3 && export.withheld.files == 2)
    #expect(export.withheld.map(\.reason) == [.withheld])
    #expect(Set(export.notPseudonymised.map(\.fileID)) == Set(face.fileIDs.map(\.bytes)))
    #expect(export.notPseudonymised.map(\.reason) == [.head, .head])
    let lines = export.notPseudonymised.lines
    #expect(lines.count == 1 && lines[0].hasPrefix("2 files: the series may show a face"))
    var sink = MemorySink()
    try await export.write(to: &sink, from: site)
    #expect(sink.files.count == 3 && !sink.manifest.contains("ID-"))

    let named = [withheld.fileIDs[1], face.fileIDs[1], plain.fileIDs[1]].map(\.bytes)
    let some = try await Export(.ids(named), pseudonymised: true, at: site)
    #expect(some.fileCount == 1 && some.withheld.files == 1)
    #expect(some.notPseudonymised.map(\.fileID) == [named[1]])
    await fixture.stop()
  }

  @Test(arguments: [false, true]) func bothDoorsExportTheSameBytes(pseudonymised: Bool) async throws
  {
    // The files of one series have one name, and are not named one after the other.
    let ids = [plain.fileIDs[0].bytes, face.lineage.study.bytes, plain.fileIDs[2].bytes]
    var sinks: [MemorySink] = []
    for site in [try commandLine(), try webServer()] {
      var sink = MemorySink()
      try await Export(.ids(ids), pseudonymised: pseudonymised, at: site)
        .write(to: &sink, from: site)
      sinks.append(sink)
    }
    #expect(sinks[0].files.count == (pseudonymised ? 2 : 4))
    #expect(sinks[0].files == sinks[1].files && sinks[0].manifest == sinks[1].manifest)
    await fixture.stop()
  }

  @Test func anExportTakesMoreIDsThanOneCall() async throws {
    let ids = [[UInt8]](repeating: plain.lineage.series.bytes, count: 1001)
    #expect(try await Export(.ids(ids), pseudonymised: false, at: commandLine()).fileCount == 3)
    await fixture.stop()
  }

  @Test func aPatientWhoObjectsDuringAnExportIsLeftOut() async throws {
    let site = try commandLine().with(purpose: .care)
    let ids = [plain.lineage.series.bytes, face.lineage.series.bytes]
    let export = try await Export(.ids(ids), pseudonymised: false, at: site)
    try await fixture.site.withhold("ID-2")
    var sink = MemorySink(interlude: { try await fixture.site.withhold("ID-3") })
    #expect(try await export.write(to: &sink, from: site) == [ids[0]])
    #expect(sink.files.isEmpty && sink.manifest.contains("no longer available"))
    await fixture.stop()
  }

  @Test func anExportNamesAFileThatWasStoredWithDamage() async throws {
    let id = try await fixture.store(Array(scan(9, patient: 4).dropLast(100)))
    let site = try commandLine()
    var sink = MemorySink(interlude: {})
    try await Export(.ids([id.bytes]), pseudonymised: false, at: site).write(to: &sink, from: site)
    #expect(sink.files.count == 1 && sink.omissions.contains("damaged,damaged,1,\(id.bytes.hex)"))
    await fixture.stop()
  }
}
