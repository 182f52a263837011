import Dicom
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct StandardViewTests {
  private func view(_ texts: KeyValuePairs<DicomTag, String>, side: Int, _ value: (Int, Int) -> Int)
    -> [Int]
  {
    var set = DataSet(texts)
    for tag in [DicomTag.rows, .columns] { set.set(tag, side) }
    let samples = (0..<side * side).map { UInt16(value($0 % side, $0 / side)) }
    let image = GrayImage(width: side, height: side, bitsPerSample: 16, samples: samples)
    return (StandardView(set, frame: 0)?.apply(to: image) ?? image).samples.map(Int.init)
  }

  @Test(arguments: [([1, 0, 0], [0, 1, 0]), ([1, 0, 0], [0, 0, -1]), ([0, 1, 0], [0, 0, -1])])
  func allEightTurnsOfASliceGiveOnePicture(right: [Int], down: [Int]) {
    func weight(_ direction: [Int]) -> Int { zip(direction, [1, 10, 100]).map(*).reduce(0, +) }
    func body(_ axes: [[Int]], _ x: Int, _ y: Int) -> Int {
      500 + (x - 1) * weight(axes[0]) + (y - 1) * weight(axes[1])
    }
    let expected = view([:], side: 3) { body([right, down], $0, $1) }
    for turn in 0..<8 {
      var axes = [turn & 1 == 0 ? right : right.map(-), turn & 2 == 0 ? down : down.map(-)]
      if turn >= 4 { axes.reverse() }
      let cosines = axes.joined().map(String.init).joined(separator: "\\")
      let seen = view([DicomTag(0x0020, 0x0037, .ds): cosines], side: 3) { body(axes, $0, $1) }
      #expect(seen == expected, "\(cosines)")
    }
  }

  @Test(arguments: [
    ("RECTANGULAR", "1", "011011000"), ("CIRCULAR", "1", "010111010"),
    ("POLYGONAL", "1", "100110111"), ("CIRCULAR\\RECTANGULAR", "1", "010011000"),
    ("RECTANGULAR", "3", "111111111"), ("RECTANGULAR", "-1e300", "111111111"),
  ])
  func aShutterHidesItsOutsideUnlessItIsAbsurd(shape: String, top: String, expected: String) {
    func tag(_ element: UInt16) -> DicomTag { DicomTag(0x0018, element, .is) }
    let texts: KeyValuePairs = [
      DicomTag(0x0018, 0x1600, .cs): shape, tag(0x1602): "2", tag(0x1604): "3", tag(0x1606): top,
      tag(0x1608): "2", tag(0x1610): #"2\2"#, tag(0x1612): "1", tag(0x1620): #"1\1\3\1\3\3"#,
    ]
    #expect(view(texts, side: 3) { _, _ in 1 }.map(String.init).joined() == expected)
  }

  @Test func aHotBladderHardlyChangesTheBodyOfAPET() throws {
    func body(withBladder: Bool) throws -> Double {
      var file = TestDicom(modality: "PT", rows: 50, columns: 50)
      file.samples = (0..<2500).map { $0 < 1000 ? 1000 + $0 : $0 % 7 }
      for at in 1000..<1050 where withBladder { file.samples[at] = 8000 + 400 * (at - 1000) }
      return Double(try PictureFile(file.encoded()).frame(0).measured.samples[500])
    }
    #expect(try abs(body(withBladder: true) / body(withBladder: false) - 1) < 0.05)
  }
}
