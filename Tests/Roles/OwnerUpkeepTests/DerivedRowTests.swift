import Base
import Cases
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerUpkeep

@Suite(.calls) struct DerivedRowTests {
  private func file(_ number: Int, at institution: String) -> [UInt8] {
    // Each version of SFMedIR takes another accession number for a correction.
    slice(
      number, shade: number, [DicomTag(0x0008, 0x0080, .lo): institution, .accession: institution]
    )
    .file()
  }

  /// The institutions of the only series, or nil if they are not known.
  private func institutions(_ fixture: OwnerFixture) async throws -> [String]? {
    let entry = try #require(await fixture.listed().first)
    return try #require(Attribute(named: "institution")).values(of: entry, isOwn: true)
  }

  private func deriveOutdated(_ fixture: OwnerFixture) async throws {
    try await fixture.daemon.jobs.pass("attributes", searching: false)
  }

  @Test func anUploadWritesTheRowAndFurtherFilesAddTheirValues() async throws {
    let fixture = try OwnerFixture()
    try await fixture.store(all: [file(1, at: "North")])
    #expect(try await institutions(fixture) == ["North"])
    try await fixture.store(all: [file(2, at: "South"), file(3, at: "")])
    #expect(try await institutions(fixture) == ["North", "South"])
  }

  @Test func aCorrectionChangesTheRowAndItsUndoChangesItBack() async throws {
    let fixture = try OwnerFixture()
    try await fixture.store(all: [file(1, at: "North")])
    try await fixture.store(all: [file(1, at: "South")])
    #expect(try await institutions(fixture) == ["South"])
    try await fixture.undo(try #require(await fixture.history().last).command)
    #expect(try await institutions(fixture) == nil)
    try await deriveOutdated(fixture)
    #expect(try await institutions(fixture) == ["North"])
  }

  @Test func aCorrectionThatArrivesFileByFileEndsWithTheNewValue() async throws {
    let fixture = try OwnerFixture()
    for number in 1...2 { try await fixture.store(all: [file(number, at: "North")]) }
    for (number, expected) in [(1, ["North", "South"]), (2, ["South"])] {
      try await fixture.store(all: [file(number, at: "South")])
      try await deriveOutdated(fixture)
      #expect(try await institutions(fixture) == expected)
    }
  }

  @Test func theJobGivesTheRowToAStoredSeries() async throws {
    let fixture = try OwnerFixture()
    _ = try await fixture.network.site().store([file(1, at: "North")])
    #expect(try await institutions(fixture) == nil)
    // The new file alone must not stand for the series.
    try await fixture.store(all: [file(2, at: "")])
    #expect(try await institutions(fixture) == nil)
    #expect(try await fixture.pass("attributes") == 0)
    #expect(try await institutions(fixture) == ["North"])
  }

  @Test func aSpoiledRowIsDerivedAgainWhenItsFileIsSentAgain() async throws {
    let fixture = try OwnerFixture()
    let series = try await fixture.store(all: [file(1, at: "North")])[0].seriesID
    try await fixture.network.site().change(.derived(try #require(SeriesID(series))), .derive) {
      _ in
    } forge: {
      $0.sealed[30] ^= 1
    }
    #expect(try await institutions(fixture) == nil)
    try await fixture.store(all: [file(1, at: "North")])
    try await deriveOutdated(fixture)
    #expect(try await institutions(fixture) == ["North"])
  }

  @Test func onlyAttributesThatMayLeaveAreShared() {
    let sex = AttributeValues(name: "sex", values: ["F"])
    let staying = ["institution", "of_a_later_version"].map { AttributeValues(name: $0) }
    #expect(DerivedAttributes(attributes: staying).shared == nil)
    #expect(DerivedAttributes(attributes: staying + [sex]).shared?.attributes == [sex])
  }

  @Test func aFurtherDeclarationIsReadAndRaisesTheVersion() {
    let tag = DicomTag(0x0008, 0x1010, .sh)
    let station = Attribute(
      "station", title: "Station", help: "", tag: tag, matching: .words, mayLeave: false)
    let declared = Attribute.derived + [station]
    #expect(Attribute.version(of: declared) != Attribute.versionOfRows)
    let row = DerivedAttributes(reading: DataSet([tag: "CT 2"]), declared)
    #expect(row.attributes.last == AttributeValues(name: "station", values: ["CT 2"]))
  }

  @Test func theRowNamesAMosaicAlsoForOtherSites() {
    var set = DataSet([.imageType: #"ORIGINAL\MOSAIC"#, DicomTag(0x0020, 0x1002, .is): "4"])
    for tag in [DicomTag.rows, .columns] { set.set(tag, 64) }
    let shared = DerivedAttributes(reading: set).shared?.attributes
    #expect(shared == [AttributeValues(name: "mosaic", values: ["4"])])
  }

  @Test func theRowGivesARespeltAgeToASummaryThatLacksIt() {
    let row = DerivedAttributes(reading: DataSet([.age: "97 y"]))
    var file = FileEntry(metadata: FileMetadata(dicom: DicomAttributes()))
    file.attributes = row.attributes
    #expect(file.shownDicom?.age == "097Y" && row.shared == nil)
    file.metadata?.pseudonymised = true
    #expect(file.shownDicom?.age == "")
  }

  /// The derived row is read from the original, so the declaration must agree with the allow list.
  @Test(arguments: Attribute.all.filter { $0.tag != nil }.map(\.name))
  func pseudonymisationKeepsExactlyTheAttributesThatMayLeave(name: String) async throws {
    let attribute = try #require(Attribute(named: name))
    let tag = try #require(attribute.tag)
    let value = slice().string(tag) ?? (tag == .sex ? "F" : "ZQXJ")
    let fixture = try OwnerFixture()
    let id = try await fixture.store(slice(1, [tag: value]), into: "research").fileID
    let shared = try DicomObject(await fixture.fetchElsewhere(id).file).dataSet
    #expect((shared.string(tag) == value) == attribute.mayLeave)
  }
}
