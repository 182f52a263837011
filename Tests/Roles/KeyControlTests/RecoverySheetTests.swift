import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct RecoverySheetTests {
  private typealias Failure = RecoveryKey.Failure
  private let key = RecoveryKey()

  /// The numbered lines of each sheet.
  private func sheets(of key: RecoveryKey, count: Int = 1, needed: Int = 1) throws -> [[String]] {
    let folder = try TemporaryDirectory()
    let names = (1...count).map { "sheet-\($0)" }
    try key.write(to: names.map { folder.path($0) }, needed: needed, cluster: "test")
    return try names.map { name in
      String(decoding: try folder.read(name), as: UTF8.self).split(separator: "\n")
        .map { String($0.drop { $0 == " " }) }.filter { $0.first?.isNumber == true }
    }
  }

  /// Nil if the sheets yield the key.
  private func problem(_ sheets: [[String]]) -> Failure? {
    let texts = sheets.map { (name: "f", text: Array($0.joined(separator: "\n").utf8)) }
    do throws(Failure) {
      let read = try RecoveryKey(sheets: texts)
      #expect(read.rootKey.secret == key.rootKey.secret)
      return nil
    } catch { return error }
  }

  @Test func eachMistypedSwappedOrMissingDigitNamesItsLine() throws {
    let lines = try sheets(of: key)[0]
    #expect(lines.count == 6 && problem([lines]) == nil)
    for (number, line) in zip(1..., lines) {
      let digits = Array(line.dropFirst(2).filter { $0 != " " })
      func check(_ change: (inout [Character]) -> Void) {
        var typed = digits
        change(&typed)
        if typed == digits { return }
        var sheet = lines
        sheet[number - 1] = "\(number): \(String(typed))"
        guard case .mistypedLine(number, _, "f")? = problem([sheet]) else {
          Issue.record("line \(number) is not named as mistyped")
          return
        }
      }
      for place in digits.indices {
        for digit in "0123456789ABCDEFX" { check { $0[place] = digit } }
        check { $0.swapAt(place, max(0, place - 1)) }
        check { $0.remove(at: place) }
      }
      check { $0 = Array(lines[number % 6].dropFirst(2)) }
      #expect(problem([lines.filter { $0 != line }]) == .missingLine(number, sheet: "f"))
    }
  }

  @Test func caseSeparatorsOrderAndSimilarLettersDoNotMatter() throws {
    let typed = try sheets(of: key)[0].reversed().map { line in
      let digits = line.dropFirst(2).lowercased().replacing("0", with: "O").replacing(
        "1", with: "l")
      return "\u{feff}\(line.prefix(2))\(digits.replacing(" ", with: "-"))\r"
    }
    #expect(problem([typed]) == nil)
  }

  @Test func anyThreeOfFiveSheetsYieldTheKey() throws {
    let all = try sheets(of: key, count: 5, needed: 3)
    for choice in 1..<32 {
      let chosen = all.indices.filter { choice & (1 << $0) != 0 }.map { all[$0] }
      let expected: Failure? =
        chosen.count < 3 ? .tooFewSheets(given: chosen.count, needed: 3) : nil
      #expect(problem(chosen + chosen) == expected)
    }
    var other = RecoveryKey()
    while other.rootKey.identifier[0] == key.rootKey.identifier[0] { other = RecoveryKey() }
    let foreign = try sheets(of: other, count: 5, needed: 3)
    #expect(problem([all[0], all[1], foreign[2]]) == .mixedSheets)
  }

  @Test func aSheetOpensTheRootUntilAResealMakesAnother() throws {
    let folder = try TemporaryDirectory()
    let configuration = Fixture.configuration(folder)
    func opens(_ names: String...) throws -> Bool {
      let key = try RecoveryKey(sheets: names.map { (name: $0, text: try folder.read($0)) })
      return try RestoredKeyStore(configuration.openStore().contents.root(), key: key) != nil
    }
    try configuration.initialize()
    try configuration.reseal(shares: [], split: nil)
    #expect(try opens("state/recovery-sheet.txt"))
    let split = SealSplit(shares: 3, needed: 2, folder: folder.path("new"), isUnattended: true)
    try configuration.reseal(shares: [], split: split)
    #expect(try !opens("state/recovery-sheet.txt"))
    #expect(try opens("new/recovery-sheet-3.txt", "new/recovery-sheet-1.txt"))
  }
}
