import Base
import Cases
import Dicom
import Enrollment
import ImageTestSupport
import Imaging
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

private let orientation = DicomTag(0x0020, 0x0037, .ds)
private let axial = "1\\0\\0\\0\\1\\0"
private let sagittal = "0\\1\\0\\0\\0\\-1"

/// Lists and searches by what is known about a series.
@Suite(.calls) struct CatalogueTests {
  @Test func aShortListHasAllSeriesOfItsStudies() async throws {
    let fixture = try UserFixture()
    let first = try await fixture.store(scan(1, patient: 1, [.modality: "CT"]))
    let second = try await fixture.store(scan(2, patient: 1, [.seriesUID: "1.3.9"]))
    try await fixture.store(scan(3, patient: 2))
    let call = try await fixture.client.open(ImageUserMethods.listSeries, fixture.options)
    try await call.sendLast(
      ListSeriesRequest(filter: SeriesFilter(ids: [first.bytes]), withStudies: true))
    let reply = try await call.receiveOnly()
    #expect(reply.items.map(\.series?.central?.fileID) == [first.bytes])
    #expect(Set(reply.studies.map(\.central?.fileID)) == [first.bytes, second.bytes])
    await fixture.stop()
  }

  /// An axial CT with a report, a sagittal CT, an axial MR and a PNG file.
  private func hospital() async throws -> UserFixture {
    let fixture = try UserFixture()
    let chest: KeyValuePairs<DicomTag, String> = [
      .modality: "CT", .bodyPart: "CHEST", orientation: axial, .studyDate: "20240301",
    ]
    for index in 1...3 { try await fixture.store(scan(index, patient: 1, chest)) }
    try await fixture.store(report("Two nodules. Läsion \"NEAR\" the hilum."))
    try await fixture.store(
      scan(
        4, patient: 2,
        [.modality: "CT", orientation: sagittal, .studyDate: "20250301", .age: "070Y", .sex: "M"]),
      into: "research")
    try await fixture.store(
      scan(
        5, patient: 3,
        [
          orientation: axial, .studyDate: "20230301", .accession: "A3",
          .age: "006M",
        ]),
      labels: ["diagnosis": "C71.1", "grade": "4"])
    try await fixture.store(
      TestImages.png(), name: "knee.png", patient: "png", labels: ["grade": "2"])
    return fixture
  }

