import Base
import TestScheduling
import Testing

@testable import Dicom

@Suite(.computes) struct FrameLocatorTests {
  enum Table: CaseIterable { case none, basic, extended, wrong }

  private static func header(frames: Int) -> DataSet {
    var set = DataSet([.classUID: "1.2.840.10008.5.1.4.1.1.2", .instanceUID: "1.4"])
    let numbers: [DicomTag: Int] = [
      .rows: 4, .columns: 5, .bitsAllocated: 16, .numberOfFrames: frames,
    ]
    for (tag, number) in numbers { set.set(tag, number) }
    // The pixels start behind the bytes that are read first.
    set.set(DicomTag(0x0029, 0x1010, .ob), bytes: [UInt8](repeating: 1, count: 100_000))
    return set
  }

  private func pixels(of file: [UInt8], frame: Int, bytesRead: (Int) -> Void = { _ in })
    async throws -> DataSet.Value?
  {
    var locator = try await FrameLocator(fileBytes: file.count) { Array(file[$0]) }
    let excerpt = try await locator?.excerpt(ofFrame: frame) {
      bytesRead($0.count)
      return Array(file[$0])
    }
    return try excerpt.flatMap { try DicomObject($0).withOneFrame.dataSet[.pixelData] }
  }

  @Test(arguments: [TransferSyntax.implicitLittleEndian, TransferSyntax.explicitLittleEndian])
  func uncompressedFramesAreFound(syntax: String) async throws {
    var set = Self.header(frames: 3)
    set.set(.pixelData, bytes: Array(0..<120))
    let file = set.file(transferSyntax: syntax)
    #expect(try await pixels(of: file, frame: 1) == .bytes(ArraySlice(40..<80)))
    #expect(try await pixels(of: file, frame: 3) == nil)
    #expect(try await pixels(of: file.dropLast(2), frame: 0) == nil)
  }

  @Test(arguments: Table.allCases) func compressedFramesAreFound(table: Table) async throws {
    let frames: [[ArraySlice<UInt8>]] = (0..<50).map { [[0xFF, 0xD8, 0xFF, $0], [$0, $0]] }
    var set = Self.header(frames: 50)
    var offsets = [UInt8]()
    for frame in frames.indices where table != .none {
      offsets.append(
        frame * (table == .wrong ? 12 : 22), width: table == .extended ? 8 : 4, bigEndian: false)
    }
    if table == .extended { set.set(DicomTag(0x7FE0, 0x0001, .ob), bytes: offsets) }
    set[.pixelData] = .fragments([table == .extended ? [] : offsets[...]] + frames.joined())
    let file = set.file(transferSyntax: "1.2.840.10008.1.2.4.50")
    for frame in [0, 1, 11, 48, 49] {
      var count = 0
      #expect(
        try await pixels(of: file, frame: frame) { count += $0 } == .fragments([[]] + frames[frame])
      )
      #expect(count < 200 || table == .none || table == .wrong)
    }
    for cut in 1...60 { _ = try? await pixels(of: Array(file.dropLast(cut)), frame: 49) }
    #expect(try await pixels(of: file.dropLast(40), frame: 49) == nil)
  }
}
