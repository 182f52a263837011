import Base
import Dicom
import ImageEncoder
import ImageTestSupport
import Imaging
import Messages
import RPC
import Similarity
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import ImagePipeline
@testable import UserCore

/// Searches with embeddings, regions and heads.
@Suite(.calls) struct EmbeddedSearchTests {
  private let fixture: UserFixture
  private let encoder: EncoderModel

  init() throws {
    encoder = try TestEncoder.model()
    fixture = try UserFixture(models: ModelSet(TestImages.model(), encoder: encoder))
  }

  /// Replaces the embedding of an object with that of another file.
  private func claim(embeddingOf file: [UInt8], in object: inout TestObject) async throws {
    let input = ShownImage(try ImageDecoder.decode(file).image).fitted(side: 224)
    let seen = try #require(
      try await fixture.core.resources.readers.encode(input, with: encoder, for: nil))
    let regions = [UInt8](repeating: 0, count: PatchCells.byteCount)
    try CaseView(object.answer(), keys: TestImages.keys()).pictureCipher().add(
      embedding: seen.embedding.bytes, regions: regions, to: &object.record.pictures[0])
  }

  @Test func aHeadLearnsFromTheNarrowestLevelAndOmitsFilesWithSeveralValues() async throws {
    let slices = try (1...3).map {
      try scan($0, patient: 1, [DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(40 * $0)"])
    }
    let object = try await fixture.site.store(slices, labels: ["stain": "a"], encoder: encoder)
    func learned() async throws -> (classSizes: [Int], withdrawals: UInt64?) {
      let found = try await fixture.core.originals.index.current(timeout: .seconds(300)).index
        .labelledPictures(of: "stain")
      return (
        Dictionary(grouping: found?.1 ?? [], by: \.label).values.map(\.count).sorted(),
        found?.0.withdrawals
      )
    }
    let first = try await learned()
    #expect(first.classSizes == [3])
    try await fixture.site.label(.file(object.fileIDs[0]), .init(["stain": "b"]))
    #expect(try await learned() == ([1, 2], first.withdrawals))
    try await fixture.site.label(.file(object.fileIDs[0]), .init(["stain": "a", "stain": "b"]))
    let last = try await learned()
    #expect(last.classSizes == [2] && last.withdrawals != first.withdrawals)
    try await fixture.site.withhold("ID-1")
    #expect(try await learned().classSizes == [])
    await fixture.stop()
  }

  @Test func picturesOfAnyEncoderOrNoneAreFound() async throws {
    let other = try TestEncoder.model(seed: 2)
    var ids: [FileID] = []
    for (index, used) in [encoder, other, nil, encoder].enumerated() {
      ids.append(try await fixture.store(TestImages.png(index), encoder: used))
    }
    for (own, waiting) in [(encoder, 2), (other, 3), (nil, 0)] as [(EncoderModel?, UInt64)] {
      let fixture = try UserFixture(
        network: fixture.network, node: "mu-2", models: ModelSet(TestImages.model(), encoder: own))
      for (index, id) in ids.enumerated() {
        let (summary, results) = try await fixture.search(TestImages.png(index))
        #expect(results.count == 4 && results[0].fileID == id.bytes)
        #expect(results[0].likeness == .samePicture && summary.filesToEmbed == waiting)
        #expect(summary.encoder == own?.configuration.name ?? "")
        #expect(summary.remarks.contains(.noEncoder) == (own == nil))
      }
      #expect(try await fixture.search(TestImages.png()) { $0.robust = true }.summary.encoder == "")
      await fixture.server.shutdown(graceMilliseconds: 100)
    }
    await fixture.stop()
  }

  @Test func aHeadIsFittedNamedAndForgetsAnErasedPicture() async throws {
    var ids: [FileID] = []
    for index in 0..<60 {
      ids.append(
        try await fixture.store(
          TestEncoder.tinted(index), labels: ["stain": "s\(index % 2)", "ward": "one"],
          encoder: encoder))
    }
    func search(_ index: Int = 70, _ change: (inout QueryImagesHeader) -> Void = { _ in })
      async throws -> (head: HeadStatus?, right: Int)
    {
      let (summary, results) = try await fixture.search(TestEncoder.tinted(index), change: change)
      let places = results.compactMap { result in ids.firstIndex { $0.bytes == result.fileID } }
      return (summary.head, places.count { $0 % 2 == index % 2 })
    }
    try await eventually { try await search().head?.pictures == 60 }
    var gain = 0
    for index in 70..<80 {
      let without = try await search(index) { $0.withoutHead = true }
      #expect(without.head == nil)
      gain += try await search(index).right - without.right
    }
    #expect(gain >= 10)
    #expect(try await search().head?.key == "stain")
    let grouped = try await fixture.search(TestEncoder.tinted(71)).results.filter { $0.group != "" }
    #expect(
      grouped.first?.group == "s1"
        && grouped.allSatisfy { $0.group == $0.metadata?.labels["stain"] })
    for key in ["ward", "absent"] {
      #expect(await refusalOf { _ = try await search { $0.head = key } }?.reason == .noSuchHead)
    }
    try await fixture.remove(ids[0])
    #expect(try await search().head?.pictures != 60, "not even once")
    try await eventually { try await search().head?.pictures == 59 }
    await fixture.stop()
  }

  @Test func aRegionIsRankedByTheEncoderEvenIfLabelsFavourDescriptors() async throws {
    // Descriptors tell the two kinds apart. The embeddings are those of unrelated pictures.
    func picture(_ index: Int) -> [UInt8] {
      Phantom.pngFile(seed: 9, index: 4 * (index / 2) + 3 * (index % 2), side: 64)
    }
    for index in 0..<60 {
      var object = try await TestObject(
        [picture(index)], labels: .init(["kind": "k\(index % 2)"]), encoder: encoder)
      try await claim(embeddingOf: TestImages.png(index / 2), in: &object)
      try await fixture.site.put(object)
    }
    func head(_ region: PictureRegion?) async throws -> HeadStatus? {
      try await fixture.search(picture(70)) { $0.region = region }.summary.head
    }
    try await eventually { try await head(nil)?.pictures == 60 }
    #expect(try await head(nil)?.byDescriptors == true)
    #expect(try await head(PictureRegion(x: 16, y: 16, width: 32, height: 32)) == nil)
    await fixture.stop()
  }

  @Test func examplesSteerTheSearchAndAnErasedOneIsIgnored() async throws {
    var ids: [FileID] = []
    for index in 0..<40 {
      ids.append(try await fixture.store(TestEncoder.tinted(index), encoder: encoder))
    }
    func search(like: [Int], unlike: [Int]) async throws -> (found: [Int], remarks: [PictureRemark])
    {
      let (summary, results) = try await fixture.search(TestEncoder.tinted(70)) {
        $0.like = like.map { QueryExample(id: ids[$0].bytes) }
        $0.unlike = unlike.map { QueryExample(id: ids[$0].bytes) }
      }
      return (
        results.compactMap { result in ids.firstIndex { $0.bytes == result.fileID } },
        summary.remarks
      )
    }
    let even = Array(stride(from: 0, to: 16, by: 2))
    let odd = even.map { $0 + 1 }
    let towardsEven = try await search(like: even, unlike: odd).found
    let towardsOdd = try await search(like: odd, unlike: even).found
    #expect(towardsEven.count { $0 % 2 == 0 } >= towardsOdd.count { $0 % 2 == 0 } + 4)
    #expect((towardsEven + towardsOdd).allSatisfy { $0 >= 16 })
    let negative = try await search(like: [], unlike: odd)
    #expect(negative.found.count == 10 && !negative.remarks.contains(.exampleIgnored))
    try await fixture.remove(ids[0])
    #expect(try await search(like: [0], unlike: odd).remarks.contains(.exampleIgnored))
    await fixture.stop()
  }

  @Test func markedFindingsComeFirstAndNameTheirPart() async throws {
    let sides: [UInt32] = [0, 40, 12]
    var ids: [[UInt8]] = []
    for side in sides {
      let id = try await fixture.store(TestImages.png() + [UInt8(side)], encoder: encoder)
      let box = PictureRegion(x: 16, y: 16, width: side, height: side)
      if side > 0 {
        try await fixture.site.label(.file(id), [Label(key: "finding", value: "\(side)", box: box)])
      }
      ids.append(id.bytes)
    }
    for (side, order) in [(UInt32(14), [2, 1, 0]), (36, [1, 2, 0])] {
      let results = try await fixture.search(TestImages.png()) {
        $0.region = PictureRegion(x: 16, y: 16, width: side, height: side)
      }.results
      #expect(results.map(\.fileID) == order.map { ids[$0] })
      #expect(results.map(\.part?.key) == ["finding", "finding", ""])
      #expect(results.map(\.part?.box?.width) == [sides[order[0]], sides[order[1]], side])
    }
    await fixture.stop()
  }

  @Test func boxesOnOblongPixelsHaveTheDisplayedScale() async throws {
    let file = try scan(1, patient: 1, [DicomTag(0x0028, 0x0030, .ds): "2\\1"])
    try await fixture.store(file, encoder: encoder)
    let results = try await fixture.search(file) {
      $0.region = PictureRegion(x: 8, y: 8, width: 32, height: 96)
    }.results
    let metadata = try #require(results.first?.metadata)
    #expect(metadata.height == 64 && metadata.displayWidth == 64 && metadata.displayHeight == 128)
    let box = try #require(results.first?.part?.box)
    #expect(box.height > 64)
    await fixture.stop()
  }

  @Test func markedRegionDecidesTheRanking() async throws {
    func picture(_ index: Int, spotAt spot: Int? = nil) -> [UInt8] {
      var samples = Phantom.slice(seed: 31, index: 4 * index + 3, side: 128).image.reducedTo8Bits
        .samples
      for at in 0..<256 where spot != nil {
        samples[(48 + at / 16) * 128 + (spot ?? 0) + at % 16] = at % 4 < 2 ? 255 : 160
      }
      return PngEncoder.encode(
        GrayImage(width: 128, height: 128, bitsPerSample: 8, samples: samples))
    }
    let query = picture(0, spotAt: 48)
    func search() async throws -> (summary: QuerySummary, results: [QueryResult]) {
      try await fixture.search(query, count: 20) {
        $0.region = PictureRegion(x: 48, y: 48, width: 16, height: 16)
      }
    }
    try await fixture.store(picture(14))
    #expect(try await search().summary.remarks.contains(.regionIgnored))
    for index in 1..<12 { try await fixture.store(picture(index), encoder: encoder) }
    let sought = try await fixture.store(picture(13, spotAt: 48), encoder: encoder)
    let (summary, results) = try await search()
    #expect(results.first?.fileID == sought.bytes && results.count == 13)
    #expect(!summary.remarks.contains(.regionIgnored))
    // Damaged tokens cost the place, but not the result.
    let object = try await fixture.site.view(of: sought).id.bytes
    fixture.master.alter(MasterCloudMethods.fetchRegions) { reply in
      for at in reply.regions.indices where reply.regions[at].objectID == object {
        reply.regions[at].sealedRegions[100] ^= 1
      }
    }
    #expect(try await search().results.firstIndex { $0.fileID == sought.bytes } ?? 0 > 10)
    await fixture.stop()
  }

  @Test(
    arguments: [
      (0, 0, 0), (40, 0, 29), (0, 64, 1), (.max, 0, 1), (1, 1, .max),
    ] as [(UInt32, UInt32, UInt32)])
  func refusesRegionsOutsideThePicture(x: UInt32, y: UInt32, side: UInt32) async throws {
    let error = await refusalOf {
      _ = try await fixture.search(TestImages.png()) {
        $0.region = PictureRegion(x: x, y: y, width: side, height: side)
      }
    }
    #expect((error?.code, error?.reason) == (.invalidArgument, .noSuchRegion))
    await fixture.stop()
  }
}
