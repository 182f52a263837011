import Dicom
import TestScheduling
import Testing

@testable import Imaging

/// Files that violate the standard without any effect on the picture.
@Suite(.computes) struct DicomOddityTests {
  @Test(arguments: ["0", ""]) func noFramesMeanOnePicture(count: String) throws {
    var file = TestPicture.dicom()
    file.before = file.text(0x28, 0x08, "IS", count)
    expectAgreement(on: file.encoded())
    #expect(try ImageDecoder.decode(file.encoded()).frameCount == 1)
  }

  @Test func kindOfPixelsMayBeMissingOrInLowerCase() throws {
    var file = TestPicture.dicom()
    file.photometric = "Monochrome2"
    expectAgreement(on: file.encoded(), "lower case")
    file.omitted = [0x04]
    expectAgreement(on: file.encoded(), "no photometric interpretation")
    file.omitted = [0x02]
    expectAgreement(on: file.encoded(), "no samples per pixel")
    var color = TestDicom(rows: 40, columns: 48, bitsAllocated: 8, bitsStored: 8)
    color.samples = TestPicture.samples.flatMap { [$0, $0, $0] }
    color.photometric = "RGB"
    color.omitted = [0x02]
    expectAgreement(on: color.encoded(), "colour without samples per pixel")
    color.samplesPerPixel = 3
    color.omitted = [0x04]
    expectAgreement(on: color.encoded(), "colour without photometric interpretation")
  }

  @Test func preambleAndMetaInformationMayBeMissing() throws {
    let file = TestPicture.dicom().encoded()
    expectAgreement(on: Array(file[128...]), "no preamble")
    expectAgreement(on: Array(file[132...]), "neither preamble nor magic word")
    for syntax in TestDicom.Syntax.allCases where syntax != .deflated {
      let dataSet = TestPicture.dicom(syntax).dataSet()
      expectAgreement(on: dataSet, "only a data set, \(syntax)")
      #expect(try DicomObject(dataSet).transferSyntax == syntax.rawValue)
    }
  }

  /// Some converters do not update the transfer syntax.
  @Test func contentDecidesTheEncodingOfTheDataSet() {
    let plain: [TestDicom.Syntax] = [.implicitLittle, .explicitLittle, .explicitBig]
    for actual in plain {
      for claimed in plain {
        var file = TestPicture.dicom(actual)
        file.claimedSyntax = claimed.rawValue
        expectAgreement(on: file.encoded(), "\(actual) called \(claimed)")
      }
    }
  }

  @Test(arguments: ["??", "  ", "\0\0", "ZZ"])
  func unknownRepresentationsAreSkipped(name: String) {
    var file = TestPicture.dicom()
    file.before = file.text(0x08, 0x05, "CS", "") + file.text(0x08, 0x18, name, "text")
    expectAgreement(on: file.encoded(), "short header")
    file.before = file.text(0x08, 0x05, "CS", "") + file.text(0x08, 0x18, name, "")
    expectAgreement(on: file.encoded(), "short header, no value")
    let long = file.u16(0x08) + file.u16(0x18) + Array(name.utf8) + file.u16(0) + file.u32(4)
    file.before = file.text(0x08, 0x05, "CS", "") + long + Array("text".utf8)
    expectAgreement(on: file.encoded(), "long header")
  }

  @Test(arguments: TestDicom.Syntax.allCases)
  func readsElementsInAnyOrder(syntax: TestDicom.Syntax) {
    var file = TestPicture.dicom(syntax)
    // The size comes first in the group, and the window after the pixels.
    file.omitted = [0x10, 0x11]
    file.before = file.text(0x08, 0x05, "CS", "")
    let pixels = file.element(0x7FE0, 0x10, "OW", file.pixelBytes)
    let rest = file.dataSet().dropLast(pixels.count)
    file.omitted = []
    let size = file.short(0x11, TestPicture.width) + file.short(0x10, TestPicture.height)
    expectAgreement(on: file.encoded(dataSet: rest + size + pixels), "size last")
    expectAgreement(on: file.encoded(dataSet: rest + pixels + size), "pixels first")
  }

  @Test func theFirstOfTwoEqualTagsCounts() throws {
    var file = TestPicture.dicom()
    file.functionalGroups = file.short(0x10, TestPicture.height - 1)
    expectAgreement(on: file.encoded())
    #expect(try ImageDecoder.decode(file.encoded()).image.height == TestPicture.height)
  }

  @Test func numbersMayHaveAnotherType() {
    var file = TestPicture.dicom()
    file.omitted = [0x10, 0x11]
    file.photometric = "Monochrome1"
    file.samples = file.samples.map { 1_020 - $0 }
    file.functionalGroups =
      file.element(0x28, 0x10, "UL", file.u32(40)) + file.text(0x28, 0x11, "IS", "48")
      + file.element(0x28, 0x08, "US", file.u16(1))
    expectAgreement(on: file.encoded())
  }

