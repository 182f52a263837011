import Dicom
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct TiffTests {
  private let grays = TestPicture.samples.map { UInt8($0) }

  private func page(_ blocks: [[UInt8]], _ tags: [Int: [Int]] = [:]) -> TestTiff.Page {
    TestTiff.Page(width: TestPicture.width, height: TestPicture.height, blocks: blocks, tags: tags)
  }

  private func frame(_ page: TestTiff.Page) throws -> Frame {
    try PictureFile(TestTiff.file([page])).frame(0)
  }

  @Test(arguments: [false, true], [false, true])
  func eachTypeOfSampleGivesThePicture(isBig: Bool, bigEndian: Bool) {
    let types: [(bits: Int, format: Int, sample: (Int) -> Int)] = [
      (8, 1, { $0 }), (16, 1, { 16 * $0 }), (16, 2, { 9 * $0 - 999 }), (32, 1, { $0 << 24 }),
      (32, 3, { Int((Float($0) / 300).bitPattern) }), (64, 3, { Int(Double($0).bitPattern) }),
    ]
    for (bits, format, sample) in types {
      let bytes = TestPicture.samples.reduce(into: [UInt8]()) {
        $0.append(sample($1), width: bits / 8, bigEndian: bigEndian)
      }
      let pages = [page([bytes], [258: [bits], 339: [format]])]
      TestPicture.expectSeen(
        in: TestTiff.file(pages, isBig: isBig, bigEndian: bigEndian), "\(bits) bits, \(format)")
    }
  }

  @Test func stripsTilesAndInvertedPagesGiveTheSamePixels() throws {
    let tiles = (0..<4).map { (tile: Int) -> [UInt8] in
      (0..<1_024).map { at in
        let x = tile % 2 * 32 + at % 32
        let y = tile / 2 * 32 + at / 32
        return x < 48 && y < 40 ? grays[y * 48 + x] : 0
      }
    }
    for page in [
      page([Array(grays[..<1_440]), Array(grays[1_440...])], [278: [30]]),
      page(tiles, [322: [32], 323: [32]]), page([grays.map { 255 - $0 }], [262: [0]]),
    ] {
      #expect(try frame(page).measured == TestPicture.image)
    }
  }

  @Test func colourStaysColour() throws {
    let planes = [grays, grays.map { $0 / 2 }, grays.map { 255 - $0 }]
    let rgb = grays.indices.flatMap { at in planes.map { $0[at] } }
    let levels = Array(0..<256)
    let palette = (levels + levels.map { $0 / 2 } + levels.reversed()).map { 257 * $0 }
    for page in [
      page([rgb], [262: [2], 277: [3]]), page(planes, [262: [2], 277: [3], 284: [2]]),
      page([grays], [262: [3], 320: palette]),
    ] {
      #expect(try frame(page).shown.samples == rgb.map { UInt16($0) })
    }
  }

  @Test func pagesAreFramesAndThumbnailsAreNot() throws {
    let small = TestTiff.Page(width: 2, height: 1, blocks: [[1, 200]])
    var thumbnail = small
    thumbnail.tags = [254: [1]]
    let file = try PictureFile(TestTiff.file([small, thumbnail, page([grays])]))
    #expect(file.format == .tiff && file.frameCount == 2)
    #expect(try file.frame(0).measured.samples == [1, 200])
    #expect(try file.frame(1).measured == TestPicture.image)
  }

  @Test func orientationAndResolutionApply() throws {
    #expect(try frame(page([grays.reversed()], [274: [3]])).measured == TestPicture.image)
    let turned = try frame(page([grays], [274: [6], 282: [200], 283: [100]]))
    #expect((turned.storedWidth, turned.storedHeight) == (40, 48))
    #expect((turned.measured.width, turned.measured.height) == (80, 48))
  }

  @Test func missingPixelsAndHugeClaimsAreRefused() {
    #expect(refusal(TestTiff.file([page([Array(grays[..<900])])])) != nil)
    let huge = TestTiff.Page(width: 1 << 31, height: 1 << 31, blocks: [grays], tags: [259: [8]])
    #expect(refusal(TestTiff.file([huge])) == .tooLarge(width: 1 << 31, height: 1 << 31, frames: 1))
    let tile = page([grays], [259: [8], 322: [1 << 16], 323: [1 << 16]])
    #expect(refusal(TestTiff.file([tile])) == .tooLarge(width: 48, height: 40, frames: 1))
    #expect(refusal(Array("II*\0".utf8) + repeatElement(0, count: 300)) != nil)
  }

  @Test func aDicomFileWithATiffPreambleIsDicom() {
    let file = Array("II*\0".utf8) + TestPicture.dicom().encoded()[4...]
    #expect(ImageFormat.sniffed(from: file) == .dicom)
  }
}
