import Dicom
import ImageTestSupport
import Imaging
import Messages
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import PictureReading

/// The check without weights. `cluster/lab/pixels` tests the text detector.
@Suite(.calls) struct PixelCheckTests {
  private let pool = ReaderPool(program: readerProgram, workers: 1, logger: CapturedLog().logger)

  private func findings(
    of files: [[UInt8]], in pool: ReaderPool? = nil, detector: TextDetector? = nil
  ) async throws -> [PixelFinding] {
    var check = PixelCheck(readers: pool ?? self.pool, detector: detector)
    for file in files { try await check.add(file) }
    return try await check.finish()
  }

  /// A section with these radii in pixels, with a bright bone at `bone`, or else a skull.
  private func section(_ across: Double, _ down: Double, bone: Double? = nil) -> [UInt8] {
    let samples: [UInt16] = (0..<96 * 96).map { at in
      let x = Double(at % 96 - 48)
      let y = Double(at / 96 - 48)
      let distance = SIMD2(x / across, y / down)
      let radius: Double = (distance * distance).sum().squareRoot()
      if radius > 1 { return 0 }
      guard let bone else { return (0.8...0.9).contains(radius) ? 250 : 100 }
      return abs(x - bone) < 5 && abs(y - bone) < 5 ? 250 : 100
    }
    return PngEncoder.encode(GrayImage(width: 96, height: 96, bitsPerSample: 8, samples: samples))
  }

  @Test func aHeadIsRecognisedAloneOnItsSideAndAboveATrunk() async throws {
    let head = section(30, 38)
    let trunk = Array(repeating: section(44, 30, bone: 8), count: 36)
    #expect(try await findings(of: [head]).map(\.isHead) == [true])
    #expect(try await findings(of: [section(38, 30)]).map(\.isHead) == [true])
    #expect(try await findings(of: [head, head, head, head] + trunk).allSatisfy(\.isHead))
    #expect(try await findings(of: [head] + trunk).allSatisfy { !$0.isHead })
  }

  @Test func aLimbIsNoHead() async throws {
    let limb = Array(repeating: section(30, 31, bone: 8), count: 10)
    #expect(try await findings(of: limb) == Array(repeating: PixelFinding(), count: 10))
  }

  @Test func aFileThatCannotBeDecodedIsNotChecked() async throws {
    let dicom = TestImages.dicom()
    let files = [Array(dicom.dropLast(100)), dicom, [], Array("text".utf8), TestImages.jpeg]
    #expect(
      try await findings(of: files).map { $0.unchecked == nil } == [
        false, true, false, false, true,
      ])
  }

  @Test(arguments: [
    "abort()", "_exit(0)", "for (;;);",
    // The last reply of a job, before those about its files.
    #"write(1, "\0\0\0\2\0\0\0\0\50\1", 10); for (;;);"#,
  ]) func aFileThatEndsTheReaderIsNotCheckedButItsNeighboursAre(attack: String) async throws {
    let reader = try await TakenOverReader(attack)
    let files = [TestImages.jpeg, TestImages.png(), TestImages.jpeg]
    let found = try await findings(of: files, in: reader.pool { $0.small = 0.4 })
    #expect(found.map { $0.unchecked == nil } == [true, false, true])
  }

  @Test func killedReadersAreNoFinding() async throws {
    let reader = try await TakenOverReader("raise(SIGKILL)")
    let error = await rpcError { try await findings(of: [TestImages.png()], in: reader.pool()) }
    #expect(error?.reason == .readerLost)
  }

  @Test func theFramesOfALargeFileGiveOneFinding() async throws {
    var check = PixelCheck(readers: pool, detector: nil)
    try await check.add(excerpt: TestImages.dicom(), frame: 0)
    try await check.add(excerpt: TestImages.dicom(), frame: 0)
    try await check.add(excerpt: Array(TestImages.dicom().dropLast(100)), frame: 1)
    #expect(try await check.finish().map { $0.unchecked == nil } == [true, false])
  }

  @Test func moreFilesThanOneJobTakesKeepTheirOrder() async throws {
    let files = (0..<300).map { $0 % 7 == 0 ? [] : TestImages.jpeg }
    #expect(try await findings(of: files).map { $0.unchecked != nil } == files.map(\.isEmpty))
  }

  @Test func boxesOfAllFramesAreJoinedAndTooManyAreUnited() {
    func frame(_ x: UInt32) -> PixelFrame {
      PixelFrame(width: 99, height: 99, boxes: [PictureRegion(x: x, y: 1, width: 20, height: 5)])
    }
    var still = PixelFinding(frameCount: 3)
    for index: UInt32 in 0..<3 { still.add(frame(4), at: index) }
    still.joinRepeatedBoxes()
    #expect(still.boxes.map(\.frameNumber) == [0])
    var moving = PixelFinding(frameCount: 5000)
    for index: UInt32 in 0..<5000 { moving.add(frame(index % 10), at: index) }
    #expect(moving.boxes.map(\.region) == [PictureRegion(x: 0, y: 1, width: 29, height: 5)])
  }

  @Test func eachFormatIsPaintedAndOthersAreRefused() async throws {
    let box = ReviewBox(region: PictureRegion(x: 16, y: 16, width: 16, height: 8))
    for (_, file) in TestImages.kinds {
      let copy = try await pool.paint(file, boxes: [box], for: nil)
      let image = try PictureFile(copy).layers(ofFrame: 0).layers[0]
      let inside = (16..<24).flatMap { image.samples[($0 * image.width + 16)...].prefix(16) }
      #expect(ImageFormat.sniffed(from: copy) == ImageFormat.sniffed(from: file))
      #expect(Set(inside).count == 1 && Set(image.samples).count > 9)
      await #expect(throws: Unreadable.self) {
        try await pool.paint(Array(file.prefix(file.count / 2)), boxes: [box], for: nil)
      }
    }
  }
}
