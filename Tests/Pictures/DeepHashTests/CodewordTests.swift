import DeepHash
import TestScheduling
import Testing
import TrainingSteps

/// Codewords are a constant of the format, because stored codes are compared with them.
@Suite(.computes) struct CodewordTests {
  /// The reference was computed by a Python program.
  @Test func codewordsOf16BitsMatchTheReference() {
    let words = (0..<ClassCodes.codewordCount(bits: 16)).map {
      HashCode(outputs: ClassCodes.codeword($0, bits: 16)).bits
    }
    #expect(words.count == 256)
    #expect(
      words[..<20] == [
        0x0000, 0xFFFF, 0xAAAA, 0x5555, 0xCCCC, 0x3333, 0x6666, 0x9999, 0xF0F0, 0x0F0F, 0x5A5A,
        0xA5A5, 0x3C3C, 0xC3C3, 0x9696, 0x6969, 0xFF00, 0x00FF, 0x55AA, 0xAA55,
      ])
    // The first word of each coset, and the last word.
    #expect(
      stride(from: 32, to: 256, by: 32).map { words[$0] } == [
        0x6AC0, 0xC6A0, 0x24E8, 0x7228, 0xB848, 0x1E88, 0x5C60,
      ])
    #expect(words[255] == 0xCA09)
  }

  @Test(arguments: [(8, 16, 4), (16, 32, 8), (16, 256, 6), (32, 64, 16), (64, 128, 32)])
  func codewordsHaveTheirDistance(bits: Int, count: Int, distance: Int) {
    #expect(ClassCodes.codewordCount(bits: bits) >= count)
    let words = (0..<count).map { ClassCodes.codeword($0, bits: bits) }
    #expect(ClassCodes.smallestDistance(words) == distance)
  }
}
