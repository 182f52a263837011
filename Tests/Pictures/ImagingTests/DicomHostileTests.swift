import Dicom
import TestScheduling
import Testing

@testable import Imaging

@Suite(.computes) struct DicomHostileTests {
  @Test func theFuzzerStartsFromValidInputs() {
    for (index, seed) in PictureFuzz.seeds.enumerated() {
      #expect(PictureFuzz.accepts(seed), "\(index)")
    }
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func everyTruncationIsAnError(syntax: TestDicom.Syntax) throws {
    var file = TestDicom(syntax: syntax)
    let sequence = file.sequence(
      0x08, 0x1140, items: file.item(file.text(0x08, 0x60, "CS", "CT"), open: true), open: true)
    file.before = sequence
    let bytes = file.encoded()
    _ = try ImageDecoder.decode(bytes)
    for count in 0..<bytes.count {
      #expect(throws: ImageError.self, "cut to \(count) of \(bytes.count) bytes") {
        try ImageDecoder.decode(Array(bytes[..<count]))
      }
    }
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(bytes.dropLast(1)) }
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func flippedBytesNeverCrash(syntax: TestDicom.Syntax) {
    var file = TestDicom(syntax: syntax)
    file.frames = 2
    file.samples = .init(0..<24)
    file.slope = "2"
    file.windowCenter = "3"
    file.windowWidth = "4"
    file.functionalGroups = file.sequence(
      0x5200, 0x9229,
      items: file.item(
        file.sequence(
          0x28, 0x9132,
          items: file.item(
            file.text(0x28, 0x1050, "DS", "5") + file.text(0x28, 0x1051, "DS", "80"), open: true),
          open: true)))
    let bytes = file.encoded()
    let limits = ImageLimits(maximumPixels: 100_000, maximumInflatedBytes: 1 << 20)
    var refused = refusedFlips(of: bytes, from: 128, limits: limits)
    let seed: UInt64 = 77
    var random = TestRandom(state: seed)
    for round in 0..<4_000 {
      var damaged = bytes
      for _ in 0..<Int.random(in: 2...12, using: &random) {
        damaged[Int.random(in: 128..<bytes.count, using: &random)] = .random(
          in: 0...255, using: &random)
      }
      do {
        let image = try ImageDecoder.decode(damaged, limits: limits).image
        #expect(image.width * image.height <= 100_000, "seed \(seed), round \(round)")
      } catch { refused += 1 }
    }
    #expect(refused > 1_000)
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func deepNestingIsRefused(syntax: TestDicom.Syntax) {
    var file = TestDicom(syntax: syntax)
    let opening = file.element(0x08, 0x1140, "SQ", [], length: 0xFFFF_FFFF)
    let itemOpening = file.u16(0xFFFE) + file.u16(0xE000) + file.u32(0xFFFF_FFFF)
    file.before = opening + itemOpening
    for _ in 0..<18 { file.before += file.before }
    #expect(refusal(file.encoded()) == .corrupt(DicomError.tooLarge.description))
    // With defined lengths, the deep part is skipped.
    var content = file.text(0x08, 0x60, "CS", "MR")
    for _ in 0..<500 { content = file.sequence(0x08, 0x1140, items: file.item(content)) }
    file.before = content
    #expect(throws: Never.self) { try ImageDecoder.decode(file.encoded()) }
  }

  @Test func pixelDataMustCoverEveryFrame() {
    var file = TestDicom()
    file.frames = 2
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(file.encoded()) }
    file.frames = -3
    #expect(throws: ImageError.self) { try ImageDecoder.decode(file.encoded()) }
    file.frames = nil
    file.rows = 4
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(file.encoded()) }
    file.rows = 0
    #expect(throws: ImageError.noPixels) { try ImageDecoder.decode(file.encoded()) }
  }

  @Test func largeClaimsAreRefused() {
    var file = TestDicom()
    file.rows = 65_535
    file.columns = 65_535
    #expect(refusal(file.encoded()) == .tooLarge(width: 65_535, height: 65_535, frames: 1))
    file.rows = 512
    file.columns = 512
    file.frames = 999_999_999
    #expect(refusal(file.encoded()) == .tooLarge(width: 512, height: 512, frames: 999_999_999))
  }

  @Test func lengthsBeyondTheFileAreRefused() {
    var file = TestDicom()
    file.before = file.element(0x08, 0x05, "UT", [0x20, 0x20], length: 0xFFFF_FFF0)
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(file.encoded()) }
  }

  @Test func inflatedSizeIsLimited() {
    var file = TestDicom(syntax: .deflated)
    file.before = file.element(0x08, 0x05, "UT", [UInt8](repeating: 0x20, count: 400_000))
    #expect(throws: Never.self) { try ImageDecoder.decode(file.encoded()) }
    #expect(refusal(file.encoded(), limits: ImageLimits(maximumInflatedBytes: 100_000)) != nil)
  }

  @Test(arguments: ["1.2.840.10008.1.2.4.100", "1.2.3.4"])
  func errorsNameUnsupportedSyntaxes(uid: String) {
    var file = TestDicom()
    file.claimedSyntax = uid
    let text = refusal(file.encoded())?.description ?? ""
    #expect(text.contains("unsupported") && text.contains(uid))
  }

  @Test func errorsNameUnsupportedFeatures() {
    var file = TestDicom()
    file.photometric = "PALETTE COLOR"
    #expect(refusal(file.encoded()) == .corrupt("a lookup table is missing"))
    file.photometric = "HSV"
    #expect(refusal(file.encoded()) == .unsupported("photometric interpretation \"HSV\""))
    file.photometric = "MONOCHROME2"
    file.bitsAllocated = 24
    file.bitsStored = 24
    #expect(refusal(file.encoded()) == .unsupported("24 bits allocated per sample of this kind"))
    file.bitsAllocated = 16
    #expect(throws: ImageError.self) { try ImageDecoder.decode(file.encoded()) }
    file.bitsStored = 12
    file.slope = "steep"
    #expect(throws: ImageError.self) { try ImageDecoder.decode(file.encoded()) }
    #expect(refusal(file.encoded(dataSet: file.text(0x08, 0x60, "CS", "MR"))) == .noPixels)
  }

  /// The libraries write to standard error unless that is disabled.
  @Test func noDecoderPrintsAnything() async throws {
    let result = try await #require(
      processExitsWith: .success, observing: [\.standardErrorContent]
    ) {
      let limits = ImageLimits(maximumPixels: 100_000)
      let tiff = TestTiff.file([TestTiff.Page(width: 2, height: 2, blocks: [[1, 2, 3, 4]])])
      for file in [TestFrame.jpegLossless.file(), TestNifti().encoded(), tiff] {
        _ = refusedFlips(of: file, limits: limits)
      }
    }
    #expect(String(decoding: result.standardErrorContent, as: UTF8.self) == "")
  }
}
