import Base
import Dicom
import ImageEncoder
import ImagePipeline
import ImageTestSupport
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing
import UserTestSupport

@testable import UserCore
@testable import UserSearch

/// Searches in an index with the embeddings of two encoders, and what searches do not compare.
@Suite(.calls) struct SeveralEncodersTests {
  private let standard: EncoderModel
  private let ofCT: EncoderModel
  private let fixture: UserFixture

  init() throws {
    standard = try TestEncoder.model()
    ofCT = try TestEncoder.model(seed: 2)
    let table = EncoderTable(PictureEncoder(standard), byModality: ["CT": PictureEncoder(ofCT)])
    fixture = try UserFixture(models: ModelSet(TestImages.model(), encoders: table))
  }

  private func file(_ number: Int, _ modality: String) throws -> [UInt8] {
    try scan(number, patient: number, [.modality: modality])
  }

  @Test func eachModalityIsComparedByItsEncoder() async throws {
    var ids: [[UInt8]] = []
    for number in 0..<4 {
      let isCT = number < 2
      let id = try await fixture.store(
        file(number, isCT ? "CT" : "MR"), encoder: isCT ? ofCT : standard)
      ids.append(id.bytes)
    }
    for (number, modality, name) in [(0, "CT", "test-2"), (2, "MR", "test-1")] {
      let (summary, results) = try await fixture.search(file(number, modality))
      #expect(summary.encoder == name && summary.filesToEmbed == 0)
      #expect(results.map(\.fileID) == Array(ids[number...].prefix(2)))
      #expect(results[0].likeness == .samePicture)
    }
    let all = try await fixture.search(file(0, "CT")) { $0.anyKind = true }.results
    #expect(Set(all.map(\.fileID)) == Set(ids) && all[0].fileID == ids[0])
    await fixture.stop()
  }

  @Test func picturesKeepTheirFormerEmbeddingsUntilTheyGetNewOnes() async throws {
    for number in 0..<6 {
      try await fixture.store(file(number, "CT"), encoder: number < 3 ? ofCT : standard)
    }
    for number in 0..<6 {
      let header = QueryImagesHeader(count: 10)
      let access = fixture.core.site.access(header.terms)
      let query = try await Query(file: file(number, "CT"), header, previewSide: 0, access)
      let ranker = QueryRanker(access: access, aids: try fixture.feature(SearchFeature.self).aids)
      let ranking = try await ranker.ranking(for: query, header)
      let distances = ranking.candidates.map { $0.match?.embeddingDistance }
      #expect(distances.count == 6 && !distances.contains(nil) && ranking.summary.filesToEmbed == 3)
      // The embeddings of two encoders would be far apart.
      #expect(ranking.candidates[0].likeness == .samePicture)
      #expect(ranking.candidates[0].file.entry.metadata?.dicom?.patientID == "ID-\(number)")
    }
    await fixture.stop()
  }

  @Test func aBoxAndExamplesReachThePicturesOfBothEncoders() async throws {
    var ids: [[UInt8]] = []
    for number in 0..<6 {
      ids.append(
        try await fixture.store(file(number, "CT"), encoder: number < 2 ? ofCT : standard).bytes)
    }
    let boxed = try await fixture.search(file(0, "CT")) {
      $0.region = PictureRegion(x: 4, y: 4, width: 12, height: 12)
    }
    let matched = Set(boxed.results.filter { $0.part != nil }.map(\.fileID))
    #expect(boxed.results.count == 6)
    #expect(!matched.isDisjoint(with: ids[..<2]) && !matched.isDisjoint(with: ids[2...]))
    let steered = try await fixture.search(file(0, "CT")) { $0.like = [QueryExample(id: ids[5])] }
    #expect(Set(steered.results.map(\.fileID)) == Set(ids[..<5]))
    #expect(!steered.summary.remarks.contains(.exampleIgnored))
    await fixture.stop()
  }

  /// An MR slice of 64 x 64 pixels.
  private func picture(_ patient: Int, type: String = "ORIGINAL", value: (Int) -> Int) throws
    -> [UInt8]
  {
    var set = try DicomObject(file(patient, "MR")).dataSet
    let numbers: [DicomTag: Int] = [
      .rows: 64, .columns: 64, .bitsAllocated: 8, .bitsStored: 8, .highBit: 7,
      .pixelRepresentation: 0,
    ]
    for (tag, number) in numbers { set.set(tag, number) }
    set.set(.imageType, type)
    set.set(DicomTag(0x0020, 0x1002, .is), "4")
    set.set(.pixelData, bytes: (0..<64 * 64).map { UInt8(value($0)) })
    return set.file()
  }

  @Test func anAnswerSaysWhatItHasNotCompared() async throws {
    try await fixture.store(file(0, "MR"), encoder: standard)
    func left(_ modality: String) async throws -> NotCompared? {
      try await fixture.search(file(0, modality)).summary.notCompared
    }
    #expect(try await left("MR") == NotCompared())
    try await fixture.store(picture(1) { $0 / 64 % 32 < 16 ? 0 : 1 })
    let slices = try (1...2).map { try scan($0, patient: 2, [.modality: "CT"]) }
    _ = try await fixture.site.store(slices, encoder: ofCT)
    #expect(try await left("MR") == NotCompared(maskSeries: 1))
    #expect(try await left("CT") == NotCompared(betweenKeySlices: true))
    try await fixture.site.withhold("ID-1")
    let browsed = try await fixture.search(file(0, "MR")) { $0.purpose = .browsing }
    #expect(browsed.summary.notCompared == NotCompared())
    await fixture.stop()
  }

  @Test func aQueryOfNoiseOrAMosaicIsNamed() async throws {
    var random = SplitMix64(seed: 1)
    let noise = (0..<64 * 64).map { _ in Int.random(in: 1...100, using: &random) }
    func remarks(_ file: [UInt8]) async throws -> [PictureRemark] {
      try await fixture.search(file).summary.remarks
    }
    #expect(try await remarks(picture(0) { noise[$0] }) == [.onlyNoise])
    #expect(try await remarks(picture(0) { noise[$0] + $0 / 64 }) == [])
    let mosaic = try picture(0, type: #"ORIGINAL\PRIMARY\MOSAIC"#) { $0 / 64 * 2 + $0 % 64 }
    #expect(try await remarks(mosaic) == [.middleTile])
    await fixture.stop()
  }
}
