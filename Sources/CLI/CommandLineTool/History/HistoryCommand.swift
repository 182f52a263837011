import ArgumentParser
import Base
import ClusterClient
import Messages
import Terminal

struct HistoryCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "history",
    abstract: "Show who has changed what.",
    discussion: """
      Lists the uploads, labels, removals, moves and objections of your site that 'sfmedir undo' \
      can still reach: those of 14 days (undo_days of the masters). An id also shows the changes \
      of the levels above and below it. The id of a command shows what that command did. \
      The table has the first changes of the latest 30 commands; --all and --json read all changes.

      EXAMPLE
        sfmedir history --since 2h
        sfmedir history ef3a5c81d2e1

      JSON: a line {"type":"change"} for each change with command_id, person, time_milliseconds, \
      action (store, label, remove, restore, move, withhold, release, undo, rewrap, edit), level, \
      id, change; then one {"type":"summary"} with changes, undo_days.

      Exit codes: 0, also if nothing has changed; 66 the id is unknown.
      """)

  @OptionGroup var targets: Targets
  @OptionGroup var options: ChangeOptions
  @Flag(help: "Do not shorten the table.") var all = false
  @OptionGroup var connection: ConnectionOptions

  func validate() throws {
    guard targets.texts.count <= 1 else { throw ValidationError("give at most one id") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    var selection = try options.selection()
    let owner = try await connection.site(.imageOwner, output)
    // Accession numbers such as A20260301001 begin with a capital.
    if let word = targets.words.first, let prefix = IDPrefix(word), prefix.isOfCommand,
      word == prefix.digits
    {
      selection.commandDigits = prefix.digits
    } else {
      selection.target = try await targets.resolved(by: IDCompletion(owner, at: .imageOwner)).first?
        .target
    }
    if !all, !output.json { selection.latestCommands = UInt32(ChangeTable.shownCommands) }
    let reply = try await during("reading the history") { try await owner.history(selection).reply }
    for entry in reply.entries { output.emit(entry.line) }
    output.emit([
      "type": "summary", "changes": JSONValue(reply.entries.count),
      "undo_days": JSONValue(reply.undoDays),
    ])
    let days = Units.count(reply.undoDays, "day")
    guard !reply.entries.isEmpty else {
      output.print("no such change in the last \(days)")
      return .success
    }
    let changes = ChangeTable(
      reply.entries, cut: Set(reply.cutCommands), omitsCommands: reply.omitsCommands)
    output.print(changes.table(isWhole: all))
    output.print("\(changes.summary); 'sfmedir undo COMMAND' takes one back within \(days)")
    return .success
  }
}

extension IDPrefix {
  var isOfCommand: Bool { first[0] >> 4 == IdentifierKinds.Command.digit }
}
