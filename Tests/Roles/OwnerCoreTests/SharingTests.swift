import Base
import Dicom
import ImagePipeline
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// Collections, objections, and what other sites get.
@Suite(.calls, .teardown) struct SharingTests {
  private let fixture: OwnerFixture
  private let patient = [Label(key: "patient", value: "4711")]

  init() throws {
    fixture = try OwnerFixture(rules: [
      CollectionRule(label: "ward", value: "closed", collection: "default"),
      CollectionRule(label: "consent", value: "yes", collection: "research"),
      CollectionRule(
        modality: "US", bodyPart: "liver", collection: "research", allowsBurntInText: true),
      CollectionRule(bodyPart: "brain", collection: "research", allowsFaces: true),
    ])
  }

  private func store(_ index: Int, _ labels: [Label] = [], into collection: String = "")
    async throws -> [UInt8]
  {
    try await fixture.store(TestImages.png(index), labels: labels, into: collection).fileID
  }

  private func move(_ id: [UInt8], to collection: String) async -> RPCError? {
    await refusalOf { try await fixture.move(id, to: collection) }
  }

  @Test func theUploaderOrElseTheFirstMatchingRuleChoosesTheCollection() async throws {
    let consent = Label(key: "consent", value: "yes")
    let ids = try await [
      store(0, [consent]), store(1, [Label(key: "consent", value: "no")]),
      store(2, [consent, Label(key: "ward", value: "closed")]),
      store(3, [consent], into: "default"),
    ]
    for id in ids {
      #expect(try await fixture.view(id).collection == (id == ids[0] ? "research" : "default"))
    }
    for name in ["unknown", "north:research"] {
      #expect(await refusalOf { _ = try await store(4, into: name) }?.reason == .noSuchCollection)
      #expect(await move(ids[0], to: name)?.reason == .noSuchCollection)
    }
  }

