import Base
import Dicom
import ImagePipeline
import Messages
import RPC
import TestScheduling
import Testing

/// What the owner concludes from copies, patients and damaged objects.
@Suite(.calls) struct StudyRuleTests {
  private let site: StudyTests

  init() async throws { site = try await StudyTests() }

  @Test func anotherPictureNeverTakesThePlaceOfAnInstance() async throws {
    try await site.store(site.slice())
    let lossy = DicomTag(0x0028, 0x2110, .cs)
    for changes in [
      [:], [.seriesUID: "1.8"], [.studyUID: "1.9"], [lossy: "01", .instanceNumber: "2"],
    ] {
      let refusal = await site.fixture.refusal(site.slice(shade: 2, changes).file())
      #expect(refusal?.reason == .instanceConflict)
    }
    #expect(try await site.store(site.slice(1, [.issuer: "PACS"])).existed)
    await site.fixture.stop()
  }

  @Test func aDamagedInstanceIsNotIntactUntilAGoodCopyReplacesIt() async throws {
    var bare = site.slice(2)
    bare[.pixelData] = nil
    let question = CheckInstancesRequest(instanceUids: ["1.2.3.1", "1.2.3.2"])
    let cut = Array(site.slice().file().dropLast(9))
    for (files, intact) in [
      ([cut, bare.file()], false), ([1, 2].map { site.slice($0).file() }, true),
    ] {
      for file in files {
        #expect(try await site.fixture.store(file).tags?.damage.isEmpty == intact)
      }
      let states = try await site.fixture.ask(ImageOwnerMethods.checkInstances, question).instances
      #expect(states.map(\.intact) == [intact, intact] && states.map(\.stored) == [true, true])
    }
    await site.fixture.stop()
  }

  @Test func aShorterStumpDoesNotReplaceADamagedCopy() async throws {
    let file = site.slice().file()
    var removed: [Int] = []
    for missing in [20, 40, 9] {
      removed.append(try await site.fixture.store(Array(file.dropLast(missing))).removedIDs.count)
    }
    #expect(removed == [0, 0, 1])
    await site.fixture.stop()
  }

  @Test func aWithheldPatientTakesTheWholeStudyAlong() async throws {
    func set(_ id: String, withheld: Bool) async throws {
      _ = try await site.fixture.ask(
        ImageOwnerMethods.withholdPatient, .init(patient: id, withheld: withheld))
    }
    for (number, id) in ["", "P-4711", "older"].enumerated() {
      try await site.store(site.slice(number, [.patientID: id]), into: "research")
    }
    try await set(" P-4711", withheld: true)
    try await site.store(site.slice(7, [.patientID: "ANONYMOUS"]), into: "research")
    #expect(try await site.listed().count { $0.withheld && $0.collection == "default" } == 4)
    for (number, id) in [(8, ""), (9, "P-4711")] {
      try await site.store(
        site.slice(number, [.patientID: id, .studyUID: "1.9"]), into: "research")
    }
    #expect(try await site.listed(.init(studyUid: "1.9")).map(\.withheld) == [true, true])
    try await set("P-4711", withheld: false)
    #expect(try await site.listed().allSatisfy { !$0.withheld })
    let error = await #expect(throws: RPCError.self) { try await set("ANONYMOUS", withheld: true) }
    #expect(error?.reason == .placeholderId)
    await site.fixture.stop()
  }

  @Test func aLargeRemainderTravelsWithTheFileAndSurvivesARestoration() async throws {
    var large = site.slice()
    large.set(DicomTag(0x0029, 0x1010, .ob), bytes: SystemEntropy().bytes(70_000))
    let id = try await site.store(large, into: "research").fileID
    _ = try await site.fixture.ask(ImageOwnerMethods.removeImage, .init(fileID: id))
    try await site.store(large, into: "research")
    #expect(try await site.fetch(id).file == large.file())
    #expect(try await site.fetchElsewhere(id).file.count < 2000)
    await site.fixture.stop()
  }
}
