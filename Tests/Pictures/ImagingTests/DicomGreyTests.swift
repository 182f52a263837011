import TestScheduling
import Testing

@testable import Imaging

/// The conversion of values with more than 8 bits to visible greys.
@Suite(.computes) struct DicomGreyTests {
  @Test func hotAndDeadPixelsDoNotHideThePicture() {
    for outlier in [65_535, 20_000] {
      var file = TestPicture.dicom()
      for at in [0, 77, 500, 1_111, 1_900] { file.samples[at] = outlier }
      TestPicture.expectSeen(in: file.encoded(), "\(outlier)")
    }
    var file = TestPicture.dicom()
    file.signed = true
    for at in [3, 801, 1_500] { file.samples[at] = -32_768 }
    TestPicture.expectSeen(in: file.encoded())
  }

  /// Fills everything outside a circle, as scanners do.
  private func filled(_ file: TestDicom, with fill: (Int) -> Int) -> TestDicom {
    var file = file
    for at in file.samples.indices where isOutside(at) { file.samples[at] = fill(at) }
    return file
  }

  private func isOutside(_ at: Int) -> Bool {
    let x = at % TestPicture.width - 24
    let y = at / TestPicture.width - 20
    return x * x + y * y > 576
  }

  /// Expects the picture inside the circle and black outside.
  private func expectCircle(
    _ file: TestDicom, _ comment: Comment, sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let image = try ImageDecoder.decode(file.encoded()).image
    let expected = GrayImage(
      width: image.width, height: image.height, bitsPerSample: 8,
      samples: TestPicture.samples.indices.map {
        isOutside($0) ? 0 : UInt16(TestPicture.samples[$0])
      })
    let outside = image.samples.indices.filter(isOutside).map { image.samples[$0] }
    #expect(outside.allSatisfy { $0 == 0 }, comment, sourceLocation: sourceLocation)
    let found = TestPicture.likeness(image, expected)
    #expect(found > 0.98, comment, sourceLocation: sourceLocation)
    #expect(!ModelInput.isNearlyConstant(image), comment, sourceLocation: sourceLocation)
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func declaredPaddingIsBlackAndDoesNotCount(syntax: TestDicom.Syntax) throws {
    var file = TestPicture.dicom(syntax)
    file.functionalGroups = file.short(0x120, 65_535)
    try expectCircle(filled(file) { _ in 65_535 }, "above")
    file.functionalGroups = file.short(0x120, 60_000) + file.short(0x121, 65_000)
    try expectCircle(filled(file) { 60_000 + $0 }, "a range")
    file.signed = true
    file.functionalGroups = file.short(0x120, -2_000)
    try expectCircle(filled(file) { _ in -2_000 }, "below")
    file.functionalGroups = file.short(0x120, -20_000) + file.short(0x121, -32_000)
    try expectCircle(filled(file) { -20_000 - $0 }, "a range that ends with its least value")
  }

  @Test func paddingOfAnInvertedPictureIsBlack() throws {
    var file = TestPicture.dicom()
    file.photometric = "MONOCHROME1"
    file.samples = file.samples.map { 1_020 - $0 }
    file.functionalGroups = file.short(0x120, 0)
    try expectCircle(filled(file) { _ in 0 }, "below")
  }

  @Test func undeclaredFillFarFromThePictureIsBlack() throws {
    var file = TestPicture.dicom()
    try expectCircle(filled(file) { _ in 65_535 }, "above")
    file.signed = true
    try expectCircle(filled(file) { _ in -32_000 }, "below")
    try expectCircle(filled(file) { $0 % 2 == 0 ? -32_000 : -32_768 }, "two values")
  }

  @Test(arguments: [(300, 500), (0, 65_535)])
  func paddingThatCoversTissueOrAllValuesIsIgnored(first: Int, last: Int) {
    var file = TestPicture.dicom()
    file.functionalGroups = file.short(0x120, first) + file.short(0x121, last)
    TestPicture.expectSeen(in: file.encoded())
  }

  @Test func slopeOfZeroMeansOne() {
    var file = TestPicture.dicom()
    file.slope = "0"
    file.intercept = "-10"
    TestPicture.expectSeen(in: file.encoded())
  }

  @Test(arguments: [("0", "0"), ("30000", "100"), ("32767", "65535"), ("wide", "open"), ("9", "")])
  func windowThatShowsNothingIsIgnored(center: String, width: String) {
    var file = TestPicture.dicom()
    file.windowCenter = center
    file.windowWidth = width
    TestPicture.expectSeen(in: file.encoded())
  }

  @Test func windowMayHaveADecimalComma() throws {
    var file = TestPicture.dicom()
    file.windowCenter = "510,5\\40"
    file.windowWidth = "+1020,0\\80"
    let image = try ImageDecoder.decode(file.encoded()).image
    file.windowCenter = "510.5"
    file.windowWidth = "1020"
    #expect(try ImageDecoder.decode(file.encoded()).image == image)
    file.windowCenter = nil
    #expect(try ImageDecoder.decode(file.encoded()).image != image)
  }

  /// Scaled from minimum to maximum, as for the training of the first models.
  @Test func eightBitsKeepTheirValues() throws {
    var file = TestDicom(rows: 40, columns: 48, bitsAllocated: 8, bitsStored: 8)
    file.samples = TestPicture.samples.map { $0 / 4 }
    file.samples[5] = 255
    file.functionalGroups = file.short(0x120, 255)
    let expected = file.samples.map { UInt16($0 * 257) }
    #expect(try ImageDecoder.decode(file.encoded()).image.samples == expected)
  }

  private func tables(
    _ file: TestDicom, _ sequence: Int, first: Int, _ entries: [Int]
  ) -> [UInt8] {
    let descriptor = [entries.count, first, 16].flatMap { file.u16($0) }
    let data = file.element(0x28, 0x3006, "OW", entries.flatMap { file.u16($0) })
    return file.sequence(
      0x28, sequence,
      items: file.item(file.element(0x28, 0x3002, "US", descriptor) + data))
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func modalityTableReplacesTheRescale(syntax: TestDicom.Syntax) throws {
    var file = TestPicture.dicom(syntax)
    // The file stores squares. The table contains their roots.
    file.samples = TestPicture.samples.map { $0 * $0 / 64 - 5 }
    file.signed = true
    let roots = (0..<1_024).map { Int(Double($0 * 64).squareRoot()) }
    file.functionalGroups = tables(file, 0x3000, first: -5, roots)
    TestPicture.expectSeen(in: file.encoded())
    let image = try ImageDecoder.decode(file.encoded()).image
    #expect(TestPicture.likeness(image, TestPicture.image) > 0.999)
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func voiTableIsUsedWithoutAWindow(syntax: TestDicom.Syntax) {
    var file = TestPicture.dicom(syntax)
    // Values are stored inverted. The descriptor specifies 16 bits, but the entries have 12.
    file.samples = file.samples.map { 1_023 - $0 }
    file.functionalGroups = tables(file, 0x3010, first: 0, (0..<1_024).map { 4 * (1_023 - $0) })
    TestPicture.expectSeen(in: file.encoded())
    // A table for other values gives a uniform square.
    file.samples = TestPicture.samples.map { 4_000 + $0 }
    TestPicture.expectSeen(in: file.encoded(), "other values")
    let descriptor = file.element(0x28, 0x3002, "US", file.u16(9))
    file.functionalGroups = file.sequence(0x28, 0x3010, items: file.item(descriptor))
    TestPicture.expectSeen(in: file.encoded(), "no entries")
  }

  @Test(arguments: TestDicom.Syntax.allCases, [false, true])
  func paletteColorsAreMeasuredAsGrey(syntax: TestDicom.Syntax, narrow: Bool) throws {
    var file = TestDicom(syntax: syntax, rows: 40, columns: 48, bitsAllocated: 8, bitsStored: 8)
    file.photometric = "PALETTE COLOR"
    // Indices are in the opposite order of the greys.
    file.samples = TestPicture.samples.map { 255 - $0 }
    let entries = (0..<256).flatMap { file.u16((255 - $0) * (narrow ? 1 : 257)) }
    for color in 0..<3 {
      file.functionalGroups += file.element(
        0x28, 0x1101 + color, "US", [256, 0, 16].flatMap { file.u16($0) })
      file.functionalGroups += file.element(0x28, 0x1201 + color, "OW", entries)
    }
    let image = try ImageDecoder.decode(file.encoded()).image
    #expect(image.reducedTo8Bits == TestPicture.image)
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func readsSamplesOf32Bits(syntax: TestDicom.Syntax) throws {
    var file = TestPicture.dicom(syntax)
    file.bitsAllocated = 32
    file.bitsStored = 32
    TestPicture.expectSeen(in: file.encoded())
    file.samples = TestPicture.samples.map { 16_000_000 * $0 }
    TestPicture.expectSeen(in: file.encoded(), "beyond 31 bits")
    file.signed = true
    file.samples = TestPicture.samples.map { 100_000 * $0 - 9_000_000 }
    TestPicture.expectSeen(in: file.encoded(), "signed")
    #expect(try DicomFile(file.encoded()).storedValues(frame: 0)[0] == -9_000_000)
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func readsFloatsAndDoubles(syntax: TestDicom.Syntax) {
    var file = TestPicture.dicom(syntax)
    file.omitted = [0x101, 0x102, 0x103]
    file.bitsAllocated = 32
    file.pixelElement = 0x08
    file.pixelVR = "OF"
    var values = TestPicture.samples.map { Float($0) / 1_000 }
    values[9] = .nan
    values[10] = .infinity
    file.rawPixels = values.flatMap { file.u32(Int($0.bitPattern)) }
    TestPicture.expectSeen(in: file.encoded())
    file.bitsAllocated = 64
    file.pixelElement = 0x09
    file.pixelVR = "OD"
    file.rawPixels = values.flatMap { value -> [UInt8] in
      let bits = Double(value).bitPattern
      let halves = [Int(bits & 0xFFFF_FFFF), Int(bits >> 32)]
      return (syntax == .explicitBig ? halves.reversed() : halves).flatMap { file.u32($0) }
    }
    TestPicture.expectSeen(in: file.encoded())
  }

  @Test func readsSegmentationsWithOneBit() throws {
    var file = TestDicom(rows: 3, columns: 5, bitsAllocated: 1, bitsStored: 1)
    file.frames = 2
    // Frames are packed without a gap, starting with the lowest bit.
    file.rawPixels = [0b1010_0110, 0b0101_1001, 0b1100_0011, 0b0000_1111]
    let dicom = try DicomFile(file.encoded())
    #expect(
      try dicom.storedValues(frame: 1) == [0, 1, 1, 0, 0, 0, 0, 1, 1, 1, 1, 1, 1, 0, 0])
    file.frames = 3
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(file.encoded()) }
  }
}
