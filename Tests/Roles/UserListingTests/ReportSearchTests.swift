import Base
import Cases
import Dicom
import Enrollment
import ImagePipeline
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@Suite(.calls) struct ReportSearchTests {
  private let fixture: UserFixture

  init() throws { fixture = try UserFixture() }

  private func document(_ text: String, _ number: Int, replacing former: Int? = nil) -> [UInt8] {
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.88.11", .instanceUID: "1.5.\(number)",
      .studyUID: "1.2.1", .seriesUID: "1.6.\(number)", .patientID: "ID-1", .modality: "SR",
    ])
    set.set(DicomTag(0x0040, 0xA730, .sq), items: [DataSet([DicomTag(0x0040, 0xA160, .ut): text])])
    guard let former else { return set.file() }
    var series = DataSet()
    var study = DataSet()
    series.set(.referencedInstances, items: [DataSet([.referencedInstanceUID: "1.5.\(former)"])])
    study.set(DicomTag(0x0008, 0x1115, .sq), items: [series])
    set.set(DicomTag(0x0040, 0xA360, .sq), items: [study])
    return set.file()
  }

  /// Stores a picture with a report, as an owner would.
  private func store(report text: String, of patient: Int, withRows: Bool = true) async throws {
    let naming = try SiteNaming(site: "main", keys: TestImages.keys())
    let stored = [Label(key: Label.report, value: text)].storedForm(naming)
    for row in stored.reports.flatMap({ $0.rows() }) where withRows {
      try await fixture.site.change(row.name, .derive) {
        $0.facts = row.facts
        $0.content.value = row.content.value
      }
    }
    let object = try await fixture.site.store([scan(patient, patient: patient)])
    try await fixture.site.label(.study(object.lineage.study), stored.labels)
  }

  private func found(_ text: String, at daemon: UserFixture? = nil) async throws -> [String] {
    try await (daemon ?? fixture).patients(SeriesFilter(text: text).with(.modality, ["MR"]))
      .sorted()
  }

  @Test func aFindingIsAbsentOnlyFromAReportThatWasReadToItsEnd() async throws {
    let normal = String(repeating: "The lungs are clear. ", count: 500)
    let texts = [
      "No pleural effusion.", "Large pleural effusion.", "Nessun versamento nella pleura.",
      String(normal.prefix(8128)), normal,
    ]
    for (patient, text) in zip(1..., texts) { try await store(report: text, of: patient) }
    try await store(report: normal + "Its rows are lost.", of: 6, withRows: false)
    try await fixture.store(scan(7, patient: 7))
    for text in ["no effusion", "without effusion", "kein Erguss", "MR, no \"large\""] {
      #expect(try await found(text) == ["ID-1", "ID-5"], "\(text)")
    }
    #expect(try await fixture.patients(.init(find: "no effusion")).sorted() == ["ID-1", "ID-5"])
    await fixture.stop()
  }

  @Test func aLongReportIsSearchedAndShownToItsEnd() async throws {
    let text =
      (0..<11_000).map { "Segment \($0) is of normal size and shape. " }.joined()
      + "Impression: Large pneumothorax."
    try await store(report: text, of: 1)
    let entries = try await fixture.series(.init(text: "large pneumothorax"))
    #expect(entries.map { $0.labels[Label.report] == text } == [true])
    #expect(try await found("no pneumothorax") == [])
    #expect(try await found("no effusion") == ["ID-1"])
    await fixture.stop()
  }

  @Test(arguments: [[0, 1, 2], [2, 1, 0], [1, 2, 0]])
  func anAmendedReportReplacesItsPredecessorInAnyOrder(order: [Int]) async throws {
    let files = [
      document("Large sarcoma.", 1), document("Hematoma.", 2, replacing: 1),
      document("Abscess.", 3, replacing: 2),
    ]
    try await fixture.store(scan(1, patient: 1))
    try await fixture.store(document("Small cyst.", 4))
    var ids: [Int: FileID] = [:]
    for index in order { ids[index] = try await fixture.store(files[index]) }
    #expect(try await fixture.series(.init(text: "sarcoma or hematoma")) == [])
    #expect(try await found("abscess, cyst") == ["ID-1"])
    try await fixture.remove(#require(ids[2]))
    #expect(try await found("hematoma, no abscess, no sarcoma") == ["ID-1"])
    await fixture.stop()
  }

  @Test func aStudyIsSearchedByAllItsReports() async throws {
    try await fixture.store(scan(1, patient: 1))
    for number in 1...20 { try await fixture.store(document("Nodule \(number) mm.", number)) }
    for number in 1...20 { #expect(try await found("nodule \(number)") == ["ID-1"]) }
    await fixture.stop()
  }

  @Test func aFilterThatPseudonymisedCasesCannotAnswerIsRefused() async throws {
    let unanswerable: [SeriesFilter] = [
      .init(text: "effusion"), .init(text: "no effusion"), .init(text: "without contrast"),
      .init(find: "miller"), .init(find: "77120034"), .init(fragments: ["mill"]),
      .init(patients: ["ID-1"]), .init(names: ["A3"]), .init(names: ["1.2.1"]),
      .init(since: 20_240_101), .init(until: 20_240_101), .init(labels: .init(["grade": "4"])),
      .init(labels: .init(["report": ""])),
      .init(attributes: [.init(name: "institution", values: ["North"])]),
      .init(attributes: [.init(name: "birth_date", values: ["*"], admitsUncompared: true)]),
      .init(ages: .init(least: 95, most: 255)), .init(ages: .init(least: 80, most: 92)),
    ]
    let pseudonym = "0123456789ABCDEF01234567"
    let bodyPart = try #require(Attribute(named: "body_part"))
    let answerable: [SeriesFilter] = [
      SeriesFilter().with(.modality, ["MR"]).with(.plane, ["axial"]).with(bodyPart, ["KNEE"]).with(
        .sex, ["F"]),
      .init(text: "T1 axial"), .init(find: "knee"), .init(find: pseudonym),
      .init(patients: [pseudonym]), .init(names: ["2.25.17"]), .init(fragments: ["fla"]),
      .init(fragments: ["pseudony", "12345678"]), .init(find: "PSEUDONYM^12345678"),
      .init(labels: .init(["diagnosis": "C71.1"])), .init(ages: .init(least: 90, most: 255)),
      .init(labels: .init(["diagnosis": "meniscal tear"])),
    ]
    let researcher = try fixture.network.channel(
      to: fixture.server.address, of: .imageUser, as: .researcher, "rita")
    for filter in unanswerable + answerable {
      var elsewhere = filter
      elsewhere.sites = ["north"]
      let reasons = await [
        refusalOf { _ = try await fixture.items(.init(filter: filter), over: researcher) },
        refusalOf { [elsewhere] in _ = try await fixture.series(elsewhere) },
        refusalOf { _ = try await fixture.series(filter) },
      ].map { $0?.reason }
      let expected: Reason? = unanswerable.contains(filter) ? .unanswerableFilter : nil
      #expect(reasons == [expected, expected, nil], "\(filter)")
    }
    await fixture.stop()
  }

  @Test func theShiftedDatesOfOtherSitesMatchNoFilter() async throws {
    try await fixture.store(scan(1, patient: 1, [.studyDate: "20240301"]), into: "research")
    let grants = [Grant(collection: "main:research", site: "north")]
    try await fixture.network.publish(TestImages.keys(grants: grants))
    let north = try UserFixture(
      keys: TestImages.keys(site: "north"), network: fixture.network, node: "north/mu-1")
    #expect(try await north.series().count == 1)
    #expect(try await north.series(.init(until: 20_240_301)) == [])
    await north.network.stop([north.server, fixture.server])
  }
}