  @Test func compressedFramesMayLackTheirTableOrDelimiter() throws {
    let whole = TestFrame.jpegLossless.file()
    let table = try #require(whole.firstRange(of: TestDicom().item([])))
    let decompressed = TestDicom(claimedSyntax: TestFrame.jpegLossless.syntax).encoded()
    for file in [
      Array(whole.dropLast(8)), Array(whole[..<table.lowerBound] + whole[table.upperBound...]),
      decompressed,
    ] {
      try expectSamePictureAtOtherSites(file)
    }
  }

  @Test(arguments: ["Houndsfield Unit", "HU", "US", "mg/ml"])
  func aCTKeepsItsUnitAtOtherSites(unit: String) throws {
    var file = TestPicture.dicom()
    file.modality = "CT"
    file.intercept = "-1024"
    file.before = file.text(0x08, 0x103E, "LO", "Surview") + file.text(0x10, 0x10, "PN", "HU^US")
    file.functionalGroups = file.text(0x28, 0x1054, "LO", unit)
    try expectSamePictureAtOtherSites(file.encoded())
  }

  @Test func aMalformedSpacingIsIgnoredAtAllSites() {
    var file = TestPicture.dicom()
    file.functionalGroups = file.text(0x28, 0x30, "DS", "3\u{0}5\\1")
    expectAgreement(on: file.encoded())
  }

  private func expectAgreement(on file: [UInt8], _ comment: Comment? = nil) {
    TestPicture.expectSeen(in: file, comment)
    #expect(throws: Never.self, comment) { try expectSamePictureAtOtherSites(file) }
  }

  /// A file that has a picture can be pseudonymised, keeps its picture, and can be restored.
  private func expectSamePictureAtOtherSites(_ file: [UInt8]) throws {
    let shared = try Pseudonymiser(secret: [1], allowing: [.secondaryCapture]).pseudonymise(file)
    #expect(try ImageDecoder.decode(shared.file) == ImageDecoder.decode(file))
    #expect(Remainder.apply(shared.remainder, to: shared.file) == file)
  }

  @Test func numbersOfTheWrongTypeGiveOtherSitesTheSamePicture() throws {
    for elements in [[0x1050: [90], 0x1051: [60]], [0x0034: [2, 1]]] {
      var file = TestPicture.dicom()
      file.functionalGroups = elements.sorted { $0.key < $1.key }.flatMap { number, values in
        file.element(0x28, number, "US", values.flatMap { file.u16($0) })
      }
      #expect(
        try ImageDecoder.decode(file.encoded())
          != ImageDecoder.decode(TestPicture.dicom().encoded()))
      try expectSamePictureAtOtherSites(file.encoded())
    }
  }

  @Test func paddingByteOfThePixelsMayBeMissing() {
    var file = TestDicom(rows: 39, columns: 47, bitsAllocated: 8, bitsStored: 8)
    file.samples = TestPicture.samples.indices
      .filter { $0 % 48 < 47 && $0 / 48 < 39 }.map { TestPicture.samples[$0] }
    #expect(file.samples.count % 2 == 1)
    let complete = file.encoded()
    expectAgreement(on: complete.dropLast(1), "counted, but not written")
    #expect(throws: ImageError.truncated) { try ImageDecoder.decode(complete.dropLast(2)) }
    expectAgreement(on: complete + [UInt8](repeating: 0, count: 512), "zeros behind it")
  }

  @Test func flippedBytesOfTablesAndPaddingNeverCrash() {
    var file = TestDicom(bitsStored: 12)
    let table =
      file.element(0x28, 0x3002, "US", [4, 0, 16].flatMap { file.u16($0) })
      + file.element(0x28, 0x3006, "OW", [1, 2, 3, 4].flatMap { file.u16($0) })
    for sequence in [0x3000, 0x3010] {
      file.functionalGroups += file.sequence(0x28, sequence, items: file.item(table))
    }
    file.functionalGroups += file.short(0x120, 3) + file.short(0x121, 5)
    let bytes = file.encoded()
    #expect(throws: Never.self) { try ImageDecoder.decode(bytes) }
    let limits = ImageLimits(maximumPixels: 100_000, maximumInflatedBytes: 1 << 20)
    // Also without a preamble, so that the encoding must be detected.
    #expect(
      refusedFlips(of: bytes, from: 132, limits: limits)
        + refusedFlips(of: Array(bytes[132...]), limits: limits) > 500)
  }
}
