import Base
import Catalogue
import ImagePipeline
import ImageTestSupport
import Imaging
import Messages
import Similarity
import TestScheduling
import TestSupport
import Testing

@testable import ImageUser

/// A user whose models differ from those of the owners, with a real master.
@Suite(.calls) struct OtherModelsTests {
  private let fixture: UserFixture
  private let query = TestImages.png(0)

  init() async throws { fixture = try UserFixture(network: await .withRealMaster()) }

  private func use(_ set: ModelSet) async {
    fixture.user.models.replace(with: set)
    await TestSupport.eventually {
      await fixture.user.index.current(timeout: .seconds(300)).problem.isEmpty
    }
  }

  private func found(byCode: Bool) async throws -> Set<ImageID> {
    let results = try await fixture.search(query) { $0.byCode = byCode }.results
    return Set(results.compactMap { ImageID($0.imageID) })
  }

  @Test func anUnknownModelRaisesNoAlarmAndHelpsNoLiar() async throws {
    let (old, new) = try (TestImages.model(), TestImages.model(seed: 8))
    let early = try await fixture.store(query)
    let ahead = try await fixture.store(TestImages.png(1), models: ModelSet(new))
    let agreeing = try await fixture.store(TestImages.png(2)) { $0.pictures[0].codes[0].model = 1 }
    let forged = try await fixture.store(TestImages.png(3), models: ModelSet(new)) {
      $0.pictures[0].codes[0].code ^= 0xff
    }
    var set = ModelSet(old)
    await use(set)
    // After one unconfirmed code, the owner's other codes of unknown models are checked too.
    _ = try await fixture.get(ahead.bytes)
    #expect(try await found(byCode: true) == [early, agreeing])
    #expect(try await found(byCode: false).count == 4)
    #expect(fixture.network.audit.alarms.isEmpty)
    // A rollout, and its rollback.
    for (current, other) in [(new, old), (old, new)] {
      (set.current, set.others) = (current, [other])
      await use(set)
      _ = try await fixture.query(query)
      #expect(try await found(byCode: true) == [early, agreeing, ahead])
      #expect(Set(fixture.network.audit.alarms.flatMap(\.images)) == [forged.bytes])
    }
    await fixture.stop()
  }

  @Test func eachPictureIsComparedInTheFirstSpaceThatItHas() async throws {
    let (old, new) = try (TestImages.model(), TestImages.model(seed: 8, codeSpace: "new"))
    var set = ModelSet(old)
    let onlyOld = try await fixture.store(TestImages.png(1))
    set.second = new
    let both = try await fixture.store(TestImages.png(2), models: set)
    let onlyNew = try await fixture.store(TestImages.png(3), models: ModelSet(new))
    await use(set)
    #expect(try await found(byCode: true) == [onlyOld, both])
    #expect(try await found(byCode: false).count == 3)

    (set.current, set.second, set.searchesSecond) = (new, old, true)
    set.translations["new"] = Array(repeating: 256, count: 17)
    set.translations[old.codeSpace] = Array(repeating: 1, count: 17)
    await use(set)
    let byCode = try await fixture.search(query) { $0.byCode = true }.results
    #expect(byCode.count == 3 && byCode.first?.imageID == onlyOld.bytes)
    let images = try (0..<4).map { try ImageDecoder.decode(TestImages.png($0)).image }
    let analysed = try await fixture.user.analyse(.whole(query), .init(), previewSide: 0, for: nil)
    let matches = try await fixture.user.index.current(timeout: .seconds(300)).index
      .pictures(meeting: Condition(SeriesFilter())).search(
        for: analysed.descriptor, nil, count: 9, of: .picture
      ).nearest(
        9, oneFor: .picture
      ).matches
    for (index, id, model) in [(1, onlyOld, old), (2, both, new), (3, onlyNew, new)] {
      let stored = model.description(of: images[index]).descriptor
      let expected = model.query(for: images[0]).1.distance(to: stored)
      #expect(matches.filter { $0.image == id }.map(\.descriptorDistance) == [expected])
    }
    #expect(try await fixture.query(query).count == 3)
    #expect(fixture.network.audit.alarms.isEmpty)

    let forged = try await fixture.store(query, models: set) {
      $0.pictures[0].secondDescriptor[20] ^= 1
    }
    _ = try await fixture.get(forged.bytes)
    #expect(fixture.network.audit.alarms.map(\.images) == [[forged.bytes]])
    await fixture.stop()
  }
}
