import Dicom
import Messages
import TestScheduling
import Testing

@testable import ImagePipeline

@Suite(.calls) struct KeySliceTests {
  private static func slice(at millimetres: Double?, isKey: Bool = false) -> KeySlices.File {
    let place = SlicePlace(position: millimetres.flatMap { .init(millimetres: $0) })
    let tags = FileMetadata(places: SlicePlaces([place]))
    let picture = SearchablePicture(sealedEmbedding: isKey ? [1] : [], encoder: 7)
    return KeySlices.File(ObjectRecord(pictures: [picture]), tags: tags)
  }

  private static func keys(_ files: [KeySlices.File]) -> [Int] {
    let frames = KeySlices.frames(of: files, encoder: 7)
    return frames.indices.filter { !frames[$0].isEmpty }
  }

  @Test(arguments: [(30, 5.0, 10), (30, 20, 30), (600, 3, 32), (9, 0, 4), (1, 1, 1)])
  func oneSliceStandsFor15Millimetres(count: Int, spacing: Double, expected: Int) {
    let keys = Self.keys((0..<count).map { Self.slice(at: -70 + spacing * Double($0)) })
    #expect(keys.count == expected)
    let gaps = zip(keys.dropFirst(), keys).map(-)
    #expect((gaps.max() ?? 0) - (gaps.min() ?? 0) <= 1)
  }

  @Test(arguments: [20, 24, 36]) func eachKeySliceOfAPackGetsAnEmbedding(count: Int) {
    let slices = (0..<count).map { Self.slice(at: 150 * Double($0) / Double(count)).tags }
    let numbers = KeySlices.described(at: slices.map(\.filePlace))
    let pack = KeySlices.File(
      ObjectRecord(pictures: numbers.map { SearchablePicture(frame: $0) }),
      tags: FileMetadata(
        instanceNumbers: slices.map { _ in 0 }, places: SlicePlaces(slices.map(\.filePlace))))
    #expect(numbers.count == 10 && KeySlices.frames(of: [pack], encoder: 7) == [numbers])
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

  @Test func picturesWithoutPositionsAreAllKeySlices() {
    #expect(Self.keys([nil, .nan, 1e30, 4].map { Self.slice(at: $0) }) == [0, 1, 2, 3])
  }

  @Test func aGrowingSeriesKeepsItsKeySlices() {
    let early = Self.keys((0..<20).map { Self.slice(at: 3 * Double($0)) })
    let late = Self.keys((0..<40).map { Self.slice(at: 3 * Double($0), isKey: early.contains($0)) })
    #expect(late.count == 8 && Set(early).isSubset(of: late))
  }

  @Test func framesOfAVolumeUseTheirSpacing() {
    let record = ObjectRecord(pictures: (0..<50).map { SearchablePicture(frame: 2 * $0) })
    let tags = FileMetadata(frames: 100, frameSpacingMicrometres: 1000)
    #expect(KeySlices.frames(of: [.init(record, tags: tags)], encoder: 7)[0].count == 7)
    let huge = ObjectRecord(pictures: (0..<64).map { SearchablePicture(frame: $0 << 25) })
    let absurd = FileMetadata(frames: .max, frameSpacingMicrometres: .max)
    #expect(KeySlices.frames(of: [.init(huge, tags: absurd)], encoder: 7)[0].count == 32)
  }
}
