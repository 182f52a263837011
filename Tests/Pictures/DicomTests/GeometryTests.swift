import Dicom
import TestScheduling
import Testing

@Suite(.computes) struct GeometryTests {
  private func slice(
    at millimetres: Int, number: Int, echo: Int = 1, cosines: String = #"1\0\0\0\1\0"#
  ) -> SlicePlace {
    SlicePlace(
      ofFile: DataSet([
        DicomTag(0x0018, 0x0086, .is): "\(echo)", .instanceNumber: "\(number)",
        DicomTag(0x0020, 0x0032, .ds): "0\\0\\\(millimetres)",
        DicomTag(0x0020, 0x0037, .ds): cosines,
      ]))
  }

  @Test func slicesFollowTheAnatomyFromTheEndAtWhichTheScannerBegan() {
    let interleaved = zip(1..., [0, 10, 20, 5, 15]).map { slice(at: $1, number: $0) }
    #expect(SeriesGeometry(interleaved).order == [0, 3, 1, 4, 2])
    #expect(SeriesGeometry(interleaved).middleFirst == [1, 3, 4, 0, 2])
    #expect(SeriesGeometry((0..<3).map { slice(at: -$0, number: $0) }).order == [0, 1, 2])
  }

  @Test func echoesWithEqualNumbersFormVolumesInAnyOrderOfArrival() {
    let expected = (0..<10).map { slice(at: $0 % 5, number: $0 % 5, echo: 1 + $0 / 5) }
    let arrived = [7, 0, 9, 2, 5, 1, 8, 3, 6, 4].map { expected[$0] }
    let geometry = SeriesGeometry(arrived)
    #expect(geometry.order.map { arrived[$0] } == expected)
    #expect(geometry.middles.map { arrived[$0] } == [expected[2], expected[7]])
  }

  @Test func aPictureOfAnotherPlaneIsNoPartOfTheVolumeButRoundedCosinesAre() {
    let geometry = SeriesGeometry([
      slice(at: 0, number: 1, cosines: #"0\1\0\0\0\-1"#), slice(at: -5, number: 2),
      slice(at: 5, number: 3), slice(at: 0, number: 4, cosines: #"1\0\0.006\0\1\0"#),
    ])
    #expect(geometry.order == [0, 1, 3, 2] && geometry.middles == [3, 0])
  }

  @Test func theAnglesOfASpineKeepTheirOrder() {
    let tilts = [0, 0, 0.2, 0.2, 0, 0]
    let places = zip(0..., tilts).map {
      slice(at: 9 * $0, number: $0, cosines: #"1\0\0\0\1\"# + "\($1)")
    }
    #expect(SeriesGeometry(places).order == Array(0..<6))
  }

  @Test func fourVolumesWithTheFirstAndTheLastShareTheKeySlices() {
    let places = (0..<1000).map { slice(at: 5 * ($0 % 100), number: $0) }
    let keys = Dictionary(grouping: SeriesGeometry(places).keySlices(8...32)) { $0 / 100 }
    #expect(keys.mapValues(\.count) == [0: 8, 3: 8, 6: 8, 9: 8])
  }

  @Test func absurdPlacesKeepAllSlicesAndTheLimit() {
    let places = (0..<999).map { (at: UInt32) in
      SlicePlace(position: .init(normal: at / 3 * 9973, micrometres: at % 2 == 0 ? .min : .max))
    }
    #expect(SeriesGeometry(places).middleFirst.sorted() == Array(places.indices))
    #expect(SeriesGeometry(places).keySlices(8...32).count == 32)
    #expect(SeriesGeometry([]).keySlices(8...32).isEmpty)
  }
}
