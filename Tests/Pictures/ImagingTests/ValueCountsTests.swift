import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct ValueCountsTests {
  private static func counts(of values: [Double?]) -> ValueCounts {
    ValueCounts(pixels: values.count) { values[$0] }
  }

  private static func text(_ entries: some Sequence<ValueCounts.Entry>) -> [String] {
    entries.map { "\($0.value): \($0.count)" }
  }

  @Test(arguments: [0.0, 0.5, -1e6])
  func valuesAreCountedInAscendingOrder(offset: Double) {
    let counts = Self.counts(
      of: [3, nil, 1, 3, .nan, -2, .infinity, 3].map { $0.map { $0 + offset } })
    #expect(counts.entries.map(\.value) == [-2 + offset, 1 + offset, 3 + offset])
    #expect(counts.entries.map(\.count) == [1, 1, 3])
  }

  @Test(arguments: [7, 200_001])
  func codesAreCountedLikeTheirValues(pixels: Int) {
    let values = StoredValues.codes((0..<pixels).map { UInt16(90 + $0 * $0 % 23) }, first: -100)
    let expected = ValueCounts(pixels: pixels) { values[$0] < -8 ? nil : values[$0] }
    #expect(expected.entries.count > 3)
    #expect(
      Self.text(ValueCounts(values, without: -10 ... -9).entries) == Self.text(expected.entries))
  }

  @Test func aPictureWithoutValuesHasNoRange() {
    #expect(Self.counts(of: []).entries.isEmpty)
    #expect(GrayRange.robust(Self.counts(of: [nil, .nan])) == nil)
  }

  @Test func equalValuesAreMergedAfterAConversion() {
    let counts = Self.counts(of: [1, 2, 3, 4, 4]).mapped {
      $0 == 2 ? .nan : -($0 / 3).rounded(.down)
    }
    #expect(Self.text(counts.entries) == ["-1.0: 3", "-0.0: 1"])
  }

  /// Of 400 pixels two are removed at each end.
  @Test func trimmingCountsPixelsNotValues() {
    let values = [0.0] + [1, 1] + [Double](repeating: 5, count: 395) + [8, 9]
    #expect(Self.text(Self.counts(of: values).trimmed(oneIn: 200)) == ["1.0: 2", "5.0: 395"])
  }

  /// The reference sorts all pixels.
  @Test func theRangeIsThatOfTheSortedPixels() throws {
    var generator = TestRandom(state: 7)
    for unit in [1.0, 0.37] {
      let values = (0..<40_000).map { _ -> Double in
        let random = Double.random(in: 0..<1, using: &generator)
        return (random * random * 4000).rounded() * unit
      }
      let sorted = values.sorted()
      let low = sorted[200]
      let high = sorted[39_799]
      let range = try #require(GrayRange.robust(Self.counts(of: values)))
      #expect(range.black == sorted.first { $0 >= low - (high - low) / 4 })
      #expect(range.white == sorted.last { $0 <= high + (high - low) / 4 })
      #expect(range.fill == nil)
    }
  }
}
