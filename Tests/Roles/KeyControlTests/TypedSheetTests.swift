import Base
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct TypedSheetTests {
  private let folder: TemporaryDirectory
  private let configuration: KeyControlConfiguration
  private let sheet: String

  init() throws {
    folder = try TemporaryDirectory()
    configuration = Fixture.configuration(folder)
    try configuration.initialize()
    sheet = String(decoding: try folder.read("state/recovery-sheet.txt"), as: UTF8.self)
  }

  private func lines(of sheet: String) -> [Substring] {
    sheet.split(separator: "\n").map { $0.drop { $0 == " " } }.filter { $0.first?.isNumber == true }
  }

  /// Nil if the sheet is deleted.
  private func refusal(of text: String, isFromTerminal: Bool = true) throws -> TypedSheet.Refusal? {
    var refusal: TypedSheet.Refusal?
    do {
      try configuration.deleteSheet(
        provenBy: TypedSheet(Array(text.utf8), isFromTerminal: isFromTerminal))
    } catch let error as TypedSheet.Refusal { refusal = error }
    #expect(Runtime.disk.exists(configuration.sheetPath) == (refusal != nil))
    return refusal
  }

  @Test func onlyTheTypedKeyOfThisSheetDeletesIt() throws {
    let own = lines(of: sheet)
    #expect(try refusal(of: sheet) == .notTyped)
    #expect(try refusal(of: own.joined(separator: "\n"), isFromTerminal: false) == .notTyped)
    #expect(
      try refusal(of: own.dropLast().joined(separator: "\n"))
        == .unreadable(.missingLine(6, sheet: "your copy")))
    try RecoveryKey().write(to: [folder.path("other")], cluster: Fixture.cluster)
    let other = lines(of: String(decoding: try folder.read("other"), as: UTF8.self))
    #expect(try refusal(of: other.joined(separator: "\n")) == .otherKey)
    #expect(try refusal(of: own.joined(separator: "\n").lowercased()) == nil)
  }
}
