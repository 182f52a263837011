import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct DicomTests {
  @Test(arguments: TestDicom.Syntax.allCases)
  func readsEveryUncompressedSyntax(syntax: TestDicom.Syntax) throws {
    var file = TestDicom(syntax: syntax)
    file.bitsStored = 12
    file.samples = (0..<12).map { 100 + $0 * 300 }
    let decoded = try ImageDecoder.decode(file.encoded())
    #expect(decoded.format == .dicom && decoded.frameCount == 1)
    #expect(decoded.image.width == 4 && decoded.image.height == 3)
    // Without a window, the range is from minimum to maximum.
    let spread = (0..<12).map { (step: Int) -> UInt16 in UInt16((step * 65_535 * 2 + 11) / 22) }
    #expect(decoded.image.samples == spread)
    let stored = try DicomFile(file.encoded()).storedValues(frame: 0)
    let written = file.samples.map { (value: Int) -> Float in Float(value) }
    #expect(stored == written)
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func appliesRescaleAndWindowToSignedValues(syntax: TestDicom.Syntax) throws {
    var file = TestDicom(syntax: syntax)
    file.signed = true
    file.samples = [-2000, -100, -50, -1, 0, 1, 50, 100, 500, 1000, 2000, 32_767]
    file.slope = "2"
    file.intercept = "-10.5"
    file.windowCenter = "40\\400"
    file.windowWidth = "401\\2000"
    let dicom = try DicomFile(file.encoded())
    #expect(try dicom.storedValues(frame: 0) == file.samples.map { Float($0) })
    let rescaled = file.samples.map { Double($0) * 2 - 10.5 }
    // The formula of PS3.3 C.11.2.1.2.1.
    let expected = rescaled.map { value -> UInt16 in
      if value <= 39.5 - 200 { return 0 }
      if value > 39.5 + 200 { return 65_535 }
      return UInt16(((value - 39.5) / 400 + 0.5) * 65_535 + 0.5)
    }
    #expect(try dicom.grayImage(frame: 0).samples == expected)
    #expect(expected.contains { $0 > 0 && $0 < 65_535 })
  }

  @Test func windowFunctions() throws {
    var file = TestDicom(rows: 1, columns: 5)
    file.samples = [0, 25, 50, 75, 100]
    file.windowCenter = "50"
    file.windowWidth = "100"
    file.windowFunction = "LINEAR_EXACT"
    let exact = try DicomFile(file.encoded()).grayImage(frame: 0).samples
    #expect(exact == [0, 16_384, 32_768, 49_151, 65_535])
    file.windowFunction = "SIGMOID"
    let sigmoid = try DicomFile(file.encoded()).grayImage(frame: 0).samples
    // 65535 / (1 + exp(2)) and its mirror image.
    #expect(sigmoid == [7_812, 17_625, 32_768, 47_910, 57_723])
    file.windowFunction = nil
    file.windowWidth = "1"
    #expect(
      try DicomFile(file.encoded()).grayImage(frame: 0).samples == [0, 0, 65_535, 65_535, 65_535])
    file.windowWidth = "0"
    #expect(try DicomFile(file.encoded()).grayImage(frame: 0).samples == exact)
  }

  @Test func monochrome1IsInverted() throws {
    var file = TestDicom(rows: 1, columns: 3)
    file.photometric = "MONOCHROME1"
    file.samples = [0, 500, 1000]
    #expect(try DicomFile(file.encoded()).grayImage(frame: 0).samples == [65_535, 32_767, 0])
    file.samples = [7, 7, 7]
    #expect(try DicomFile(file.encoded()).grayImage(frame: 0).samples.allSatisfy { $0 == 65_535 })
  }

  @Test func bitsOutsideTheStoredOnesAreIgnored() throws {
    var file = TestDicom(rows: 1, columns: 2)
    file.bitsStored = 10
    file.highBit = 11
    file.signed = true
    // The two lowest and four highest bits belong to something else.
    file.samples = [0xF003 | 0x1FF << 2, 0xA001 | 0x200 << 2]
    #expect(try DicomFile(file.encoded()).storedValues(frame: 0) == [511, -512])
  }

  @Test func multiFrameFilesShowTheirMiddleFrame() throws {
    for count in [1, 2, 5, 10] {
      var file = TestDicom()
      file.frames = count
      file.samples = (0..<(12 * count)).map { $0 * $0 % 4_001 }
      let decoded = try ImageDecoder.decode(file.encoded())
      #expect(decoded.frameCount == count && decoded.frameIndex == count / 2)
      let dicom = try DicomFile(file.encoded())
      for frame in 0..<count {
        let expected = file.samples[(12 * frame)..<(12 * frame + 12)].map { Float($0) }
        #expect(try dicom.storedValues(frame: frame) == expected)
      }
      #expect(decoded.image == (try dicom.grayImage(frame: count / 2)))
    }
  }

  @Test(arguments: TestDicom.Syntax.allCases, [false, true])
  func functionalGroupsGiveEachFrameItsOwnWindow(syntax: TestDicom.Syntax, open: Bool) throws {
    var file = TestDicom(syntax: syntax)
    file.frames = 2
    file.samples = (0..<24).map { $0 % 12 * 2 }
    let rescale = file.sequence(
      0x28, 0x9145,
      items: file.item(
        file.text(0x28, 0x1052, "DS", "-5") + file.text(0x28, 0x1053, "DS", "3"), open: open),
      open: open)
    func window(_ center: String) -> [UInt8] {
      let values = file.text(0x28, 0x1050, "DS", center) + file.text(0x28, 0x1051, "DS", "80")
      return file.item(
        file.sequence(0x28, 0x9132, items: file.item(values, open: open), open: open), open: open)
    }
    file.functionalGroups =
      file.sequence(0x5200, 0x9229, items: file.item(rescale, open: open), open: open)
      + file.sequence(0x5200, 0x9230, items: window("33") + window("44"), open: open)
    let dicom = try DicomFile(file.encoded())
    for (frame, center) in [33.0, 44.0].enumerated() {
      let expected = (0..<12).map { (at: Int) -> UInt16 in
        GrayRange.level(fraction: (Double(6 * at - 5) - center + 0.5) / 79 + 0.5)
      }
      #expect(try dicom.grayImage(frame: frame).samples == expected)
    }
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func readsEightBitsAndColour(syntax: TestDicom.Syntax) throws {
    var file = TestDicom(syntax: syntax, rows: 1, columns: 4, bitsAllocated: 8, bitsStored: 8)
    for pixelVR in ["OW", "OB"] {
      file.pixelVR = pixelVR
      file.samples = [0, 51, 102, 255]
      #expect(try DicomFile(file.encoded()).grayImage(frame: 0).samples.last == 65_535)
      #expect(try DicomFile(file.encoded()).storedValues(frame: 0) == [0, 51, 102, 255])
    }
    file.samplesPerPixel = 3
    let rgb = [[255, 0, 0], [0, 255, 0], [0, 0, 255], [10, 20, 30]]
    let ybr = [[76, 85, 255], [150, 44, 21], [29, 255, 107], [18, 135, 122]]
    // Decompressors leave the last name on pixels with three samples.
    for (photometric, pixels) in [("RGB", rgb), ("YBR_FULL", ybr), ("YBR_FULL_422", ybr)] {
      file.photometric = photometric
      for planar in [0, 1] {
        file.planar = planar
        file.samples =
          planar == 0 ? pixels.flatMap { $0 } : (0..<3).flatMap { c in pixels.map { $0[c] } }
        let frame = try PictureFile(file.encoded()).frame(0)
        #expect(frame.measured.samples == [76, 150, 29, 18] && frame.shown.channels == 3)
        #expect(zip(frame.shown.samples, rgb.joined()).allSatisfy { abs(Int($0) - $1) <= 1 })
      }
    }
    file.photometric = "YBR_FULL_422"
    file.planar = 0
    file.samples = [1, 2, 128, 128, 3, 4, 128, 128]
    #expect(try DicomFile(file.encoded()).grayImage(frame: 0).samples == [1, 2, 3, 4])
  }

  @Test func onePassGivesTheWantedFramesAndTheDigestOfAll() throws {
    var file = TestDicom(frames: 3, samples: (0..<36).map { $0 * $0 })
    let picture = try PictureFile(file.encoded())
    var seen: [Int] = []
    let digest = try picture.read(frames: [2, 0, 2]) { index, frame in
      seen.append(index)
      #expect(frame.measured == (try? picture.frame(index).measured))
    }
    #expect(seen == [0, 2] && digest?.count == 32)
    file.samples[15] += 1
    #expect(try PictureFile(file.encoded()).read(frames: [0, 2]) { _, _ in } != digest)
    #expect(throws: ImageError.noSuchFrame(3)) { try picture.read(frames: [3]) { _, _ in } }
    #expect(try PictureFile(JpegFixtures.gray).read(frames: [0]) { _, _ in } == nil)
  }
}
