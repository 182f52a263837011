import TestScheduling
import Testing

@testable import RPC

@Suite(.calls) struct ShortenedTests {
  /// The limit counts bytes: one character may have any number of combining marks.
  @Test func textIsCutBetweenScalars() {
    let accents = "e" + String(repeating: "\u{301}", count: 1000)
    #expect(accents.count == 1)
    #expect(accents.shortened(toBytes: 4) == "e\u{301}")
    #expect(Array("\u{1F480}\u{1F480}".shortened(toBytes: 7).utf8).count == 4)
    #expect("\u{1F480}".shortened(toBytes: 3) == "")
    #expect("abc".shortened(toBytes: 3) == "abc")
    #expect("abcd".shortened(toBytes: 3) == "abc")
    #expect("".shortened(toBytes: 0) == "")
  }
}
