import TestScheduling
import Testing

@testable import KeyControl

@Suite(.computes) struct SheetLinesTests {
  private static let bytes: [UInt8] = (0..<36).map { UInt8(truncatingIfNeeded: $0 * 167 + 5) }

  /// The four groups of each line.
  private static let groups: [[String]] = (1...6).map { line in
    let own = Array(bytes[(6 * line - 6)..<(6 * line)])
    let values = [0, 2, 4].map { Int(own[$0]) << 8 | Int(own[$0 + 1]) }
    return (values + [Int(SheetLines.check(line, own))]).map {
      String(String(0x10000 + $0, radix: 16, uppercase: true).dropFirst())
    }
  }

  /// What stands before a line, with # for its number; between its groups; and after it.
  private static let layouts: [[String]] = [
    ["#: ", " ", "\n"], ["#. ", " ", "\r\n"], ["#) ", "-", "\r"], ["(#) ", " – ", "\n\n"],
    ["# ", "\t", "\n"], ["0#: ", " ", "\n"], ["Line #: ", " ", " ok\n"], ["- ", "\u{A0}", "\n"],
    ["", " ", "\n"], ["", " ", " "], ["", "", ""], ["", "-", "-"], ["#", "", "\n"],
    ["#: ", " ", " "], ["#:", "", ""], ["| # | ", " | ", " |\n"], ["1. ", " ", "\n"],
  ]

  private func text(_ layout: [String], _ groups: [[String]] = Self.groups) -> String {
    let lines = zip(1..., groups).map { number, line in
      layout[0].replacing("#", with: "\(number)") + line.joined(separator: layout[1]) + layout[2]
    }
    return "Copy of 2027-01-08, in a safe\n" + lines.joined() + "\nAll of it is here.\n"
  }

  /// Nil if the file gives the right bytes.
  private func problem(_ file: some Sequence<UInt8>) -> RecoveryKey.Failure? {
    do throws(RecoveryKey.Failure) {
      let read = try SheetLines(Array(file)).bytes(of: "f")
      #expect(read == Self.bytes)
      return nil
    } catch { return error }
  }

  @Test(arguments: layouts) func rightDigitsAreReadInAnyLayout(layout: [String]) {
    let typed = text(layout)
    let units = Array("\u{FEFF}\(typed)".utf16)
    #expect(problem(typed.utf8) == nil)
    #expect(problem(typed.lowercased().utf8) == nil)
    #expect(problem(units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }) == nil)
    #expect(problem(units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }) == nil)
  }

  @Test func charactersThatLookLikeDigitsAreReadAsThem() {
    let alike: [Character: Character] = [
      "0": "o", "1": "l", "2": "Z", "5": "S", "6": "G", "7": "７", "A": "\u{410}", "C": "\u{441}",
    ]
    let groups = Self.groups.map { $0.map { String($0.map { alike[$0] ?? $0 }) } }
    #expect(problem(text(Self.layouts[0], groups).utf8) == nil)
  }

  @Test(arguments: layouts) func aWrongDigitNamesItsLineAndGroup(layout: [String]) {
    for line in 1...6 {
      for group in 1...4 {
        var groups = Self.groups
        let right = groups[line - 1][group - 1]
        groups[line - 1][group - 1] = right.dropLast() + (right.last == "9" ? "X" : "9")
        #expect(problem(text(layout, groups).utf8) == .mistypedLine(line, group: group, sheet: "f"))
      }
    }
  }

  @Test(arguments: [layouts[0], layouts[8], layouts[9]])
  func aMissingDigitOrLineIsNamed(layout: [String]) {
    var groups = Self.groups
    groups[3][1] = String(groups[3][1].prefix(1) + groups[3][1].suffix(2))
    #expect(problem(text(layout, groups).utf8) == .mistypedLine(4, group: 2, sheet: "f"))
    groups[3] = ["1234", "5678", "9ABC", "DEF0"]
    #expect(problem(text(layout, groups).utf8) == .mistypedLine(4, group: nil, sheet: "f"))
    groups[3] = []
    #expect(problem(text(layout, groups).utf8) == .missingLine(4, sheet: "f"))
  }

  @Test(arguments: ["", "#: ", "#. "], 0...6)
  func typingEndsAfterTheSixthLineAlsoWithAMistake(start: String, mistyped: Int) {
    var typed = ""
    for (number, line) in zip(1..., Self.groups) {
      #expect(!SheetLines(Array(typed.utf8)).isFinished)
      let groups = number == mistyped ? line.reversed() : line
      typed += start.replacing("#", with: "\(number)") + groups.joined(separator: " ") + "\n"
    }
    #expect(SheetLines(Array(typed.utf8)).isFinished)
  }
}
