import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct DicomCompressionTests {
  private func values(_ file: [UInt8], frame: Int = 0) throws -> [Int] {
    try DicomFile(file).storedValues(frame: frame).map { Int($0) }
  }

  private func digest(_ file: [UInt8]) throws -> [UInt8] { try DicomFile(file).pixelDigest() }

  @Test(arguments: TestFrame.losslessGray, [false, true])
  func losslessFramesEqualUncompressedOnes(frame: TestFrame, signed: Bool) throws {
    var picture = TestFrame.gray
    picture.signed = signed
    #expect(try values(frame.file(picture)) == values(picture.encoded()))
    #expect(try digest(frame.file(picture)) == digest(picture.encoded()))
  }

  @Test(arguments: TestFrame.losslessColor)
  func theCodeStreamDecidesTheOrderOfColourSamples(frame: TestFrame) throws {
    var picture = TestFrame.color
    picture.planar = 1
    #expect(try values(frame.file(picture)) == values(TestFrame.color.encoded()))
    #expect(try digest(frame.file(picture)) == digest(TestFrame.color.encoded()))
  }

  @Test func lossyJpegIsCloseToItsOriginal() throws {
    let gray = try values(TestFrame.jpegExtended.file(TestDicom(bitsStored: 12)))
    #expect(gray.enumerated().allSatisfy { abs($1 - $0 * 300) <= 1 })
    var picture = TestFrame.color
    let luma = try ImageDecoder.decode(picture.encoded()).image.samples.map { Int($0) }
    for photometric in ["YBR_FULL_422", "RGB"] {
      picture.photometric = photometric
      let decoded = try ImageDecoder.decode(TestFrame.jpegBaseline.file(picture)).image.samples
      #expect(zip(decoded, luma).allSatisfy { abs(Int($0) - $1) <= 1 }, "\(photometric)")
    }
  }

  @Test func theDigestDependsOnlyOnShapeAndStoredSamples() throws {
    let original = TestDicom(frames: 2, bitsStored: 12, samples: .init(0..<24))
    let expected = try digest(original.encoded())
    for syntax in TestDicom.Syntax.allCases {
      var file = original
      file.syntax = syntax
      file.samples[3] |= 0x8000
      #expect(try digest(file.encoded()) == expected)
      file.samples[23] += 1
      #expect(try digest(file.encoded()) != expected)
    }
    var turned = original
    turned.rows = 4
    turned.columns = 3
    #expect(try digest(turned.encoded()) != expected)
  }

  @Test(arguments: [TestFrame.jpegLossless, .jpegLS, .jpeg2000])
  func onlyTheFragmentsOfTheRequestedFrameAreDecoded(frame: TestFrame) throws {
    let head = Array(frame.bytes[..<20])
    let tail = Array(frame.bytes[20...])
    let file = frame.file(TestDicom(frames: 3), fragments: [frame.bytes, head, head, tail])
    #expect(try values(file, frame: 2) == TestFrame.gray.samples)
    #expect(try ImageDecoder.decode(file, frame: 0).frameIndex == 0)
    #expect(throws: ImageError.self) { try ImageDecoder.decode(file, frame: 1) }
    #expect(refusal(frame.file(TestDicom(frames: 2))) == .truncated)
  }

  @Test(arguments: [-1, 1]) func aFrameThatDoesNotExistIsAnError(frame: Int) {
    for file in [TestDicom().encoded(), JpegFixtures.gray] {
      #expect(throws: ImageError.noSuchFrame(frame)) { try ImageDecoder.decode(file, frame: frame) }
    }
  }

  @Test(arguments: [TestFrame.jpegLossless, .jpegLS, .jpeg2000])
  func harmlessDefectsAreAccepted(frame: TestFrame) throws {
    let body = Array(frame.bytes.dropLast(2))
    let files: [[UInt8]] = [
      frame.file(fragments: [body]), frame.file(fragments: [body + [0, 0xFF, 0xD9, 0]]),
      Array(frame.file().dropLast(8)), frame.file(TestDicom(highBit: 0)),
      TestDicom(claimedSyntax: frame.syntax, samples: TestFrame.gray.samples).encoded(),
    ]
    for file in files { #expect(try values(file) == TestFrame.gray.samples) }
  }

  @Test(arguments: TestFrame.losslessGray + [.jpegExtended])
  func missingPixelsAreNotInvented(frame: TestFrame) {
    for count in 0..<frame.bytes.count - 4 {
      #expect(refusal(frame.file(fragments: [Array(frame.bytes[..<count])])) != nil, "\(count)")
    }
  }

  @Test(arguments: TestFrame.losslessGray + [.jpegExtended])
  func damagedBytesNeverCrash(frame: TestFrame) {
    let refused = frame.bytes.indices.count { at in
      var damaged = frame
      damaged.bytes[at] ^= 0x8F
      return (try? ImageDecoder.decode(damaged.file())) == nil
    }
    #expect(refused > 0)
  }

  @Test(arguments: [
    TestFrame.jpegLossless.writing([0x7F, 0, 0x7F, 0], at: 5, after: 0xC3),
    TestFrame.jpegLS.writing([0x7F, 0, 0x7F, 0], at: 5, after: 0xF7),
    TestFrame.jpeg2000.writing([0x7F], at: 6, after: 0x51),
  ])
  func aCodeStreamMustHaveTheSizeOfThePicture(frame: TestFrame) {
    let text = "a compressed frame does not have the size of the picture"
    #expect(refusal(frame.file()) == .corrupt(text))
  }

  @Test func jpeg2000CannotClaimCountlessParts() {
    let sides: [UInt8] = [0, 0, 2, 0, 0, 0, 2, 0]
    let tiles = TestFrame.jpeg2000.writing(sides, at: 6, after: 0x51)
    let oneTile = tiles.writing(sides, at: 22, after: 0x51)
    let blocks = oneTile.writing([0, 0], at: 10, after: 0x52)
    let layers = oneTile.writing([0xFF, 0xFF], at: 6, after: 0x52)
    for frame in [tiles, blocks, layers] {
      #expect(
        refusal(frame.file(TestDicom(rows: 512, columns: 512)))
          == .unsupported("JPEG 2000 with too many tiles, blocks or layers"))
    }
  }

  @Test func segmentedPalettesAreExpanded() throws {
    var file = TestDicom(photometric: "PALETTE COLOR")
    let descriptor = [12, 0, 16].flatMap(file.u16)
    let segments = [0, 2, 0, 20, 1, 10, 220].flatMap(file.u16)
    file.functionalGroups = (0..<3).flatMap { (color: Int) -> [UInt8] in
      file.element(0x28, 0x1101 + color, "US", descriptor)
        + file.element(0x28, 0x1221 + color, "OW", segments)
    }
    let image = try ImageDecoder.decode(file.encoded()).image.reducedTo8Bits
    #expect(image.samples == Array(stride(from: 0, through: 220, by: 20)))
  }
}
