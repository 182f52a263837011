import Base
import ClusterClient
import Messages
import SiteMessages
import Terminal

/// Shows changes grouped by their command, the oldest first.
struct ChangeTable {
  private let commands: [[HistoryEntry]]
  /// The commands of which only the first changes were read.
  private let cut: Set<[UInt8]>
  private let omitsCommands: Bool

  static let shownCommands = 30
  private static let shownChanges = 5

  init(_ entries: [HistoryEntry], cut: Set<[UInt8]> = [], omitsCommands: Bool = false) {
    self.cut = cut
    self.omitsCommands = omitsCommands
    commands = Dictionary(grouping: entries.indices) { entries[$0].command }.values
      .sorted { $0[0] < $1[0] }.map { $0.map { entries[$0] } }
  }

  /// The counts as text, such as "12 changes of 2 commands".
  var summary: String {
    (cut.isEmpty ? "" : "at least ") + Units.count(commands.joined().count, "change") + " of "
      + (omitsCommands ? "the latest " : "") + Units.count(commands.count, "command")
  }

  /// Returns the table of changes. Unless `isWhole`, it has only the first changes of the latest
  /// commands.
  func table(isWhole: Bool) -> Table {
    var table = Table([.init("time"), .init("command"), .init("by"), .init("of"), .init("change")])
    let shown = commands.suffix(isWhole ? .max : Self.shownCommands)
    if omitsCommands {
      table.add(["", "", "", "", "(for earlier commands, see --all)"])
    } else if shown.count < commands.count {
      table.add([
        "", "", "", "",
        "(\(Units.count(commands.count - shown.count, "earlier command")); see --all)",
      ])
    }
    for entries in shown {
      let first = entries[0]
      var start = [
        Units.time(milliseconds: first.timeMilliseconds), first.command.shortID, first.person,
      ]
      let count =
        isWhole || entries.count <= Self.shownChanges + 1 ? entries.count : Self.shownChanges
      for entry in entries.prefix(count) {
        let subject = Subject(entry.subject).map { "\($0.level.name) \($0.bytes.shortID)" }
        let text = entry.action == .undo ? "\(entry.change) (undo)" : entry.change
        let change = cutAtEnd(text, to: isWhole ? .max : 100)
        table.add(
          start + [
            subject ?? "", entry.obstacle.isEmpty ? change : "\(change) (\(entry.obstacle))",
          ])
        start = ["", "", ""]
      }
      if cut.contains(first.command) {
        table.add(start + ["", "(for the rest, see --all)"])
      } else if count < entries.count {
        table.add(start + ["", "(\(entries.count - count) more; see --all)"])
      }
    }
    return table.withoutEmptyColumns
  }
}

extension HistoryEntry {
  var line: JSONObject {
    let actions: [RowAction: String] = [
      .store: "store", .label: "label", .remove: "remove", .restore: "restore", .move: "move",
      .withhold: "withhold", .release: "release", .undo: "undo", .rewrap: "rewrap", .edit: "edit",
      .review: "review",
    ]
    return [
      "type": "change", "command_id": .string(command.hex), "person": .string(person),
      "time_milliseconds": JSONValue(timeMilliseconds), "action": .string(actions[action] ?? ""),
      "level": .string(Subject(subject)?.level.name ?? ""), "id": .string(subject.hex),
      "change": .string(change),
    ]
  }
}
