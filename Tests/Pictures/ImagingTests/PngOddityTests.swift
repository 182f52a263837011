import TestScheduling
import Testing

@testable import Imaging

/// Files that viewers display, although their values or chunks are unusual.
@Suite(.computes) struct PngOddityTests {
  private let samples = TestPicture.samples

  @Test(arguments: 9...15) func scannerValuesAreStretchedToTheFullScale(bits: Int) {
    let values = samples.map { $0 * ((1 << bits) - 1) / 255 }
    var file = TestPicture.png(depth: 16, values)
    TestPicture.expectSeen(in: file.encoded())
    file.extra = [("sBIT", [UInt8(bits)])]
    TestPicture.expectSeen(in: file.encoded(), "with sBIT")
    TestPicture.expectSeen(
      in: TestPicture.png(depth: 16, values.map { $0 + 32_768 }).encoded(), "with an offset")
    TestPicture.expectSeen(
      in: TestPicture.png(depth: 16, values.map { $0 << (16 - bits) }).encoded(), "shifted")
    TestPicture.expectSeen(
      in: TestPicture.png(depth: 16, color: .grayAlpha, values.flatMap { [$0, 65_535] }).encoded(),
      "with alpha")
  }

  @Test func hotPixelsDoNotHideThePicture() {
    var values = samples.map { 4 * $0 }
    for at in [0, 900, 1_500] { values[at] = 65_535 }
    TestPicture.expectSeen(in: TestPicture.png(depth: 16, values).encoded())
  }

  @Test(arguments: [257, 256]) func eightBitPicturesStoredWith16BitsAreUnchanged(unit: Int) throws {
    // The picture is dark, so that stretching would be visible.
    let values = samples.map { $0 / 3 * unit }
    let image = try ImageDecoder.decode(TestPicture.png(depth: 16, values).encoded()).image
    #expect(image.bitsPerSample == 8)
    #expect(image.samples == samples.map { UInt16($0 / 3) })
  }

  @Test func darkPicturesOf8BitsStayDark() throws {
    let values = samples.map { $0 / 10 }
    let image = try ImageDecoder.decode(TestPicture.png(values).encoded()).image
    #expect(image.samples == values.map { UInt16($0) })
  }

  @Test(arguments: [8, 16]) func inkOnTransparentBackgroundIsVisible(depth: Int) {
    let full = 1 << depth - 1
    func ink(_ gray: Int, _ alpha: (Int) -> Int) -> [UInt8] {
      let unit = full / 255
      let values = samples.flatMap { [gray, alpha($0) * unit] }
      return TestPicture.png(depth: depth, color: .grayAlpha, values).encoded()
    }
    TestPicture.expectSeen(in: ink(0) { 255 - $0 }, "black ink, on white")
    TestPicture.expectSeen(in: ink(full) { $0 }, "white ink, on black")
  }

  @Test func emptyAlphaChannelIsIgnored() {
    let values = samples.flatMap { [$0, $0, $0, 0] }
    TestPicture.expectSeen(in: TestPicture.png(color: .rgba, values).encoded())
  }

  @Test func transparentPaletteIsVisible() {
    var file = TestPicture.png(color: .palette, samples)
    file.palette = [UInt8](repeating: 0, count: 3 * 256)
    file.transparency = (0..<256).map { UInt8(255 - $0) }
    TestPicture.expectSeen(in: file.encoded())
  }

  @Test func endMarkerMayBeMissing() throws {
    let whole = TestPicture.png().encoded()
    let expected = try ImageDecoder.decode(whole).image
    for cut in 1...12 { #expect(try ImageDecoder.decode(whole.dropLast(cut)).image == expected) }
    let garbage = whole.dropLast(12) + Array("written by a viewer".utf8)
    #expect(try ImageDecoder.decode(Array(garbage)).image == expected)
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(whole.dropLast(13)) }
  }

  @Test func pixelsThatEndBetweenTwoChunksAreTruncated() throws {
    let whole = TestPicture.png().encoded()
    let pixels = Array(whole[41..<(whole.count - 16)])
    let halves = [pixels[..<900], pixels[900...]].map { TestPng.chunk("IDAT", Array($0)) }
    let start = Array(whole[..<33])
    #expect(try ImageDecoder.decode(start + halves[0] + halves[1]).image == TestPicture.image)
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(start + halves[0]) }
  }

  @Test func damagedAndLargeMetadataChangeNothing() throws {
    let whole = TestPicture.png().encoded()
    for type in ["tEXt", "iCCP", "gAMA", "pHYs", "sBIT", "tRNS", "eXIf", "tIME", "prVt"] {
      var chunk = TestPng.chunk(type, [0, 1, 2, 3])
      chunk[chunk.count - 1] ^= 1
      let file = Array(whole[..<33]) + chunk + Array(whole[33...])
      #expect(try ImageDecoder.decode(file).image == TestPicture.image, "\(type)")
    }
    // More than libpng accepts for one chunk.
    let text = TestPng.chunk("tEXt", [UInt8](repeating: 0x41, count: 9_000_000))
    let file = Array(whole[..<33]) + text + Array(whole[33...])
    #expect(try ImageDecoder.decode(file).image == TestPicture.image)
  }

  @Test(arguments: 1...8) func orientationIsApplied(orientation: Int) throws {
    let whole = TestPicture.png().encoded()
    let expected = TestOrientation.turned(TestPicture.image, orientation)
    for big in [false, true] {
      let chunk = TestPng.chunk("eXIf", TestOrientation.tiff(orientation, bigEndian: big))
      let before = Array(whole[..<33]) + chunk + Array(whole[33...])
      #expect(try ImageDecoder.decode(before).image == expected, "before the pixels")
      let after = whole.dropLast(12) + chunk + whole.suffix(12)
      #expect(try ImageDecoder.decode(Array(after)).image == expected, "behind the pixels")
    }
  }
}
