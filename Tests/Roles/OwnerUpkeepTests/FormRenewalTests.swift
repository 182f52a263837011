import Base
import Dicom
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import SiteRules
import TestScheduling
import TestSupport
import Testing

@testable import ImagePipeline
@testable import OwnerCore
@testable import OwnerUpkeep

@Suite(.calls, .teardown) struct FormRenewalTests {
  private let fixture: OwnerFixture
  private static let texts: [DicomTag: String] = [
    .seriesDescription: "T1 W/O CONTRAST", .seriesNumber: "200304",
  ]

  init() throws { fixture = try OwnerFixture() }

  /// Stores an object as the first release did: its form lacks a word, and has the true date.
  private func storeOld(_ sets: [DataSet], pseudonymises: Bool = true) async throws -> TestObject {
    let naming = try fixture.owner.naming
    let object = try await TestObject(
      sets.map { $0.file() }, name: "a.dcm", into: "research", pseudonymises: false
    ) { file in
      file.description.shared.formRules = 0
      file.description.identity?.metadata?.formRules = 0
      guard pseudonymises else { return }
      var harmless = try DicomObject(file.bytes).dataSet
      harmless[.imageType] = nil
      var form = try naming.pseudonymiser(allowing: Set(BurnedInRisk.allCases), namesake: [])
        .pseudonymise(harmless.file()).attributes
      form.set(.seriesDescription, "T1 CONTRAST")
      form.set(.seriesNumber, "200304")
      let remainder = try #require(Remainder.make(of: file.bytes, shared: []))
      let summary = try DicomObject(form.file()).summary
      var old = try SharedForm(form.file(), remainder: remainder, of: file.bytes)
      old.dicom = DicomAttributes(summary)
      file.share(old, digest: sha256(old.file), named: "old.dcm")
    }
    try await fixture.network.site().put(object)
    return object
  }

  private func shared(_ id: FileID) async throws -> DicomSummary {
    try DicomObject(await fixture.fetchElsewhere(id.bytes).file).summary
  }

  private func renew() async throws {
    #expect(try await fixture.pass("forms") == 0)
  }

