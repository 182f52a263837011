import Base
import TestScheduling
import Testing

@Suite(.computes) struct SystemPathTests {
  private func path(_ bytes: [UInt8]) -> String {
    String(systemPath: bytes.map { CChar(bitPattern: $0) } + [0])
  }

  private static let names: [[UInt8]] = [
    [0x4D, 0xFC, 0x6C], [0xC3], [0xC3, 0xBC, 0xFC, 0xC3, 0xBC], [0xED, 0xA0, 0x80], [0xC0, 0xAF],
    Array("\u{10FE80}\u{10FEFF}\u{10FFFF}\u{FFFD}".utf8), [],
  ]

  @Test(arguments: names) func anyPathGetsItsBytesBack(bytes: [UInt8]) {
    #expect(path(bytes).systemPath.map { UInt8(bitPattern: $0) } == bytes + [0])
  }

  @Test func onlyBytesThatAreNotUTF8AreEscaped() {
    #expect(path(Array("Müller/画像".utf8)) == "Müller/画像")
    #expect(path([0xC3, 0xBC, 0xFC, 0x2F, 0x61]).withoutEscapedBytes == "ü?/a")
    #expect(path([0xFC]) != path([0xF6]))
  }

  @Test func anIdMayHaveCapitalsAndBlanksAroundIt() {
    let digits = "f0112233445566778899aabbccddeeff"
    let typed = "\u{200B} \(digits.uppercased())\u{A0}\r\n"
    #expect(FileID(hex: typed)?.description == digits && IDPrefix(typed)?.digits == digits)
    #expect(IDPrefix("f01122 334455") == nil)
  }
}
