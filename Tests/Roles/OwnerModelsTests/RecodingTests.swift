import Base
import ImagePipeline
import ImageTestSupport
import Imaging
import Messages
import OwnerTestSupport
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore
@testable import OwnerModels

/// New models and new keys.
@Suite(.calls, .teardown) struct RecodingTests {
  private let fixture: OwnerFixture
  private let files = [TestImages.dicom(), TestImages.png()]
  private let ids: [[UInt8]]
  private var owner: Owner { fixture.owner }

  init() async throws {
    fixture = try OwnerFixture()
    ids = try await fixture.store(all: files, labels: .init(["patient": "7"])).map(\.fileID)
  }

  /// Re-codes after a restart, checks all records, and returns the number of changed objects.
  private func recode(to model: HashModel) async throws -> Int {
    let (done, left) = try await fixture.restarted(with: model).recode()
    #expect(left == 0)
    for (id, file) in zip(ids, files) {
      let view = try await fixture.view(id)
      let record = view.record
      #expect(record.coding.codeSpace == model.codeSpace && record.coding.model == model.id)
      let expected = model.description(of: try PictureFile(file).frame(0).measured)
      let masker = CodeMasker(codeSpace: model.codeSpace, keys: owner.keys.ring)
      #expect(try record.pictures[0].code?.code == masker.current(expected.code).code)
      #expect(view.pictureCipher().descriptor(of: record.pictures[0]) == expected.descriptor)
    }
    return done
  }

  private var fetches: [Int] {
    ids.map { fixture.network.audit.callers(of: MasterCloudMethods.fetchFiles, file: $0).count }
  }

  @Test func twoOwnersWithDifferentModelsGiveUp() async throws {
    let owners = try [8, 9].map { fixture.restarted(with: try TestImages.model(seed: $0)) }
    var done: [Int] = []
    for turn in 0..<10 { done.append(try await owners[turn % 2].recode().done) }
    #expect(done == [2, 2, 2, 2, 2, 2, 2, 2, 0, 0])
  }

  @Test func eachModelFetchesAFileOnceEvenIfItIsWithheld() async throws {
    try await fixture.withhold("7")
    // The second model is the original one.
    for model in try [TestImages.model(seed: 8), TestImages.model()] {
      #expect(try await recode(to: model) == 2)
    }
    let odd = try TestImages.model(seed: 8, side: 48)
    #expect(try await recode(to: odd) == 2)
    #expect(fetches == [3, 3])
  }

  @Test func anotherCodeSpaceSurvivesNewKeysAndIsLeftAgain() async throws {
    let other = try TestImages.model(seed: 8, codeSpace: "new")
    #expect(try await recode(to: other) == 2)
    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    #expect(try await fixture.rewrap() == 14, "two codes and twelve rows")
    #expect(try await recode(to: other) == 0)
    #expect(try await recode(to: TestImages.model()) == 2)
  }

  @Test func theStatusCountsTheFilesOfAnotherModel() async throws {
    #expect(try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty()).filesToRecode == 0)
    #expect(try await recode(to: TestImages.model(seed: 8)) == 2)
    // A status does not wait for a slow master.
    try await eventually {
      try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty()).filesToRecode == 2
    }
  }

  @Test func theBackgroundWaitsForUploadsAndPassesADamagedRecord() async throws {
    #expect(try await recode(to: TestImages.model(seed: 8)) == 2)
    fixture.master.alter(try #require(FileID(ids[0]))) { $0.sealedSummary[20] ^= 1 }
    let upload = Locked<UploadActivity.Token?>(owner.uploads.begin())
    let workers = Workers(clock: ManualClock(), logger: CapturedLog().logger)
    fixture.daemon.start(on: workers)
    let work = fixture.daemon.feature(ModelFeature.self).work
    await eventually { work.filesLeft.toRecode > 0 }
    for index in 1...3 { _ = try await fixture.store(TestImages.png(index)) }
    #expect(work.filesLeft.toRecode == 2)
    upload.withLock { $0 = nil }
    await eventually { work.filesLeft.toRecode == 1 }
    await eventually { workers.statuses.contains { $0.name == "re-code" && !$0.problem.isEmpty } }
    await workers.stop()
  }

  @Test func rewrappedFilesEmbeddingsAndCodesNeedOnlyTheNewKeys() async throws {
    let encoder = try TestEncoder.model()
    #expect(
      try await fixture.restarted(with: TestImages.model(), encoder: encoder).recode() == (2, 0))
    try await fixture.move(ids[1], to: "research")
    try await fixture.remove(ids[1])
    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    #expect(await fixture.network.keyUsage()?.count { $0.records > 0 } == 3)
    // The owner learns of the new keys from the refusal of this upload.
    try await fixture.store(TestImages.png(2))
    #expect(try await fixture.rewrap() == 14, "two codes and twelve rows")
    #expect(await fixture.network.keyUsage()?.filter { $0.records > 0 } == [])
    try await fixture.remove(ids[1], restores: true)
    let keys = TestImages.keys(imageVersions: 2, indexVersions: 2, older: .retired)
    #expect(try await recode(to: TestImages.model()) == 0)
    for (id, file) in zip(ids, files) {
      let stored = try await fixture.fetch(id, keys: keys)
      let picture = try await fixture.view(id).record.pictures[0]
      #expect(stored.file == file && stored.metadata.labels.map(\.value) == ["7"])
      #expect(stored.view.pictureCipher().embedding(of: picture, encoder: encoder.id) != nil)
      #expect(try await fixture.hasRegions(id, keys: keys))
    }
  }
}
