import Base
import Enrollment
import ImageCipher
import ImageTestSupport
import Imaging
import Keys
import Messages
import RPC
import Similarity
import TestScheduling
import TestSupport
import Testing

@testable import ImageOwner
@testable import ImagePipeline

/// New models, with a real master.
@Suite(.calls) struct RecodingTests {
  private let fixture: OwnerFixture
  private let files = [TestImages.dicom(), TestImages.png()]
  private var ids: [[UInt8]] = []
  private var owner: ImageOwner { fixture.owner }

  init() async throws {
    fixture = try OwnerFixture(network: await .withRealMaster())
    for file in files {
      ids.append(try await fixture.store(file, labels: [.init(key: "patient", value: "7")]).fileID)
    }
  }

  /// Re-codes after a restart, checks all records, and returns the number of changed images.
  private func recode(to model: HashModel) async throws -> Int {
    let (done, left) = try await fixture.restarted(with: model).recode()
    #expect(left == 0)
    for (id, file) in zip(ids, files) {
      let record = try await owner.record(id, .background())
      #expect(record.coding == Coding(codeSpace: model.codeSpace, model: model.id))
      let expected = model.description(of: try PictureFile(file).frame(0).measured)
      let stored = try PlainPicture(
        record.pictures[0], in: #require(FileID(id)), of: record.collectionName,
        opener: DescriptorOpener(owner.keys.ring))
      let masker = CodeMasker(codeSpace: model.codeSpace, keys: owner.keys.ring)
      #expect(try stored.code.code == masker.current(expected.code).code)
      #expect(stored.descriptor.starts(with: expected.descriptor.bytes))
    }
    return done
  }

  private var fetches: [Int] {
    ids.map { fixture.network.audit.callers(of: MasterCloudMethods.fetchFiles, image: $0).count }
  }

  @Test func eachModelFetchesAnImageOnceEvenIfItIsWithheld() async throws {
    _ = try await fixture.ask(
      ImageOwnerMethods.withholdPatient, .init(patient: "7", withheld: true))
    // The second model is the original one.
    for model in try [TestImages.model(seed: 8), TestImages.model()] {
      #expect(try await recode(to: model) == 2)
    }
    let odd = try TestImages.model(seed: 8, side: 48)
    #expect(try await recode(to: odd) == 2)
    #expect(fetches == [3, 3])
    await fixture.stop()
  }

  @Test func anotherCodeSpaceSurvivesNewKeysAndIsLeftAgain() async throws {
    let other = try TestImages.model(seed: 8, codeSpace: "new")
    #expect(try await recode(to: other) == 2)
    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    #expect(try await owner.rewrap() == 2)
    #expect(try await recode(to: other) == 0)
    #expect(try await recode(to: TestImages.model()) == 2)
    await fixture.stop()
  }

  @Test func theStatusCountsTheImagesOfAnotherModel() async throws {
    #expect(try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty()).imagesToRecode == 0)
    #expect(try await recode(to: TestImages.model(seed: 8)) == 2)
    #expect(try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty()).imagesToRecode == 2)
    await fixture.stop()
  }

  @Test func theBackgroundWaitsForUploadsAndPassesADamagedRecord() async throws {
    #expect(try await recode(to: TestImages.model(seed: 8)) == 2)
    try await owner.update(owner.record(ids[0], .background()), .background()) { record in
      var damaged = record
      damaged.wrappedDataKey[20] ^= 1
      return damaged
    }

    owner.uploads.begin()
    let workers = Workers(clock: ManualClock(), logger: CapturedLog().logger)
    owner.start(on: workers)
    await eventually { owner.backlog.withLock { $0.images } > 0 }
    for index in 1...3 { _ = try await fixture.store(TestImages.png(index)) }
    #expect(owner.backlog.withLock { $0.imagesToRecode } == 2)
    owner.uploads.end()
    await eventually { owner.backlog.withLock { $0.imagesToRecode } == 1 }
    await workers.stop()
    await fixture.stop()
  }
}
