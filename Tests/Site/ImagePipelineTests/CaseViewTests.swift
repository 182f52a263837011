import Base
import ImageTestSupport
import Messages
import TestScheduling
import Testing

@testable import ImagePipeline

/// The join of an object with its rows, at its own site and at another one.
@Suite(.calls) struct CaseViewTests {
  private var object: TestObject
  private var levels: [Subject] { object.lineage.subjects + [.file(object.fileIDs[0])] }

  init() async throws {
    object = try await TestObject(TestFiles.series(2, [.patientName: "MILLER"]), into: "research")
  }

  private func texts(at site: String = "main") throws -> [String] {
    let view = try object.view(at: site)
    return object.fileIDs.map { view.labels(of: $0).text }
  }

  private mutating func withhold(_ token: [UInt8]) {
    var row = PlainRow(RowName(.consent, token)).next(by: .init(.withhold, by: "anna"))
    row.facts.withheld = true
    object.rows.append(row)
  }

  @Test mutating func forEachKeyTheNarrowestLevelWins() throws {
    object.label(levels[0], ["a": "1", "b": "1", "c": "1", "d": "1"])
    object.label(levels[1], ["b": "2", "c": "2", "d": "2"])
    object.label(levels[2], ["c": "3", "d": "3", "d": "33"])
    object.label(levels[3], ["d": "4"])
    #expect(try texts() == ["a=1 b=2 c=3 d=4", "a=1 b=2 c=3 d=3 d=33"])
    let view = try object.view()
    #expect(view.labels(of: object.fileIDs[0]).map(\.level) == SubjectLevel.all)
    #expect(view.storedLabels(of: object.fileIDs[0]).count == 11)
  }

  /// An owner has all keys, so only the salt shows that it has described another file.
  @Test mutating func aFileThatWasWrittenAnewMustKeepItsDigest() throws {
    object.record.fileDelays = [0, 0]
    let view = try object.view()
    var file = view.record.files[0]
    var identity = try #require(view.open(file).identity)
    identity.metadata?.fileDigest.spoil()
    let cipher = PartCipher(describing: file, under: try #require(object.rows[0].objectKey))
    file.sealed?.sealedIdentity = cipher.seal(identity)
    let refusal = #expect(throws: PipelineError.self) { try view.open(file) }
    #expect(refusal?.description.contains("was exchanged") == true)
  }

  @Test mutating func aDiagnosisDoesNotInheritTheEvidenceOfAnother() throws {
    object.label(levels[1], ["diagnosis": "C71", "diagnosis_source": "pathology"])
    object.label(levels[2], ["diagnosis": "normal"])
    for site in ["main", "north"] {
      #expect(try object.view(at: site).labels().map(\.value) == ["normal"])
    }
  }

  @Test mutating func otherSitesGetOnlyCodesAndNeverAWiderOneInPlaceOfAText() throws {
    object.label(levels[0], ["diagnosis": "B20"])
    #expect(try object.answer().rows.last?.shared == [], "the labels of a patient stay")
    object.rows.removeLast()
    object.label(levels[1], ["diagnosis": "normal", "grade": "4"])
    object.label(levels[3], ["diagnosis": "a small bleed"])
    #expect(try texts(at: "north") == ["", "diagnosis=normal"])
    object.label(levels[3], ["diagnosis": "Miller"])
    object.rows[object.rows.count - 1].content.namesPatient = true
    #expect(try texts(at: "north") == ["", "diagnosis=normal"])
  }

  /// The record has all seals here, as a dishonest master would send it.
  @Test mutating func anotherSiteOpensOnlyPseudonymsOfGrantedObjects() throws {
    let view = try object.view(at: "north")
    let file = try view.open(view.record.files[0])
    let seen =
      try file.decrypt(object.content(of: 0), permit: file.custodyPermit) + file.metadata.encoded()
      + view.summary.encoded()
    for secret in ["MILLER", "ID-1", "1.4.1.0"] { #expect(seen.firstRange(of: secret.utf8) == nil) }
    #expect(file.identity == nil && view.rows.isEmpty && view.lineage == object.lineage)
    let withoutGrant = TestImages.keys(site: "north", collections: ["default"])
    #expect(throws: PipelineError.self) { try object.opened(keys: withoutGrant) }
    object.rows[0].facts.collection = ""
    #expect(try object.answer().rows[0].shared == [])
    #expect(throws: PipelineError.self) { try object.view(at: "north") }
  }

  @Test mutating func anObjectIsSharedOnlyWithItsSeriesAndWithConsent() throws {
    withhold(Array(0..<16))
    #expect(try object.view().collection == "research", "another patient has objected")
    var moved = object
    moved.rows[1].facts.collection = ""
    #expect(try moved.view().collection == "default")
    withhold(object.rows[2].facts.consents[0])
    #expect(try object.view().isWithheld && object.view().collection == "default")
    var record = try object.answer()
    record.rows[4].facts?.withheld = false
    #expect(try CaseView(record, keys: TestImages.keys()).isWithheld)
  }

  @Test(arguments: ["main", "north"]) mutating func aSpoiledLabelRowCostsTheLabelsButNotTheFiles(
    site: String
  ) throws {
    object.label(levels[1], ["diagnosis": "normal"])
    object.label(levels[2], ["diagnosis": "bleed"])
    var record = try object.answer()
    record.rows[4].version += 1
    let view = try CaseView(record, keys: TestImages.keys(site: site))
    let entry = view.entry(of: record.files[0])
    #expect(entry.metadata?.labels == [] && entry.problem != "" && !entry.withheld)
    let file = try view.open(record.files[0])
    _ = try file.decrypt(object.content(of: 0), permit: file.custodyPermit)
  }

  @Test(arguments: [1, 2]) func aSpoiledSeriesOrStudyCountsAsWithheld(row: Int) throws {
    var record = try object.answer()
    record.rows[row].sealed[20] ^= 1
    let view = try CaseView(record, keys: TestImages.keys())
    #expect(view.flaw != nil && view.isWithheld && view.collection == "default")
  }

  @Test mutating func labelsOfAnotherSeriesDoNotApply() throws {
    let other = Subject.series(SeriesID(marking: Array(0..<16)))
    object.label(other, ["a": "1"])
    object.rows.append(PlainRow(.init(["b": "2"]), of: levels[3], parent: other.bytes))
    #expect(try texts() == ["", ""])
  }

  @Test mutating func theRowSaysWhichFilesAreRemoved() throws {
    object.rows[0].facts.removed = [1, 999]
    let view = try object.view(at: "north")
    #expect(view.visibleFiles == 1 && view.visiblePictures.map(\.file) == [0])
  }

  @Test mutating func anOlderAForkedAndAnOmittedRowAreNoticed() throws {
    for level in levels { object.label(level, ["a": "1"]) }
    withhold(object.rows[2].facts.consents[0])
    for (at, row) in object.rows.enumerated() {
      var newer = object
      newer.rows[at] = row.next(by: .init(.label, by: "anna"))
      let latest = try newer.answer()
      #expect(try newer.view().replayedRow(since: object.answer()) == nil)
      #expect(try object.view().replayedRow(since: latest) == row.name)
      newer.rows[at] = row.next(by: .init(.label, by: "bob"))
      #expect(try newer.view().replayedRow(since: latest) == row.name)
      guard [.labels, .consent].contains(row.name.kind) else { continue }
      newer.rows.remove(at: at)
      #expect(try newer.view().replayedRow(since: latest) == row.name)
    }
  }
}
