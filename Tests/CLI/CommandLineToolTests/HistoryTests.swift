import Base
import Messages
import SiteMessages
import Terminal
import TestScheduling
import Testing

@testable import CommandLineTool

@Suite(.computes) struct HistoryTests {
  @Test func changesAreGroupedByCommandAndShortened() {
    let entries = (0..<40).map {
      HistoryEntry(command: [$0 == 1 ? 0xA2 : 0xA1], change: "change \($0)")
    }
    let changes = ChangeTable(entries)
    let rows = changes.table(isWhole: false).rows
    #expect(rows.map { $0[1] } == ["a1", "", "", "", "", "", "a2"])
    #expect(rows[5].last == "(34 more; see --all)")
    #expect(changes.table(isWhole: true).rows.count == 40)
    #expect(changes.summary == "40 changes of 2 commands")
    let short = ChangeTable(entries, cut: [[0xA1]], omitsCommands: true)
    let remarks = short.table(isWhole: false).rows.compactMap(\.last).filter { $0.hasPrefix("(") }
    #expect(remarks == ["(for earlier commands, see --all)", "(for the rest, see --all)"])
    #expect(short.summary == "at least 40 changes of the latest 2 commands")
  }

  @Test(arguments: [true, false]) func onlyAnObstacleThatIsNoRuleFailsAnUndo(isKept: Bool) {
    let reply = HistoryReply(entries: [
      HistoryEntry(), HistoryEntry(obstacle: "why", isKept: isKept),
    ])
    let status = UndoCommand.report(reply, isDone: true, Output(json: false))
    #expect(status == (isKept ? .success : .someFailed))
  }
}
