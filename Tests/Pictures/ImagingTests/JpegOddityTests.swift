import TestScheduling
import Testing

@testable import Imaging

/// Files that browsers display without an error, although libjpeg warns about some of them.
@Suite(.computes) struct JpegOddityTests {
  private let file = JpegFixtures.gray
  private let expected = JpegFixtures.grayPixels.map { UInt16($0) }

  private func expectSame(
    _ file: [UInt8], _ comment: Comment? = nil, sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let image = try ImageDecoder.decode(file).image
    #expect(image.samples == expected, comment, sourceLocation: sourceLocation)
  }

  @Test func endMarkerMayBeMissing() throws {
    try expectSame(file.dropLast(2))
    try expectSame(file.dropLast(1))
    try expectSame(file.dropLast(2) + [0, 0, 0, 0], "zeros instead")
    for (fixture, pixels) in [
      (JpegFixtures.color, JpegFixtures.colorPixels),
      (JpegFixtures.progressive, JpegFixtures.progressivePixels),
    ] {
      let image = try ImageDecoder.decode(fixture.dropLast(2)).image
      #expect(image.samples == pixels.map { UInt16($0) })
    }
  }

  @Test func acceptsPaddingBetweenSegments() throws {
    let end = Array(file.suffix(2))
    for byte: UInt8 in [0, 0x20, 0xFF] {
      let padding = [UInt8](repeating: byte, count: 20)
      try expectSame(file.dropLast(2) + padding + end, "\(byte) before the end marker")
      try expectSame(JpegFixtures.inserting(padding), "\(byte) before the scan")
    }
    try expectSame(JpegFixtures.inserting(Array("left by an editor".utf8)))
    try expectSame(file + Array("added by a telephone".utf8))
  }

  /// Something before these pixels was damaged, so the decoder lost its position.
  @Test func skippedPixelsAreAnError() {
    let leftover = file.dropLast(2) + (1...40).map { UInt8($0) } + file.suffix(2)
    #expect(throws: ImageError.self) { try ImageDecoder.decode(Array(leftover)) }
  }

  @Test func versionsAndScanParametersOfOtherKindsAreAccepted() throws {
    var odd = file
    odd[11] = 2
    try expectSame(odd, "JFIF 2")
    odd = file
    let scan = JpegFixtures.offset(of: 0xDA)
    // The last spectral coefficient: 63 in a sequential file.
    odd[scan + 2 + Int(odd[scan + 3]) - 2] = 0
    try expectSame(odd, "scan parameters")
  }

  @Test func progressiveFileCutBetweenScansIsTruncated() {
    let file = JpegFixtures.progressive
    let scans = file.indices.dropLast().filter { file[$0] == 0xFF && file[$0 + 1] == 0xDA }
    #expect(scans.count > 3)
    for scan in scans {
      #expect(throws: ImageError.truncated) { try ImageDecoder.decode(Array(file[..<scan])) }
    }
  }

  @Test(arguments: 1...8) func orientationIsApplied(orientation: Int) throws {
    let plain = GrayImage(width: 12, height: 10, bitsPerSample: 8, samples: expected)
    let upright = TestOrientation.turned(plain, orientation)
    for (big, long) in [(false, false), (true, false), (false, true), (true, true)] {
      let tiff = TestOrientation.tiff(orientation, bigEndian: big, isLong: long)
      let exif = JpegFixtures.segment(0xE1, Array("Exif\0\0".utf8) + tiff)
      let other = JpegFixtures.segment(0xE1, Array("http://ns.adobe.com/xap/1.0/\0<x/>".utf8))
      let image = try ImageDecoder.decode(JpegFixtures.inserting(other + exif)).image
      #expect(image == upright)
    }
  }

  @Test func damagedOrientationNeverCrashes() throws {
    let tiff = TestOrientation.tiff(6, bigEndian: false)
    for at in tiff.indices {
      for mask: UInt8 in [0x01, 0x80, 0xFF] {
        var damaged = tiff
        damaged[at] ^= mask
        let exif = JpegFixtures.segment(0xE1, Array("Exif\0\0".utf8) + damaged)
        let image = try ImageDecoder.decode(JpegFixtures.inserting(exif)).image
        #expect(image.samples.count == 120)
      }
    }
    // The last four bytes follow the entry.
    for count in 0..<(tiff.count - 4) {
      let exif = JpegFixtures.segment(0xE1, Array("Exif\0\0".utf8) + tiff[..<count])
      try expectSame(JpegFixtures.inserting(exif), "cut to \(count) bytes")
    }
  }
}