  private func report(_ text: String, patient: Int = 1) -> [UInt8] {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.88.11", .instanceUID: "1.5.\(patient)",
      .studyUID: "1.2.\(patient)",
      .seriesUID: "1.6", .patientID: "ID-\(patient)", .modality: "SR", .studyDate: "20240301",
    ])
    set.set(DicomTag(0x0040, 0xA730, .sq), items: [DataSet([DicomTag(0x0040, 0xA160, .ut): text])])
    return set.file()
  }

  @Test func eachFilterSelectsItsSeriesWithTheLatestFirst() async throws {
    let fixture = try await hospital()
    let bodyPart = try #require(Attribute(named: "body_part"))
    let cases: [(SeriesFilter, [String])] = [
      (.init(), ["ID-2", "ID-1", "ID-1", "ID-3", "png"]),
      (SeriesFilter().with(.modality, ["ct"]), ["ID-2", "ID-1"]),
      (SeriesFilter().with(.modality, ["MR", ""]), ["ID-3", "png"]),
      (SeriesFilter().with(.modality, ["CT"]).with(.plane, ["axial"]), ["ID-1"]),
      (SeriesFilter().with(.modality, ["US"]), []),
      (SeriesFilter().with(bodyPart, ["chest"]), ["ID-1"]),
      (SeriesFilter().with(.sex, ["M"]), ["ID-2"]),
      (SeriesFilter(sites: ["main"]).with(.sex, ["M"]), ["ID-2"]), (.init(sites: ["north"]), []),
      (.init(collections: ["research"]), ["ID-2"]),
      (.init(patients: ["png", "id-1"]), ["png"]),
      (.init(names: ["A3", "1.3.2"]), ["ID-2", "ID-3"]),
      (.init(labels: .init(["grade": ""])), ["ID-3", "png"]),
      (.init(labels: .init(["grade": "2", "grade": "4", "diagnosis": "c71.1"])), ["ID-3"]),
      (.init(labels: .init(["diagnosis": "C71"])), []),
      (.init(ages: .init(least: 54, most: 69)), ["ID-1", "ID-1"]),
      (.init(ages: .init(least: 55, most: 255)), ["ID-2"]),
      (.init(ages: .init()), ["ID-3"]),
      (SeriesFilter(since: 20_240_301, until: 20_250_228).with(.modality, ["CT", ""]), ["ID-1"]),
      (.init(until: 20_230_301), ["ID-3"]),
      (SeriesFilter(text: "nodule, LASION").with(.modality, ["CT"]), ["ID-1"]),
      (.init(text: "nodule mass"), []),
      (.init(text: "knee"), ["png"]), (.init(text: "C71.1"), ["ID-3"]),
    ]
    for (filter, patients) in cases {
      #expect(try await fixture.patients(filter) == patients, "\(filter)")
    }
    await fixture.stop()
  }

  @Test func theCentralFileDoesNotDependOnTheObjectsOfItsSeries() async throws {
    let fixture = try UserFixture()
    // The slices are 1 mm apart, so the last one of an object is no key slice.
    let position = DicomTag(0x0020, 0x0032, .ds)
    let files = try (1...81).map {
      try scan($0, patient: 1, [orientation: axial, position: "0\\0\\\($0)"])
    }
    var ids: [FileID] = []
    for part in [files[..<41], files[41...]] {
      ids += try await fixture.site.store(Array(part)).fileIDs
    }
    fixture.master.fail(MasterCloudMethods.listFiles, with: [RPCError(.internalError, "broken")])
    let nearest = try #require(FileID(await fixture.series().first?.central?.fileID ?? []))
    #expect(ids.contains(nearest) && nearest != ids[40])
    for _ in 0..<2 { #expect(try await fixture.series().map(\.central?.fileID) == [ids[40].bytes]) }
    #expect(fixture.master.calls(MasterCloudMethods.listFiles) == 2)
    await fixture.stop()
  }

  @Test func wordsFindWhatOneClauseAffirms() async throws {
    let fixture = try UserFixture()
    let reports = [
      "Effusion on the left. Pneumothorax on the right.", "Small left pneumothorax. No effusion.",
      "Kein Pneumothorax.", "右肺上叶见磨玻璃结节",
    ]
    for (patient, text) in zip(1..., reports) {
      try await fixture.store(
        TestImages.png(patient), patient: "\(patient)", labels: ["report": text])
    }
    for (text, patients) in [
      ("pneumothorax", "21"), ("left pneumothorax", "2"), ("pneumothorax, no effusion", "2"),
      ("no left pneumothorax", "31"), ("\"pneumothorax\"", "321"), ("\"no effusion\"", "2"),
      ("\"effusion no\"", ""), ("结节 or erguss", "1"), ("\"结节\"", "4"), ("png effusion", "1"),
    ] {
      #expect(
        try await fixture.patients(.init(text: text)).sorted(by: >).joined() == patients, "\(text)")
    }
    let unknown = try await fixture.series(.init(text: "结节", verdicts: ["unknown"]))
    #expect(unknown.map(\.searchedLiterally) == [true])
    let found = try await fixture.search(TestImages.png()) { $0.filter = .init(text: "right PTX") }
    #expect(found.results.map(\.series?.clauses) == [["Pneumothorax on the right"]])
    await fixture.stop()
  }

  /// Three patients share each date, and each study has an MR and a report.
  @Test func pagesOfASearchByWordsHaveEachSeriesOnce() async throws {
    let fixture = try UserFixture()
    for patient in 0..<24 {
      let date = "\(20_240_128 - patient / 3)"
      try await fixture.store(scan(1, patient: patient, [.studyDate: date]))
      try await fixture.store(
        report(patient % 2 == 0 ? "Nodule." : "Nodule. Effusion.", patient: patient))
    }
    for (text, step) in [
      ("MR nodule", 1), ("MR, no effusion", 2), ("MR nodule, no \"effusion\"", 2),
    ] {
      var request = ListSeriesRequest(filter: .init(text: text), limit: 5)
      var found: [String] = []
      repeat {
        let call = try await fixture.client.open(ImageUserMethods.listSeries, fixture.options)
        try await call.sendLast(request)
        let reply = try #require(try await call.receiveMessage())
        found += reply.items.compactMap(\.series?.central?.metadata?.shownPatient)
        request.cursor = reply.nextCursor
      } while !request.cursor.isEmpty
      let wanted = stride(from: 0, to: 24, by: step).map { "ID-\($0)" }
      let expected = try await fixture.patients(SeriesFilter().with(.modality, ["MR"])).filter(
        wanted.contains)
      #expect(found == expected && found.count == wanted.count, "\(text)")
    }
    await fixture.stop()
  }

  @Test func theSyntaxOfTheEngineIsPlainText() async throws {
    let fixture = try await hospital()
    for text in [
      "nod*", "terms:x", "x", "nodule' | 'knee", "'; DROP TABLE x",
    ] {
      #expect(try await fixture.patients(.init(text: text)) == [], "\(text)")
    }
    for text in ["\"NEAR(", "-nodule", "^nodule *, {hilum}", "(nodule"] {
      #expect(
        try await fixture.patients(SeriesFilter(text: text).with(.modality, ["CT"])) == ["ID-1"],
        "\(text)")
    }
    for filter in [
      SeriesFilter(text: "* \""), .init(since: 2, until: 1),
      .init(text: String(repeating: "a ", count: 65)),
    ] {
      #expect(await refusalOf { _ = try await fixture.series(filter) }?.reason == .unusableFilter)
    }
    await fixture.stop()
  }

  @Test func aRowFollowsItsFilesAndAReportGoesWithItsFile() async throws {
    let fixture = try UserFixture()
    var ids: [FileID] = []
    for index in [3, 1, 2] { ids.append(try await fixture.store(scan(index, patient: 1))) }
    // The same Series Instance UID does not join the reports of two studies.
    try await fixture.store(report("fracture", patient: 2))
    let document = try await fixture.store(report("nodule"))
    let row = try #require(
      try await fixture.series(SeriesFilter(text: "nodule").with(.modality, ["MR"])).first)
    #expect(
      row.central?.fileID == ids[2].bytes && row.slices == 3 && row.labels["report"] == "nodule")
    for id in [document, ids[2]] { try await fixture.remove(id) }
    #expect(try await fixture.series(.init(text: "nodule")).isEmpty)
    let request = ListSeriesRequest(filter: SeriesFilter().with(.modality, ["MR"]), withFiles: true)
    let items = try await fixture.items(request).items
    #expect(items.first?.series?.files == 2 && items.first?.series?.labels == [])
    #expect(items.compactMap(\.file?.fileID) == [ids[1].bytes, ids[0].bytes])
    for id in ids[..<2] { try await fixture.remove(id) }
    #expect(try await fixture.items(request).items.isEmpty)
    await fixture.stop()
  }

  @Test func aLongListHasEachSeriesOnceAndALimitCutsIt() async throws {
    let fixture = try UserFixture()
    fixture.master.sendChanges(inMessagesOf: 50)
    let long = String(repeating: "word ", count: 1000)
    for patient in 1...250 { try await fixture.store(report(long, patient: patient)) }
    #expect(try await Set(fixture.patients(.init())).count == 250)
    for (limit, more) in [(1, true), (199, true), (200, true), (249, true), (250, false)] {
      let list = try await fixture.items(ListSeriesRequest(limit: UInt32(limit)))
      #expect(list.items.count == limit && list.more == more, "\(limit)")
    }
    await fixture.stop()
  }

  @Test func aDicomQueryFindsItsOwnKindAndFiltersApplyBeforeTheRanking() async throws {
    let fixture = try await hospital()
    // The same pixels as the sagittal CT.
    let query = try scan(4, patient: 9, [.modality: "CT", orientation: axial])
    #expect(try await fixture.search(query).summary.ownKind?.kind == "axial CT")
    #expect(try await Set(fixture.found(.init(count: 9), file: query)) == ["ID-1", "png"])
    #expect(try await fixture.found(.init(anyKind: true), file: query) == ["ID-2"])
    #expect(
      try await fixture.found(.init(filter: SeriesFilter().with(.modality, ["MR"])), file: query)
        == ["ID-3"])
    #expect(
      try await fixture.found(.init(filter: .init(text: "nodule"), anyKind: true), file: query) == [
        "ID-1"
      ])
    #expect(try await fixture.found(.init(filter: .init(text: "zebra")), file: query) == [])
    // A sagittal reference picture in an axial series is no axial slice.
    let reference = try await fixture.store(
      scan(4, patient: 1, [.modality: "CT", orientation: sagittal]))
    #expect(try await !fixture.search(query).results.contains { $0.fileID == reference.bytes })
    await fixture.stop()
  }

  @Test func aPictureWithoutAModalityComesLastUnlessItIsAlike() async throws {
    let fixture = try UserFixture()
    let copy = PngEncoder.encode(try ImageDecoder.decode(scan(0, patient: 1)).image)
    try await fixture.store(copy, patient: "copy")
    for index in 1...8 { try await fixture.store(TestImages.png(index), patient: "png \(index)") }
    try await fixture.store(TestImages.jpeg, patient: "photo")
    // A slice of noise, which is less alike than any of the pictures.
    var noise = try DicomObject(scan(9, patient: 2)).dataSet
    noise.set(.pixelData, bytes: SeededEntropy(seed: 1).bytes(64 * 64 * 2))
    try await fixture.store(noise.file())
    let results = try await fixture.search(scan(0, patient: 1), count: 20).results
    let place = try #require(results.firstIndex { $0.metadata?.shownPatient == "ID-2" })
    #expect(results.first?.metadata?.shownPatient == "copy" && results.count == 11 && place < 10)
    #expect(results[..<place].allSatisfy { $0.likeness != .hardlyAlike })
    #expect(results[(place + 1)...].contains { $0.similarity > results[place].similarity })
    await fixture.stop()
  }

  @Test func aSliceOfAnotherRegionComesLastUnlessItIsAlike() async throws {
    let fixture = try UserFixture()
    for (patient, part) in [(1, "HEAD"), (2, "CHEST"), (3, "NECK")] {
      var noise = try DicomObject(
        scan(
          patient, patient: patient,
          [.bodyPart: part, .seriesDescription: "", .studyDescription: ""])
      ).dataSet
      noise.set(.pixelData, bytes: SeededEntropy(seed: 1).bytes(64 * 64 * 2))
      try await fixture.store(noise.file())
    }
    try await fixture.store(scan(0, patient: 4))
    for (part, last) in [("ABDOMEN", "ID-1"), ("BRAIN", "ID-2")] {
      let query = try scan(
        0, patient: 9, [.bodyPart: part, .seriesDescription: "", .studyDescription: ""])
      let found = try await fixture.found(.init(count: 9), file: query)
      #expect(found.count == 4 && found.first == "ID-4" && found.last == last, "\(found)")
    }
    await fixture.stop()
  }

  @Test func aResultIsASeriesAtItsBestSliceAndNeedsNoCall() async throws {
    let fixture = try UserFixture()
    for index in 1...4 {
      let id = try await fixture.store(scan(index, patient: 1))
      try await fixture.site.label(.file(id), .init(["n\(index)": "x"]))
    }
    try await fixture.store(scan(5, patient: 1, [.seriesUID: "1.7"]))
    #expect(try await fixture.search(scan(3, patient: 9)).results.count == 1)
    let results = try await fixture.search(scan(3, patient: 9)) { $0.everySeries = true }.results
    #expect(results.map(\.series?.slices) == [4, 1] && results.map(\.slice) == [3, 1])
    #expect(results.first?.series?.labels.count == 4)
    #expect(fixture.master.calls(MasterCloudMethods.fetchFiles) == 0)
    await fixture.stop()
  }

  @Test func aStoredPictureOrSeriesIsAQueryThatOmitsItself() async throws {
    let fixture = try UserFixture()
    var ids: [FileID] = []
    for index in 1...3 {
      ids.append(try await fixture.store(scan(index, patient: 1)))
      try await fixture.store(scan(index, patient: 10 + index))
    }
    try await fixture.store(scan(1, patient: 1, [.seriesUID: "1.7", .instanceUID: "1.8"]))
    let first = QueryImagesHeader.Stored.id(ids[0].bytes)
    let others = try await fixture.found(.init(count: 9, stored: first))
    #expect(others.first == "ID-11" && others.count == 3)
    #expect(try await fixture.found(.init(count: 9, everySeries: true, stored: first)).count == 4)
    #expect(try await fixture.found(.init(stored: .seriesUid("1.3.1"))) == ["ID-12"])
    let study = await refusalOf { _ = try await fixture.found(.init(stored: .seriesUid("1.2.1"))) }
    #expect(study?.reason == .noSuchSeries)
    await fixture.stop()
  }

  @Test func otherSitesFindNoWordOrLabelThatStaysAndUploadersSeeNoOtherSite() async throws {
    let home = try await hospital()
    try await home.store(
      scan(6, patient: 4), labels: ["diagnosis": "C34", "grade": "3", "report": "nodule"],
      into: "research")
    let grants = [Grant(collection: "main:research", site: "north")]
    try await home.network.publish(TestImages.keys(grants: grants))
    let north = try UserFixture(
      keys: TestImages.keys(site: "north"), network: home.network, node: "north/mu-1")
    #expect(try await north.series(.init(text: "C34")).map(\.labels.text) == ["diagnosis=C34"])
    for filter in [
      SeriesFilter(patients: ["ID-4"]), .init(labels: .init(["grade": ""])), .init(text: "nodule"),
    ] {
      #expect(try await north.series(filter).isEmpty)
    }
    let uploader = try north.network.channel(
      to: north.server.address, of: .imageUser, as: .uploader, "north/person")
    #expect(try await north.items(ListSeriesRequest(), over: uploader).items.isEmpty)
    await north.network.stop([north.server, home.server])
  }

  @Test func aListIsNeverOlderThanItsCallerAllows() async throws {
    let (fixture, _) = try await UserFixture.storing(1)
    #expect(try await fixture.series().count == 1)
    fixture.master.fail(
      MasterCloudMethods.streamChanges,
      with: Array(repeating: RPCError(.unavailable, "asleep"), count: 20))
    #expect(await refusalOf { _ = try await fixture.series() }?.reason == .catalogueBehind)
    await fixture.stop()
  }
}
