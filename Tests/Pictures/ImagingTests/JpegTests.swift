import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct JpegTests {
  static let fixtures = [
    (JpegFixtures.gray, JpegFixtures.grayPixels), (JpegFixtures.color, JpegFixtures.colorPixels),
    (JpegFixtures.progressive, JpegFixtures.progressivePixels),
  ]

  @Test(arguments: fixtures) func pixelsMatchPillow(
    file: [UInt8], pixels: [UInt8]
  ) throws {
    let decoded = try ImageDecoder.decode(file)
    #expect(decoded.format == .jpeg)
    #expect(decoded.image.width == 12 && decoded.image.height == 10)
    #expect(decoded.image.bitsPerSample == 8)
    #expect(decoded.image.samples == pixels.map { UInt16($0) })
  }

  @Test(arguments: fixtures) func everyTruncationIsAnError(file: [UInt8], pixels: [UInt8]) {
    #expect(pixels.count == 120)
    // The last two bytes are the end marker. The picture is complete without it.
    for count in 0..<(file.count - 2) {
      #expect(throws: ImageError.self, "cut to \(count) of \(file.count) bytes") {
        try ImageDecoder.decode(Array(file[..<count]))
      }
    }
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(file.dropLast(3)) }
  }

  @Test(arguments: fixtures) func flippedBytesNeverCrash(file: [UInt8], pixels: [UInt8]) {
    #expect(pixels.count == 120)
    // Some flips only change pixels, because JPEG has no checksum.
    let refused = refusedFlips(of: file, limits: ImageLimits(maximumPixels: 1_000_000))
    #expect(refused > file.count)
  }

  @Test func errorsNameCMYK() {
    #expect(refusal(JpegFixtures.cmyk) == .unsupported("CMYK colours"))
  }

  @Test func largeClaimsAreRefused() {
    var file = JpegFixtures.gray
    let frame = JpegFixtures.offset(of: 0xC0)
    file.replaceSubrange((frame + 5)..<(frame + 9), with: [0x50, 0x00, 0x4F, 0xFF])
    #expect(refusal(file) == .tooLarge(width: 20_479, height: 20_480, frames: 1))
    file.replaceSubrange((frame + 5)..<(frame + 9), with: [0xFF, 0xFE, 0xFF, 0xFF])
    #expect(refusal(file) == .tooLarge(width: 65_535, height: 65_534, frames: 1))
    file.replaceSubrange((frame + 5)..<(frame + 9), with: [0x10, 0x00, 0x10, 0x00])
    #expect(throws: ImageError.self) { try ImageDecoder.decode(file) }
  }

  @Test func endlessScansAreRefused() throws {
    // A progressive file whose last scan is repeated a thousand times.
    let file = JpegFixtures.progressive
    let starts = file.indices.dropLast().filter { file[$0] == 0xFF && file[$0 + 1] == 0xDA }
    let last = try #require(starts.last)
    let scan = Array(file[last..<(file.count - 2)])
    let bomb = file.dropLast(2) + (0..<1_000).flatMap { _ in scan } + file.suffix(2)
    #expect(throws: ImageError.self) { try ImageDecoder.decode(Array(bomb)) }
  }
}
