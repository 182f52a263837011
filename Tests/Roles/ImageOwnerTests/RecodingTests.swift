import Base
import Enrollment
import ImagePipeline
import ImageTestSupport
import Keys
import Messages
import RPC
import Similarity
import TestScheduling
import TestSupport
import Testing

@testable import ImageOwner

/// New models, with a real master.
@Suite(.calls) struct RecodingTests {
  private let fixture: OwnerFixture
  private let files = [TestImages.dicom(), TestImages.png()]
  private var ids: [[UInt8]] = []
  private var owner: ImageOwner { fixture.owner }

  init() async throws {
    fixture = try OwnerFixture(network: await .withRealMaster())
    for file in files {
      ids.append(try await fixture.store(file, labels: [.init(key: "patient", value: "7")]).imageID)
    }
  }

  /// Re-codes, checks all records as a user would, and returns the number of changed images.
  private func recode(to set: ModelSet, expecting models: HashModel...) async throws -> Int {
    owner.models.replace(with: set)
    let (done, left) = try await owner.recode(to: set)
    #expect(left == 0)
    for (id, file) in zip(ids, files) {
      let record = try await owner.record(id, .background())
      #expect(record.coding == Coding(sorting: models.map(\.origin)))
      #expect(try RecordMatch(record, file: file, models: set, keys: owner.keys.ring) == .matches)
    }
    return done
  }

  private var fetches: [Int] {
    ids.map { fixture.network.audit.callers(of: MasterCloudMethods.fetchImage, image: $0).count }
  }

  @Test func eachModelFetchesAnImageOnceEvenIfItIsWithheld() async throws {
    _ = try await fixture.ask(
      ImageOwnerMethods.withholdPatient, .init(patient: "7", withheld: true))
    // The second model is a rollback.
    for model in try [TestImages.model(seed: 8), TestImages.model()] {
      #expect(try await recode(to: ModelSet(model), expecting: model) == 2)
    }
    let odd = try TestImages.model(seed: 8, side: 48)
    #expect(try await recode(to: ModelSet(odd), expecting: odd) == 2)
    #expect(fetches == [3, 3])
    await fixture.stop()
  }

  @Test func aSecondSpaceIsAddedSurvivesNewKeysAndRemainsAfterRetirement() async throws {
    let (old, new) = try (TestImages.model(), TestImages.model(seed: 8, codeSpace: "new"))
    #expect(owner.models.backlog == nil)
    _ = try await owner.recode(to: owner.models.set)
    var set = ModelSet(new)
    owner.models.replace(with: set)
    #expect(owner.models.backlog?.imagesWithoutCode == 2)
    #expect(try await recode(to: set, expecting: old, new) == 2)

    try await fixture.network.publish(
      TestImages.keys(imageVersions: 2, indexVersions: 2, older: .closed))
    #expect(try await owner.rewrap() == 2)
    (set.current, set.second, set.searchesSecond) = (old, new, true)
    owner.models.replace(with: set)
    _ = try await fixture.store(TestImages.png(1))
    #expect(try await recode(to: set, expecting: old, new) == 0)

    set = ModelSet(new)
    set.retiredSpaces = [old.codeSpace]
    let before = fetches
    #expect(try await recode(to: set, expecting: new) == 3)
    #expect(fetches == before)
    await fixture.stop()
  }

  @Test func theBackgroundWaitsForUploadsAndPassesADamagedRecord() async throws {
    try await owner.update(owner.record(ids[0], .background()), .background()) { record in
      var damaged = record
      damaged.wrappedDataKey[20] ^= 1
      return damaged
    }
    owner.models.replace(with: ModelSet(try TestImages.model(seed: 8)))
    owner.uploads.begin()
    let workers = Workers(clock: ManualClock(), logger: CapturedLog().logger)
    owner.start(on: workers)
    await TestSupport.eventually { owner.models.backlog != nil }
    for index in 1...3 { _ = try await fixture.store(TestImages.png(index)) }
    #expect(owner.models.backlog?.imagesToRecode == 2)
    owner.uploads.end()
    await TestSupport.eventually { owner.models.backlog?.imagesToRecode == 1 }
    await workers.stop()
    await fixture.stop()
  }
}
