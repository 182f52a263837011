import Dicom
import Imaging

/// The fuzz target "pictures": all decoders, and what the reader computes from a frame.
enum PictureFuzz {
  /// Small, so that libFuzzer's limits of time and memory find work that the limits do not bound.
  private static let limits = ImageLimits(
    maximumSide: 512, maximumPixels: 1 << 15, maximumTotalPixels: 1 << 17,
    maximumInflatedBytes: 1 << 20)

  /// Returns whether a frame was decoded.
  static func accepts(_ input: [UInt8]) -> Bool {
    guard let file = try? PictureFile(withChecksums(input), limits: limits) else { return false }
    _ = (file.frameSpacing, file.exclusion, try? file.frame(file.middleFrame).standardised)
    var isDecoded = false
    _ = try? file.read(frames: [0, file.frameCount - 1]) { _, frame in
      let measured = frame.measured
      let shown = frame.shown
      precondition(
        (shown.width, shown.height) == (measured.width, measured.height),
        "shown: \(shown.width) x \(shown.height), measured: \(measured.width) x \(measured.height)")
      precondition(frame.presented().width == shown.width, "presented in another width")
      _ = (frame.notes, frame.tableOutput, frame.values, frame.encoderImage.fitted(side: 8))
      isDecoded = true
    }
    return isDecoded
  }

  /// Corrects the chunks of a PNG file. Otherwise nearly all mutations would fail at a checksum.
  private static func withChecksums(_ input: [UInt8]) -> [UInt8] {
    guard ImageFormat.sniffed(from: input) == .png else { return input }
    var file = input
    var start = 8
    while start + 12 <= file.count {
      let end = start + 8 + file[start..<start + 4].unsigned(bigEndian: true)
      guard end + 4 <= file.count else { break }
      file.replaceSubrange(end..<end + 4, with: big32(Int(crc32(Array(file[start + 4..<end])))))
      start = end + 4
    }
    return file
  }

  static var seeds: [[UInt8]] {
    let jpegs = [JpegFixtures.gray, JpegFixtures.color, JpegFixtures.progressive]
    let volumes = [TestNifti(), TestNifti(version: 2, isBigEndian: true, type: (16, 4), slope: 2)]
    return dicoms + pngs + tiffs + jpegs + volumes.map { $0.encoded() }
      + [gzip(TestNifti().encoded())]
  }

  private static var dicoms: [[UInt8]] {
    var palette = TestDicom(photometric: "PALETTE COLOR")
    palette.functionalGroups = (0..<3).flatMap { (color: Int) -> [UInt8] in
      palette.element(0x28, 0x1101 + color, "US", [12, 0, 16].flatMap(palette.u16))
        + palette.element(
          0x28, 0x1221 + color, "OW", [0, 2, 0, 20, 1, 10, 99].flatMap(palette.u16))
    }
    let scan = TestDicom(
      modality: "CT", frames: 2, signed: true, slope: "2", intercept: "-1024", windowCenter: "40",
      windowWidth: "400", windowFunction: "SIGMOID", samples: Array(0..<24))
    let plain = TestDicom.Syntax.allCases.map { TestDicom(syntax: $0) }
    return (plain + [palette, scan, TestFrame.color]).map { $0.encoded() }
      + TestFrame.losslessGray.map { $0.file() }
      + (TestFrame.losslessColor + [.jpegBaseline]).map { $0.file(TestFrame.color) }
      + [TestFrame.jpegExtended.file(TestDicom(bitsStored: 12))]
      + [PhantomCase(seed: 1, index: 0).file(slice: 0, side: 32)]
  }

  private static var pngs: [[UInt8]] {
    let kinds: [(Int, TestPng.Color)] = [(2, .gray), (16, .grayAlpha), (8, .rgb), (4, .palette)]
    return kinds.map { depth, color in
      TestPng(
        width: 4, height: 3, depth: depth, color: color, interlaced: depth < 8,
        samples: (0..<12 * color.channels).map { $0 % 4 },
        palette: color == .palette ? Array(0..<12) : []
      ).encoded()
    }
  }

  private static var tiffs: [[UInt8]] {
    let grays = [UInt8](0..<12)
    let pages: [([[UInt8]], [Int: [Int]])] = [
      ([grays], [274: [6], 282: [200], 283: [100]]), ([zlibStored(grays)], [259: [8]]),
      ([[11] + grays], [259: [32773]]), ([Array(0...255)], [322: [16], 323: [16]]),
      ([grays, grays, grays], [262: [2], 277: [3], 284: [2]]),
      ([Array(0..<48)], [258: [32], 339: [3]]), ([grays], [262: [3], 320: Array(0..<768)]),
    ]
    return pages.enumerated().map { index, page in
      let page = TestTiff.Page(width: 4, height: 3, blocks: page.0, tags: page.1)
      return TestTiff.file([page], isBig: index == 0, bigEndian: index == 1)
    }
  }
}
