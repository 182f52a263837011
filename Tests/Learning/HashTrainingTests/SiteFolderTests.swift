import Base
import Campaigns
import Dicom
import HashTraining
import Imaging
import TestScheduling
import Testing

@Suite(.computes) struct SiteFolderTests {
  private func counts(_ site: TestSite) throws -> [Int] {
    let report = try site.check()
    return zip(report.training, report.heldOut).map(+)
  }

  @Test func filesThatCannotBeUsedAreCountedAndLeftOut() throws {
    let site = try TestSite(0..<0)
    site.setup.classOfLabel = ["Bee": "b"]
    for (number, path) in ["a/0", "a/study/1", "Bee/2", "other/3", "4", "c/5", "c/.6"].enumerated()
    {
      try site.write(TestSite.png(number), to: path)
    }
    try site.write(TestSite.png(0), to: "a/copy")
    try site.write(Array(TestSite.png(7).prefix(60)), to: "a/cut")
    try site.write([1], to: "a/text")
    try site.ask(.exclude(files: [sha256(TestSite.png(5)).hex]))
    let report = try site.check()
    #expect(try counts(site) == [3, 1, 0])
    #expect([report.duplicates, report.unlabelled, report.excluded] == [1, 2, 1])
    #expect(report.firstUnreadable == ["a/cut", "a/text"])
  }

  @Test func onlyPicturesThatAScanHasReportedAreUsed() throws {
    let site = try TestSite(0..<0)
    try site.write(TestSite.png(0), to: "a/0")
    try site.ask(.scan)
    try site.write(Phantom.pngFile(seed: 1, index: 0, side: 32), to: "a/0")
    try site.write(TestSite.png(2), to: "b/2")
    #expect(try counts(site) == [0, 0, 0])
    try site.ask(.scan)
    #expect(try counts(site) == [1, 1, 0])
  }

  @Test func dicomFilesGetLabelsFromAnAttributeOrAList() throws {
    let site = try TestSite(0..<0)
    let id = String(repeating: "ab", count: 16)
    let files = (0..<4).map { Phantom.dicomFile(seed: 1, index: $0, side: 32) }
    for (name, file) in zip(["0", "1", "2", "\(id).dcm"], files) { try site.write(file, to: name) }
    let instance = try #require(DicomObject(files[0]).dataSet.string(.instanceUID))
    let study = try #require(DicomObject(files[1]).dataSet.string(.studyUID))
    site.setup.classOfLabel = ["MR": "c", "C71": "b"]
    site.setup.labels = .attribute(group: 0x0008, element: 0x0060)
    #expect(try counts(site) == [0, 0, 4])
    guard case .scanned(let found) = try site.ask(.scan)?.0 else {
      throw TestSite.Refusal(reason: "no identities")
    }
    #expect(found[0].patients == ["PHANTOM-1-0"] && found[0].instance == instance)

    site.setup.labels = .csv(file: "labels.csv")
    for (list, expected) in [
      ("key,class\n\(instance),a\n\(study),b\n2,c\n\(id),a\n\(id),b\n", [1, 1, 1]),
      ("file_id,group,diagnosis,system,source\n\(id),1,\"C71\",\"ICD-10\",\"\"\n", [0, 1, 0]),
    ] {
      try site.write(Array(list.utf8), to: "labels.csv")
      site.restart()
      #expect(try counts(site) == expected)
    }
  }

  @Test func aManifestsTestRowsAreLeftOutAndItsErrorsNameNoPatient() throws {
    let site = try TestSite(0..<2)
    let rows = "path,class,split\n1000.png,a,train\n1001.png,b,test\n"
    try site.write(Array(rows.utf8), to: "manifest.csv")
    #expect(try counts(site) == [1, 0, 0])
    try site.write(Array((rows + "../Miller,a,train\n").utf8), to: "manifest.csv")
    let reason = try #require(throws: TestSite.Refusal.self) { try site.ask(.scan) }.reason
    #expect(reason.contains("line 4") && !reason.contains("Miller"))
  }

  @Test func setupsThatCannotWorkAreRefused() throws {
    let site = try TestSite(0..<40, terms: #""input_side": 512"#)
    let refusal = #expect(throws: TestSite.Refusal.self) { try site.check() }
    #expect(refusal?.reason.contains("memory_mib") == true)
    var exposing = try site.setup.resolved()
    var outside = site.setup
    exposing.pictures = site.work.path + "/.."
    outside.labels = .csv(file: "../lock")
    for setup in [exposing, outside] { #expect(throws: SiteError.self) { try setup.resolved() } }
  }
}
