import Dicom
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct PaintingTests {
  private func area(_ columns: Range<Int>, _ rows: Range<Int>, frame: Int? = nil) -> PaintedArea {
    PaintedArea(frame: frame, columns: columns, rows: rows, frameSize: (0, 0))
  }

  private func painted(_ dicom: TestDicom, _ areas: [PaintedArea]) throws -> [UInt8] {
    try painted(file: dicom.encoded(), areas)
  }

  private func painted(file: [UInt8], _ areas: [PaintedArea]) throws -> [UInt8] {
    let painting = try DicomPainting(file)
    let samples = try PictureFile.samples(
      of: file, frames: Array(0..<painting.frameCount), keepsYBR: true)
    return painting.file(with: samples, filling: areas)
  }

  private func layer(of file: [UInt8]) throws -> ShownImage {
    try PictureFile(file).layers(ofFrame: 0).layers[0]
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func onlyTheBoxOfItsFrameChangesInDicom(syntax: TestDicom.Syntax) throws {
    let dicom = TestDicom(
      syntax: syntax, frames: 2, bitsStored: 12, signed: true, samples: Array(-20..<4))
    let copy = try painted(dicom, [area(1..<3, 1..<9, frame: 1)])
    let file = try DicomFile(copy)
    #expect(try file.storedValues(frame: 0) == (-20..<(-8)).map(Float.init))
    #expect(try file.storedValues(frame: 1) == [-8, -7, -6, -5, -4, -8, -8, -1, 0, -8, -8, 3])
    let object = try DicomObject(copy)
    let expected: TestDicom.Syntax = syntax == .implicitLittle ? syntax : .explicitLittle
    #expect(object.transferSyntax == expected.rawValue)
    #expect(object.dataSet.string(.burnedInAnnotation) == "NO")
    let methods = object.dataSet.items(DicomTag(0x0012, 0x0064, .sq))
    #expect(methods.map { $0.string(.codeValue) } == ["113101"])
  }

  @Test func aCopyDoesNotStateTheCompressedSizeOfItsOriginal() throws {
    let ratio = DicomTag(0x0028, 0x2112, .ds)
    var set = try DicomObject(TestDicom().encoded()).dataSet
    set.set(ratio, "7.63125\\12.0417")
    let copy = try painted(file: set.file(), [area(0..<1, 0..<1)])
    #expect(try DicomObject(copy).dataSet.numbers(ratio) == [1, 1])
  }

  /// Returns a file that states the smallest and the largest sample for itself and its series.
  private func withExtremes(_ dicom: TestDicom) -> TestDicom {
    var stating = dicom
    let ends: [Int] = [dicom.samples.min() ?? 0, dicom.samples.max() ?? 0]
    let vr = dicom.signed ? "SS" : "US"
    for at in 0..<4 {
      stating.functionalGroups += dicom.element(0x28, 0x106 + at, vr, dicom.u16(ends[at % 2]))
    }
    return stating
  }

  @Test func aCopyStatesItsOwnExtremes() throws {
    let dicom = withExtremes(TestDicom(signed: true, samples: Array(-6..<6)))
    let copy = try painted(dicom, [area(0..<2, 0..<1), area(3..<4, 2..<3)])
    let set = try DicomObject(copy).dataSet
    let elements: [UInt16] = [0x106, 0x107, 0x108, 0x109]
    let stated: [Int?] = elements.map { set.integer(DicomTag(0x0028, $0, .ss)) }
    #expect(stated == [-4, 4, nil, nil])
    let values = try DicomFile(copy).storedValues(frame: 0)
    #expect(values == [-4, -4, -4, -3, -2, -1, 0, 1, 2, 3, 4, -4])
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func dicomFilesThatDifferOnlyInTheBoxesHaveTheSameCopy(syntax: TestDicom.Syntax) throws {
    var random = TestRandom(state: 116)
    func range(in count: Int) -> Range<Int> {
      let first = Int.random(in: 0..<count, using: &random)
      let end = Int.random(in: first + 1...count, using: &random)
      return first..<end
    }
    for round in 0..<12 {
      var dicom = TestDicom(syntax: syntax, frames: 2, bitsStored: 12, signed: round % 2 == 1)
      if round % 3 == 1 { dicom.photometric = "MONOCHROME1" }
      // The first rounds paint a whole frame.
      var boxes: [(columns: Range<Int>, rows: Range<Int>, frame: Int)] = []
      if round < 5 { boxes.append((columns: 0..<4, rows: 0..<3, frame: 0)) }
      for frame in [0, 1, 1] {
        boxes.append((columns: range(in: 4), rows: range(in: 3), frame: frame))
      }
      let areas = boxes.map { area($0.columns, $0.rows, frame: $0.frame) }
      dicom.samples = (0..<24).map { _ in Int.random(in: 900..<1100, using: &random) }
      let expected = try painted(withExtremes(dicom), areas)
      let least = dicom.signed ? -2048 : 0
      for box in boxes {
        for y in box.rows {
          for x in box.columns {
            let at: Int = 12 * box.frame + 4 * y + x
            dicom.samples[at] = least + Int.random(in: 0..<4096, using: &random)
          }
        }
      }
      let copy = try painted(withExtremes(dicom), areas)
      #expect(copy == expected, "round \(round)")
    }
  }

  @Test func picturesThatDifferOnlyInTheBoxHaveTheSameCopy() throws {
    var random = TestRandom(state: 116)
    var samples: [Int] = (0..<48 * 48).map { _ in Int.random(in: 60..<200, using: &random) }
    let box = [area(20..<28, 20..<28)]
    func jpeg(orientation: Int, thumbnailBytes: Int) throws -> [UInt8] {
      let image = ShownImage(
        width: 48, height: 48, channels: 1, bitsPerSample: 8, samples: samples.map { UInt16($0) })
      var exif = Array("Exif\0\0".utf8) + TestOrientation.tiff(orientation, bigEndian: false)
      exif += [UInt8](repeating: 0, count: thumbnailBytes)
      var file = JpegEncoder.encode(image, quality: 90)
      file.insert(contentsOf: JpegFixtures.segment(0xE1, exif), at: 2)
      return try PaintedArea.paint(box, in: file)
    }
    func copies(thumbnailBytes: Int) throws -> [[UInt8]] {
      let png = TestPng(width: 48, height: 48, depth: 8, color: .gray, samples: samples).encoded()
      return try [
        jpeg(orientation: 1, thumbnailBytes: thumbnailBytes),
        jpeg(orientation: 3, thumbnailBytes: thumbnailBytes), PaintedArea.paint(box, in: png),
      ]
    }
    let expected = try copies(thumbnailBytes: 100)
    for y in 20..<28 {
      for x in 20..<28 { samples[48 * y + x] = Int.random(in: 0..<256, using: &random) }
    }
    let others = try copies(thumbnailBytes: 120)
    #expect(others == expected)
    let upright = try layer(of: expected[0]).samples
    let turned = try layer(of: expected[1]).samples
    #expect(turned == Array(upright.reversed()))
  }

  @Test func aBoxOfASquaredFrameCoversTheStoredPixels() throws {
    let box = PaintedArea(frame: nil, columns: 3..<4, rows: 3..<5, frameSize: (4, 6))
    let file = try DicomFile(painted(TestDicom(), [box]))
    #expect(try file.storedValues(frame: 0) == [0, 1, 2, 3, 4, 5, 6, 0, 8, 9, 10, 0])
  }

  @Test(arguments: [("RGB", [Float(0), 0, 0]), ("YBR_FULL", [0, 128, 128])])
  func aBoxInColourPlanesIsBlack(photometric: String, black: [Float]) throws {
    let dicom = TestDicom(
      rows: 1, columns: 2, bitsAllocated: 8, bitsStored: 8, samplesPerPixel: 3, planar: 1,
      photometric: photometric, samples: [1, 2, 3, 4, 5, 6])
    let file = try DicomFile(painted(dicom, [area(1..<2, 0..<1)]))
    #expect(try file.storedValues(frame: 0) == [1, 3, 5] + black)
  }

  @Test func anOverlayInUnusedBitsIsALayerAndIsNotInTheCopy() throws {
    var dicom = TestDicom(bitsStored: 12)
    #expect(try PictureFile(dicom.encoded()).layers(ofFrame: 0).layers.count == 1)
    dicom.samples[5] |= 0x8000
    let layers = try PictureFile(dicom.encoded()).layers(ofFrame: 0).layers
    #expect(layers.last?.samples == (0..<12).map { $0 == 5 ? 0x8000 : 0 })
    let copy = try PictureFile(painted(dicom, [area(3..<4, 2..<3)])).layers(ofFrame: 0).layers
    #expect(copy.map(\.samples) == [[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 0]])
  }

  @Test func theSignOfNegativeSamplesIsNoOverlay() throws {
    let dicom = TestDicom(bitsStored: 12, signed: true, samples: Array(-6..<6))
    #expect(try PictureFile(dicom.encoded()).layers(ofFrame: 0).layers.count == 1)
  }

  @Test(arguments: 1...8, [1, 4, 8, 16])
  func aBoxInATurnedPngIsWherePeopleSeeIt(orientation: Int, depth: Int) throws {
    let file = TestPng(
      width: 11, height: 7, depth: depth, color: .gray, interlaced: depth == 4,
      samples: Array(repeating: 1, count: 77),
      extra: [("eXIf", TestOrientation.tiff(orientation, bigEndian: true))]
    ).encoded()
    let before = try layer(of: file)
    let after = try layer(of: PaintedArea.paint([area(1..<4, 0..<2)], in: file))
    let expected = before.samples.enumerated().map { at, sample in
      (1..<4).contains(at % before.width) && at / before.width < 2 ? 0 : sample
    }
    #expect(after.width == before.width && after.samples == expected)
  }

  @Test func transparentPixelsAreLookedAtAndPainted() throws {
    let file = TestPng(width: 2, height: 1, depth: 8, color: .grayAlpha, samples: [9, 0, 7, 0])
      .encoded()
    #expect(try PictureFile(file).layers(ofFrame: 0).layers.map(\.samples) == [[9, 7], [0, 0]])
    let copy = try PictureFile(PaintedArea.paint([area(0..<1, 0..<1)], in: file))
    #expect(try copy.layers(ofFrame: 0).layers.map(\.samples) == [[0, 7], [255, 0]])
  }

  @Test func aJpegLosesWholeBlocksAndNothingElse() throws {
    let rgb = (0..<3 * 96 * 64).map { UInt8(truncatingIfNeeded: $0 * 37 % 101 + 60) }
    let file = JpegEncoder.encode(
      ShownImage(
        width: 96, height: 64, channels: 3, bitsPerSample: 8, samples: rgb.map(UInt16.init)),
      quality: 90)
    let before = try layer(of: file).samples
    let after = try layer(of: PaintedArea.paint([area(20..<40, 20..<25)], in: file)).samples
    func samples(of all: [UInt16], _ isWanted: (Int, Int) -> Bool) -> [UInt16] {
      all.indices.filter { isWanted($0 / 3 % 96, $0 / 3 / 96) }.map { all[$0] }
    }
    func isInside(_ x: Int, _ y: Int) -> Bool { (20..<40).contains(x) && (20..<25).contains(y) }
    func isFar(_ x: Int, _ y: Int) -> Bool { !(15..<49).contains(x) || !(15..<33).contains(y) }
    #expect(Set(samples(of: after, isInside)).count == 1)
    #expect(samples(of: after, isFar) == samples(of: before, isFar))
  }

  @Test func aDamagedFileIsNotPainted() throws {
    let file = TestPng(width: 2, height: 1, depth: 8, color: .gray, samples: [9, 7]).encoded()
    #expect(throws: ImageError.self) { try PaintedArea.paint([], in: Array(file.dropLast(20))) }
  }
}
