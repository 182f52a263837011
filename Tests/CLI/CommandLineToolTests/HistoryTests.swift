import Base
import Messages
import Terminal
import TestScheduling
import Testing

@testable import CommandLineTool

@Suite(.computes) struct HistoryTests {
  /// 2026-03-01 12:00:00 UTC
  private let now = Timestamp(milliseconds: 1_772_366_400_000)

  @Test(arguments: [
    ("2h", "2026-03-01 10:00:00Z"), ("1d", "2026-02-28 12:00:00Z"),
    ("9:05", "2026-03-01 09:05:00Z"),
    ("2026-02-03", "2026-02-03 00:00:00Z"), ("2026-02-03 04:05:06Z", "2026-02-03 04:05:06Z"),
    ("2026-02-03T04:05", "2026-02-03 04:05:00Z"), ("4000000000d", "1970-01-01 00:00:00Z"),
  ]) func timesAreRead(text: String, time: String) {
    let parsed = ChangeOptions.time(text, now: now)?.milliseconds
    #expect(parsed.map(Units.time) == time)
  }

  @Test(arguments: ["", "2", "h", "24:00", "2026-02-30", "2026-02-03 4", "2026-02-03T04:05+01:00"])
  func unclearTimesAreRefused(text: String) {
    #expect(ChangeOptions.time(text, now: now) == nil)
  }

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
