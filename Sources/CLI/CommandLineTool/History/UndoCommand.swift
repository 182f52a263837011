import ArgumentParser
import Base
import ClusterClient
import Glibc
import Messages
import SiteMessages
import Terminal

struct UndoCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "undo",
    abstract: "Take back changes, by command, time or person.",
    discussion: """
      Shows what it will take back, and asks. Without a terminal it changes nothing unless you add \
      --yes. An undo is a command too, and can be taken back.

      What was changed again by another command stays, and is named. An undo never ends the \
      withholding of a patient. New series are removed only if you name their upload's command. \
      The plan omits values that are already restored.

      EXAMPLE
        sfmedir undo a41f09c2b7d3
        sfmedir undo --person alice --since 2h

      JSON: the lines {"type":"change"} of 'sfmedir history', with status (planned, undone, kept, \
      blocked) and obstacle; then one {"type":"summary"} with the number for each status, and \
      command_id.

      Exit codes: 0; 1 some changes are blocked; 64 the plan was not confirmed; 66 no change \
      matches.
      """)

  @Argument(help: "The id that a command has printed, or one from 'sfmedir history'.")
  var command: IDPrefix?
  @OptionGroup var options: ChangeOptions
  @Flag(name: .shortAndLong, help: "Do not ask.") var yes = false
  @Flag(help: "Do not shorten the plan.") var all = false
  @OptionGroup var connection: ConnectionOptions

  /// True if the command asks for confirmation, because a person may read the plan for a long time.
  var waitsForEvents: Bool { !yes }

  func validate() throws {
    guard command != nil || options.since != nil || options.person != nil else {
      throw ValidationError(
        "give a command's id, --since or --person; 'sfmedir history' shows them")
    }
    if let command, !command.isOfCommand {
      throw ValidationError(
        "the id of a command begins with a; 'sfmedir history \(command.digits)' shows commands")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    var selection = try options.selection()
    selection.commandDigits = command?.digits ?? ""
    let owner = try await connection.site(.imageOwner, output)
    let plan = try await during("planning the undo") { try await owner.undo(selection).reply }
    guard !plan.entries.isEmpty else {
      throw CommandFailure(
        .notFound, "there is no such change, or it is taken back already",
        advice:
          "'sfmedir history' shows the changes of the last \(Units.count(plan.undoDays, "day"))",
        code: "NOT_FOUND")
    }
    let possible = plan.entries.filter(\.obstacle.isEmpty)
    show(possible, as: "To take back", output)
    if possible.contains(where: { $0.action == .store }) {
      output.print("Taking back an upload removes the files that it has stored.\n")
    }
    show(plan.entries.filter { !$0.obstacle.isEmpty && $0.isKept }, as: "Kept", output)
    show(plan.entries.filter(\.isBlocked), as: "Cannot be taken back", output)
    if possible.isEmpty {
      output.print("nothing was taken back")
      return Self.report(plan, isDone: false, output)
    }
    guard try yes || isConfirmed(output) else {
      _ = Self.report(plan, isDone: false, output)
      throw CommandFailure(
        .usage, "nothing was changed", advice: "to carry out this plan, add --yes",
        code: "NOT_CONFIRMED")
    }
    let done = try await during("taking the changes back") {
      try await owner.undo(selection, plan: plan.plan).reply
    }
    let blocked = done.entries.filter(\.isBlocked)
    if blocked.count > plan.entries.count(where: \.isBlocked) {
      show(blocked, as: "Not taken back", output)
    }
    output.print(
      "\(Units.count(done.entries.count(where: \.obstacle.isEmpty), "change")) taken back"
        + (blocked.isEmpty ? "" : ", \(blocked.count) not"))
    if let id = CommandID(done.command) { output.printUndo(of: id) }
    return Self.report(done, isDone: true, output)
  }

  private func show(_ entries: [HistoryEntry], as title: String, _ output: Output) {
    if entries.isEmpty { return }
    let changes = ChangeTable(entries)
    output.print("\(title): \(changes.summary)")
    output.print(changes.table(isWhole: all))
    output.print()
  }

  private func isConfirmed(_ output: Output) throws -> Bool {
    guard isatty(STDIN_FILENO) == 1, !output.json else { return false }
    output.remark("type 'yes' to take this back")
    let answer = readLine()
    try Task.checkCancellation()
    return answer == "yes"
  }

  static func report(_ reply: HistoryReply, isDone: Bool, _ output: Output) -> ExitStatus {
    var summary: JSONObject = [
      "type": "summary", "planned": 0, "undone": 0, "kept": 0, "blocked": 0,
      "command_id": .string(reply.command.hex),
    ]
    for entry in reply.entries {
      let status =
        entry.obstacle.isEmpty ? (isDone ? "undone" : "planned") : entry.isKept ? "kept" : "blocked"
      var line = entry.line
      line["status"] = .string(status)
      line["obstacle"] = .string(entry.obstacle)
      output.emit(line)
      summary[status] = .integer((summary.integer(status) ?? 0) + 1)
    }
    output.emit(summary)
    return reply.entries.contains(where: \.isBlocked) ? .someFailed : .success
  }
}

extension HistoryEntry {
  fileprivate var isBlocked: Bool { !obstacle.isEmpty && !isKept }
}