  @Test func aWithheldPatientStaysOutOfSharedCollectionsUntilReleased() async throws {
    let stored = try await store(0, patient, into: "research")
    let removed = try await store(1, patient, into: "research")
    let other = try await store(2, into: "research")
    try await fixture.remove(removed)
    #expect(try await fixture.withhold("4711").files == 1)
    #expect(
      try await fixture.client.replies(ImageOwnerMethods.listObjections, Empty()).flatMap(
        \.patients) == ["4711"])
    let later = try await store(3, patient, into: "research")
    // This upload omits the patient.
    _ = try await store(1, into: "research")
    for (id, index) in [(stored, 0), (removed, 1), (later, 3)] {
      #expect(await move(id, to: "research")?.reason == .patientWithheld)
      let found = try await fixture.view(id)
      #expect(found.isWithheld && found.collection == "default")
      #expect(try await fixture.fetch(id).file == TestImages.png(index))
    }
    #expect(try await fixture.view(other).collection == "research")
    #expect(try await fixture.withhold("4711", false).files == 3)
    #expect(try await fixture.view(stored).collection == "default")
    #expect(await move(stored, to: "research") == nil)
    #expect(try await fixture.view(stored).collection == "research")
  }

  @Test func aRemovedFileIsStoredAgainWithNewLabelsAndAnotherCollection() async throws {
    let id = try await store(0)
    try await fixture.remove(id)
    #expect(try await store(0, patient, into: "research") == id)
    let stored = try await fixture.fetch(id)
    #expect(stored.view.collection == "research" && stored.metadata.labels["patient"] == "4711")
    #expect(stored.file == TestImages.png(0))
  }

  @Test func aSeriesMovesAsAWholeAndALateFileJoinsIt() async throws {
    let first = try await fixture.store(all: [slice(1).file(), slice(2).file()])[0]
    #expect(await move(first.fileID, to: "research")?.reason == .storedWithSeries)
    #expect(try await fixture.move(first.seriesID, to: "research").files == 2)
    let late = try await fixture.store(slice(3)).fileID
    #expect(try await fixture.isShared(late))
    #expect(try await fixture.move(first.fileID, to: "default").files == 3)
    #expect(try await !fixture.isShared(late))
  }

  @Test func aFileThatArrivesDuringAMoveFollowsItsSeries() async throws {
    let series = try await fixture.store(slice()).seriesID
    try await fixture.race(at: MasterCloudMethods.commit) {
      try await fixture.move(series, to: "research")
    } with: {
      try await fixture.store(slice(2))
    }
    #expect(try await fixture.listed().map(\.collection) == ["research", "research"])
    try await fixture.race(at: MasterCloudMethods.putObject) {
      try await fixture.store(slice(3))
    } with: {
      try await fixture.move(series, to: "default")
    }
    #expect(
      try await fixture.views(series).flatMap(\.record.rows).allSatisfy {
        $0.facts?.collection == ""
      })
  }

  @Test func anObjectionWinsAgainstAnUploadInFlight() async throws {
    try await fixture.race(at: MasterCloudMethods.putObject) {
      try await fixture.store(slice(), into: "research")
    } with: {
      try await fixture.withhold("P-4711")
    }
    let file = try #require(await fixture.listed().first)
    #expect(file.withheld)
    #expect(
      try await fixture.view(file.fileID).record.rows.allSatisfy { $0.facts?.collection == "" })
  }

  @Test func aWithheldPatientTakesTheWholeStudyAlong() async throws {
    for (number, id) in ["", "P-4711"].enumerated() {
      try await fixture.store(slice(number, [.patientID: id]), into: "research")
    }
    try await fixture.withhold(" P-4711")
    try await fixture.store(slice(7, [.patientID: "ANONYMOUS"]), into: "research")
    #expect(try await fixture.listed().count { $0.withheld && $0.collection == "default" } == 3)
    for (number, id) in [(8, ""), (9, "P-4711")] {
      try await fixture.store(
        slice(number, [.patientID: id, .studyUID: "1.9"]), into: "research")
    }
    #expect(try await fixture.listed(.uid("1.9")).map(\.withheld) == [true, true])
    try await fixture.withhold("P-4711", false)
    #expect(try await fixture.listed().allSatisfy { !$0.withheld })
    let error = await #expect(throws: RPCError.self) { try await fixture.withhold("ANONYMOUS") }
    #expect(error?.reason == .placeholderId)
  }

  @Test func aLargeRemainderTravelsWithTheFileAndSurvivesARestoration() async throws {
    var large = slice()
    large.set(DicomTag(0x0029, 0x1010, .ob), bytes: SystemEntropy().bytes(70_000))
    let id = try await fixture.store(large, into: "research").fileID
    try await fixture.remove(id)
    try await fixture.remove(id, restores: true)
    #expect(try await fixture.fetch(id).file == large.file())
    #expect(try await fixture.fetchElsewhere(id).file.count < 2000)
  }

  @Test func otherSitesGetPseudonymsAndTheOwnSiteGetsTheOriginal() async throws {
    let id = try await fixture.store(slice(), into: "research").fileID
    try await fixture.store(slice(2, [.seriesUID: "1.7"]))
    let labels = [Label(key: "patient", value: "P-4711")]
    let png = try await fixture.store(
      TestImages.png(), name: "MILLER.png", labels: labels, into: "research")
    for id in [id, png.fileID] {
      let far = try await fixture.fetchElsewhere(id)
      let record = far.view.record
      #expect(record.sealedSummary.isEmpty && record.rows.allSatisfy(\.sealed.isEmpty))
      #expect(
        record.files[0].sealed?.sealedIdentity == []
          && record.files[0].sealed?.sealedRemainder == [])
      for secret in ["MILLER", "P-4711", "A-0815", "20200304", "1.2.3.1"] {
        #expect((far.file + far.metadata.encoded()).firstRange(of: secret.utf8) == nil, "\(secret)")
      }
      #expect(throws: PipelineError.self) {
        try CaseView(record, keys: TestImages.keys())
      }
    }
    let own = try await fixture.fetch(id)
    #expect(own.file == slice().file() && own.metadata.dicom?.patientName == "MILLER")
    for (user, count) in [("mu-1", 3), ("north/mu-1", 2), ("south/mu-1", 0)] {
      let changes = try await fixture.network.masterChannel(as: .imageUser, user).replies(
        MasterCloudMethods.streamChanges, .init())
      #expect(changes.flatMap(\.changes).compactMap(\.record).count == count)
    }
    #expect(try await fixture.listed(.patient("P-4711")).count == 3)
  }

  @Test func aCorrectionReplacesAFileButDoesNotShareIt() async throws {
    var values: [DicomTag: String] = [.modality: "US", .bodyPart: "LIVER"]
    let first = try await fixture.store(slice(1, values), into: "default").fileID
    values[DicomTag(0x0020, 0x0060, .cs)] = "L"
    #expect(try await fixture.store(slice(1, values)).removedIDs == [first])
    #expect(try await fixture.listed().map(\.collection) == ["default"])
    try await fixture.withhold("P-4711")
    values[.patientID] = "2"
    try await fixture.store(slice(1, values))
    #expect(try await fixture.listed(.patient("2")).map(\.withheld) == [true])
    try await fixture.withhold("2", false)
    #expect(try await fixture.listed().map(\.withheld) == [false])
  }

  @Test func aHeadLeavesTheSiteOnlyByARule() async throws {
    let heads = [
      slice(1, [.bodyPart: "HEAD"]), slice(2, frames: 9, [.bodyPart: ""]),
      slice(3, [.bodyPart: "BRAIN", .burnedInAnnotation: "YES"]),
    ]
    for (set, setting) in zip(heads, ["allow_faces", "allow_faces", "allow_burnt_in_text"]) {
      let reply = try await fixture.store(set.file(), into: "research")
      #expect(reply.staysAtSite.contains("\(setting) = true"))
      #expect(try await fixture.fetch(reply.fileID).view.collection == "default")
      let refusal = await refusalOf { try await fixture.move(reply.fileID, to: "research") }
      #expect(refusal?.message.contains(setting) == true)
    }
    let allowed = try await fixture.store(slice(4, frames: 9, [.bodyPart: "BRAIN"]))
    #expect(try await fixture.fetchElsewhere(allowed.fileID).metadata.mayShowFace)
  }

  @Test func filesThatMayNameThePatientStayAtTheSite() async throws {
    let named = slice(2, [DicomTag(0x0018, 0x0050, .ds): "20200304"])
    let damaged = Array(slice(4).file().dropLast(100))
    for file in [report("text").file(), named.file(), slice(3, [.modality: "US"]).file(), damaged] {
      let reply = try await fixture.store(file, into: "research")
      let stored = try await fixture.fetch(reply.fileID)
      #expect(
        reply.staysAtSite != "" && stored.view.collection == "default" && stored.file == file)
      #expect(
        await refusalOf { try await fixture.move(reply.fileID, to: "research") }?.reason
          == .staysAtSite)
    }
    let allowed = try await fixture.store(slice(5, [.modality: "US", .bodyPart: "LIVER"]))
    #expect(try await fixture.fetchElsewhere(allowed.fileID).metadata.pseudonymised)
  }

  @Test func otherSitesGetNoLabelButAHarmlessDiagnosis() async throws {
    let dicom = try await fixture.store(slice(), into: "research").fileID
    let png = try await fixture.store(TestImages.png(), into: "research").fileID
    for id in [dicom, png] {
      try await fixture.label(
        .id(id),
        [
          "diagnosis": "C71.1", "diagnosis_system": "ICD-10", "diagnosis_date": "20200304",
          "grade": "4", "patient": "case-17", "report": "ill",
        ])
      #expect(try await fixture.fetch(id).metadata.labels.count == 6)
      let far = try await fixture.fetchElsewhere(id).metadata
      #expect(
        far.labels.map { $0.at(.unspecified) }
          == .init(["diagnosis": "C71.1", "diagnosis_system": "ICD-10"]))
      #expect(far.fileName.hasPrefix(id.hex))
    }
    for value in ["as her sister", "Miller", "P-4711", "see-A-0815"] {
      try await fixture.label(.id(dicom), ["diagnosis": value])
      #expect(try await fixture.fetchElsewhere(dicom).metadata.labels == [], "\(value)")
    }
  }

  @Test func aPatientThatALabelNamesLaterCanBeWithheld() async throws {
    let early = try await fixture.store(TestImages.png(0), into: "research").fileID
    let late = try await fixture.store(TestImages.png(1), into: "research").fileID
    try await fixture.label(.id(early), ["patient": "17"])
    #expect(try await fixture.withhold("17").files == 1)
    try await fixture.label(.id(late), ["patient": "17"])
    #expect(try await fixture.listed(.patient("17")).map(\.collection) == ["default", "default"])
    try await fixture.withhold("17", false)
    #expect(try await !fixture.isShared(late))
  }

  @Test func anObjectionNamesAPatientWhoseFilesAreAllRemoved() async throws {
    try await fixture.remove(try await store(0, patient, into: "research"))
    #expect(try await fixture.withhold("4711").outcomes[0].ids.count == 1)
    #expect(try await fixture.withhold("4712").outcomes[0].ids.isEmpty)
  }
}
