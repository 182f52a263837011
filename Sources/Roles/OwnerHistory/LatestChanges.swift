import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages

/// Reads as much of a site's history as a short table shows: the first changes of the latest
/// commands.
struct LatestChanges: Sendable {
  let owner: Owner
  let context: CallContext

  /// The rows that are read of each command. They describe at least eight uploaded series.
  static let firstRows: UInt32 = 40
  private static let maximumCommands = 200
  private static let commandsAtOnce = 8

  /// Returns the changes, or nil if the caller must read all that the selection covers. That is so
  /// if too few of the latest commands match, because masters cannot filter by person.
  func read(_ selection: ChangeSelection) async throws -> HistoryReply? {
    guard selection.commandDigits.isEmpty else { return try await firstChanges(selection) }
    let wanted = min(Int(selection.latestCommands), Self.maximumCommands)
    let request = ReadRowsRequest(
      selection: .sinceMilliseconds(max(1, selection.sinceMilliseconds)),
      latestCommands: UInt32(4 * wanted))
    // A master of the first release sends all rows instead.
    let listed = try await owner.rows.collect(MasterCloudMethods.readRows, request, context) {
      $0.rows = []
    }.flatMap(\.commands)
    var rest = listed.compactMap { CommandID($0) }[...]
    guard !rest.isEmpty, rest.count == listed.count else { return nil }
    var whole = HistoryReply()
    var found = 0
    while found < wanted, !rest.isEmpty {
      let batch = rest.prefix(min(Self.commandsAtOnce, wanted - found))
      rest.removeFirst(batch.count)
      for reply in try await firstChanges(of: batch, selection) {
        whole.entries += reply.entries
        whole.cutCommands += reply.cutCommands
        whole.undoDays = reply.undoDays
        if !reply.entries.isEmpty { found += 1 }
      }
    }
    whole.omitsCommands = !rest.isEmpty || listed.count >= request.latestCommands
    return found < wanted && whole.omitsCommands ? nil : whole
  }

  private func firstChanges(of commands: ArraySlice<CommandID>, _ selection: ChangeSelection)
    async throws -> [HistoryReply]
  {
    try await withThrowingTaskGroup(of: HistoryReply.self) { group in
      for command in commands {
        var one = selection
        one.commandDigits = command.description
        group.addTask { [one] in try await firstChanges(one) }
      }
      return try await group.reduce(into: []) { $0.append($1) }
    }
  }

  private func firstChanges(_ selection: ChangeSelection) async throws -> HistoryReply {
    try await HistoryReport.read(
      selection, firstRows: Self.firstRows, into: Draft(at: owner, context))
  }
}