  @Test(arguments: [(3, 1), (1, 4)])
  func anOldFormIsRefusedUntilItIsMadeAgainWithTheSamePseudonyms(files: Int, frames: Int)
    async throws
  {
    let sets = (1...files).map { slice($0, shade: $0, frames: frames, Self.texts) }
    let old = try await storeOld(sets)
    let id = old.fileIDs[0]
    var expected = try await shared(id)
    let known = SiteRules.Gate.Case(try await fixture.view(id.bytes).common, isWithheld: false)
    #expect(throws: SiteRules.Gate.Refusal.outdatedForm) {
      try SiteRules.Gate.decide(known, for: .research).get()
    }
    try await renew()
    expected.seriesDescription = "T1 W/O CONTRAST"
    expected.seriesNumber = ""
    #expect(try await shared(id) == expected)
    for (id, set) in zip(old.fileIDs, sets) {
      #expect(try await fixture.fetch(id.bytes).file == set.file())
    }
    let view = try await fixture.view(id.bytes)
    #expect(view.record.pictures.map(\.frame) == old.record.pictures.map(\.frame))
    try await renew()
    #expect(try await fixture.view(id.bytes).id == view.id)
  }

  @Test func aFileThatThePresentRulesKeepInsideTakesItsObjectOutOfTheGrant() async throws {
    let sets = ["VOLUME", "LABEL"].enumerated().map {
      slice($0 + 1, shade: $0 + 1, [.modality: "SM", .imageType: "ORIGINAL\\PRIMARY\\\($1)"])
    }
    let old = try await storeOld(sets)
    try await renew()
    for (id, set) in zip(old.fileIDs, sets) {
      #expect(try await !fixture.isShared(id.bytes))
      let own = try await fixture.fetch(id.bytes)
      #expect(own.file == set.file() && own.metadata.staysAtSite.contains("label of a slide"))
    }
  }

  @Test func aFailedRenewalLeavesTheObjectWithdrawnAndIsRepeated() async throws {
    let id = try await storeOld([slice(1, Self.texts)]).fileIDs[0]
    fixture.master.fail(MasterCloudMethods.putObject, with: [RPCError(.dataLoss, "no disk")])
    #expect(try await fixture.pass("forms") == 1)
    #expect(try await !fixture.isShared(id.bytes))
    try await renew()
    #expect(try await shared(id).seriesDescription == "T1 W/O CONTRAST")
  }

  @Test func mastersLetNoObjectBeRenewedTwice() async throws {
    let id = try await storeOld([slice()]).fileIDs[0]
    try await renew()
    let draft = try Draft(at: fixture.owner, .background())
    let sources = try await RewriteSource.all(named: fixture.view(id.bytes).id.bytes, in: draft)
    let refusal = await refusalOf {
      try await ObjectRewrite(owner: fixture.owner, sources: sources).run()
    }
    #expect(refusal?.message.contains("free some space") == true)
  }

  @Test func newSeriesAndFilesWithoutAFormAreLeftAlone() async throws {
    let old = try await storeOld([slice()], pseudonymises: false)
    try await fixture.store(slice(2, [.seriesUID: "1.2.77"]))
    let commits = fixture.master.requests(MasterCloudMethods.commit).count
    try await renew()
    #expect(try await fixture.view(old.fileIDs[0].bytes).id.bytes == old.record.objectID)
    let written = fixture.master.requests(MasterCloudMethods.commit).dropFirst(commits)
    let marked = written.flatMap(\.rows).filter { $0.facts?.type == FormsRenewed.rowType.number }
    #expect(marked.map { $0.facts?.parent } == [old.lineage.series.bytes])
  }

  @Test func aStrangerWithTheSameIDAndBirthDateGetsAPseudonymOfHisOwn() async throws {
    let stranger = Person.anna.with([.patientName: "Brandt^Bernd", .sex: "M"])
    var pseudonyms: [String] = []
    for (number, person) in zip(1..., [Person.anna, stranger, .anna, stranger]) {
      let reply = try await fixture.study(number, of: person, into: "research")
      let there = try await fixture.fetchElsewhere(reply.fileID)
      #expect(there.metadata.namesake.isEmpty)
      #expect(try await fixture.fetch(reply.fileID).metadata.dicom?.patientID == "100")
      pseudonyms.append(try DicomObject(there.file).summary.patientID)
    }
    let usual = try fixture.owner.naming.pseudonymiser(allowing: [], namesake: [])
      .pseudonymise(slice(1, .anna).file()).summary.patientID
    #expect(pseudonyms[0] == usual && pseudonyms[2] == usual)
    #expect(pseudonyms[1] != usual && pseudonyms[3] == pseudonyms[1])
  }

  @Test func aFormThatLacksAThirdOfItsPixelsIsWithdrawnAndFailsItsCheck() async throws {
    var set = slice(1, [.modality: "US"])
    set.set(.samplesPerPixel, 3)
    set.set(.photometricInterpretation, "YBR_FULL_422")
    let pixels = (0..<768).map { UInt8($0 % 251) }
    set.set(.pixelData, bytes: pixels)
    let original = set.file()
    set.set(.pixelData, bytes: Array(pixels.prefix(512)))
    let cut = set.file()
    let object = try await TestObject(
      [original], name: "a.dcm", into: "research", pseudonymises: false, isSynthetic: false
    ) { file in
      let remainder = try #require(Remainder.make(of: original, shared: []))
      var form = try SharedForm(cut, remainder: remainder, of: original)
      form.dicom = file.metadata.dicom
      file.share(form, digest: sha256(cut), named: "old.dcm")
    }
    try await fixture.network.site().put(object)
    try await renew()
    #expect(try await !fixture.isShared(object.fileIDs[0].bytes))
    let examiner = PixelExaminer(
      naming: try fixture.owner.naming, keys: fixture.owner.keys, master: fixture.owner.master,
      seesText: true
    ) { next in
      let file = try await next()
      #expect(file == nil)
      return []
    }
    let found = try await examiner.examine(object.fileIDs)
    #expect(found.files.first?.failure.contains("YBR_FULL") == true)
  }
}
