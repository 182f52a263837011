import Dicom
import ImageTestSupport
import Messages
import SiteMessages
import TestScheduling
import Testing

@testable import ImagePipeline

@Suite(.calls) struct KeySliceTests {
  private let template: ObjectRecord
  private let cipher: PartCipher
  private let ring = TestImages.keys()

  init() async throws {
    let object = try await TestObject([TestImages.png()])
    template = try object.answer()
    cipher = PartCipher(summaryUnder: try #require(object.rows[0].objectKey))
  }

  /// An object with one file for each place.
  private func object(
    at places: [SlicePlace] = [SlicePlace()], _ pictures: [SearchablePicture],
    _ metadata: FileMetadata = FileMetadata()
  ) throws -> CaseView {
    var summary = ObjectSummary(
      common: metadata, instanceNumbers: places.map { _ in 0 }, places: SlicePlaces(places))
    if places.count == 1 { summary.common?.fileDigest = Array(0..<32) }
    var record = template
    record.files = []
    record.fileCount = UInt32(places.count)
    record.pictures = pictures
    record.sealedSummary = cipher.seal(summary)
    return try CaseView(record, keys: ring)
  }

  /// The key slices of a series whose files have come one by one.
  private func keys(at positions: [Double?], present: [Int] = []) throws -> [Int] {
    let objects = try positions.enumerated().map { number, millimetres in
      try object(
        at: [SlicePlace(position: millimetres.flatMap { .init(millimetres: $0) })],
        [SearchablePicture(sealedEmbedding: present.contains(number) ? [1] : [], encoder: 7)])
    }
    let chosen = KeySlices.chosen(among: objects, encoder: 7)
    return chosen.indices.filter { !chosen[$0].isEmpty }
  }

  @Test(arguments: [(30, 5.0, 10), (30, 20, 30), (600, 3, 32), (9, 0, 4), (1, 1, 1)])
  func oneSliceStandsFor15Millimetres(count: Int, spacing: Double, expected: Int) throws {
    let keys = try keys(at: (0..<count).map { -70 + spacing * Double($0) })
    #expect(keys.count == expected)
    #expect(keys.contains(count / 2))
    // The middle can lie at the edge of its 15 mm.
    let gaps = zip(keys.dropFirst(), keys).filter { $0 != count / 2 && $1 != count / 2 }.map(-)
    #expect((gaps.max() ?? 0) - (gaps.min() ?? 0) <= 1)
  }

  @Test(arguments: [20, 24, 36]) func eachKeySliceOfAnObjectGetsAnEmbedding(count: Int) throws {
    let places = (0..<count).map {
      SlicePlace(position: .init(millimetres: 150 * Double($0) / Double(count)))
    }
    let numbers = KeySlices.described(at: places)
    let object = try object(at: places, numbers.map { SearchablePicture(file: $0) })
    #expect(numbers.count == 10)
    #expect(KeySlices.chosen(among: [object], encoder: 7)[0].map(\.file) == numbers)
  }

  @Test func placesSurviveTheirEncodingAndTakeTwoBytesInARegularSeries() {
    let odd = [
      SlicePlace(position: .init(normal: 7, micrometres: .min), repetition: .max), SlicePlace(),
      SlicePlace(position: .init(normal: .max, micrometres: .max), repetition: 1 << 31),
    ]
    let regular = (0..<300).map { SlicePlace(position: .init(millimetres: -2.5 * Double($0))) }
    for places in [odd, regular] {
      #expect(SlicePlaces(places).decoded(instanceNumbers: places.map { _ in 0 }) == places)
    }
    #expect(SlicePlaces(regular).encoded().count < 620)
  }

  @Test func picturesWithoutPositionsAreAllKeySlices() throws {
    #expect(try keys(at: [nil, .nan, 1e30, 4]) == [0, 1, 2, 3])
  }

  @Test func aGrowingSeriesKeepsItsKeySlices() throws {
    let early = try keys(at: (0..<20).map { 3 * Double($0) })
    let late = try keys(at: (0..<40).map { 3 * Double($0) }, present: early)
    #expect(late.count == 8 && Set(early).isSubset(of: late))
  }

  @Test func framesOfAVolumeUseTheirSpacing() throws {
    let volume = try object(
      (0..<50).map { SearchablePicture(frame: 2 * $0) },
      FileMetadata(frames: 100, frameSpacingMicrometres: 1000))
    #expect(KeySlices.chosen(among: [volume], encoder: 7)[0].count == 7)
    let absurd = try object(
      (0..<64).map { SearchablePicture(frame: $0 << 25) },
      FileMetadata(frames: .max, frameSpacingMicrometres: .max))
    #expect(KeySlices.chosen(among: [absurd], encoder: 7)[0].count == 32)
  }
}
