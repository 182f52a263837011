import TestScheduling
import Testing

@testable import Gateway

@Suite(.computes) struct MLLPReaderTests {
  private func whole(_ text: String) -> MLLPReader.Frame { .whole(Array(text.utf8)) }

  private func read(_ text: String, inPiecesOf size: Int, limit: Int = 100) -> [MLLPReader.Frame] {
    var reader = MLLPReader(maximumBytes: limit)
    let bytes = Array(text.utf8)
    return stride(from: 0, to: bytes.count, by: size).flatMap { start in
      bytes[start...].prefix(size).withUnsafeBytes { reader.receive($0) }
    }
  }

  @Test func framesAreTheSameHoweverTheStreamIsCut() {
    let stream = [
      "noise\u{0B}MSH|1\r\u{1C}\r\n\0", "\u{0B}MSH|no return\u{1C}",
      "\u{0B}MSH|given up\u{0B}MSH|again\u{1C}\r", "\u{0B}MSH|a line\u{0B}break\u{1C}\r",
      "\u{1C}\r\u{0B}\u{1C}\r", "\u{0B}MSH|never ends",
    ].joined()
    let expected = ["MSH|1\r", "MSH|no return", "MSH|again", "MSH|a line\u{0B}break", ""].map(whole)
    for size in 1...stream.utf8.count { #expect(read(stream, inPiecesOf: size) == expected) }
  }

  @Test func aMessageAboveTheLimitKeepsOnlyItsHeaderAndSparesTheNextOne() {
    let large = "MSH|" + String(repeating: "x", count: 20_000)
    let frames = read("\u{0B}\(large)\u{1C}\r\u{0B}MSH|2\u{1C}\r", inPiecesOf: 700, limit: 5000)
    #expect(frames == [.tooLarge(Array(large.utf8.prefix(4096))), whole("MSH|2")])
  }

  @Test func aDroppedMessageHoldsNoMemory() {
    var reader = MLLPReader(maximumBytes: 100)
    _ = Array("\u{0B}MSH|1".utf8).withUnsafeBytes { reader.receive($0) }
    reader.dropMessage()
    _ = Array("more".utf8).withUnsafeBytes { reader.receive($0) }
    #expect(reader.heldBytes == 0 && reader.isInFrame)
    let frames = Array("\u{1C}".utf8).withUnsafeBytes { reader.receive($0) }
    #expect(frames == [.dropped(Array("MSH|1".utf8))])
  }
}
