import Base
import MasterState
import Messages
import RPC

/// Group commit: the commands that come up while others are being committed share their log
/// entries, and so their blocks of the journal. Each command keeps an outcome of its own.
///
/// One of the proposers leads each round, so a single command waits for nothing.
final class ProposalGroups: Sendable {
  /// Commits one log entry, and returns the outcome of each of its commands.
  typealias Append = @Sendable ([UInt8]) async -> Result<[LogOutcome], RPCError>
  private typealias Answer = Result<LogOutcome, RPCError>

  private struct Waiter {
    let command: [UInt8]
    /// Gets the command's answer, or nil if its proposer must lead the next round.
    let continuation: CheckedContinuation<Answer?, Never>
  }

  private let append: Append
  /// The commands for the next round, or nil while no round runs.
  private let waiting = Locked<[Waiter]?>(nil)

  init(append: @escaping Append) { self.append = append }

  /// The number of commands that wait for the running round.
  var waitingCount: Int { waiting.withLock { $0?.count ?? 0 } }

  /// Commits an encoded command that may share its entry, and returns its outcome.
  func propose(_ command: [UInt8]) async throws(RPCError) -> LogOutcome {
    let answer: Answer? = await withCheckedContinuation { continuation in
      let leads = waiting.withLock { waiting in
        waiting?.append(Waiter(command: command, continuation: continuation))
        guard waiting == nil else { return false }
        waiting = []
        return true
      }
      if leads { continuation.resume(returning: nil) }
    }
    if let answer { return try answer.get() }
    // The calls that have arrived with this one are next on its event loop.
    await Task.yield()
    let others = waiting.withLock { exchange(&$0, with: []) } ?? []
    let answers = await commit([command] + others.map(\.command))
    for (other, answer) in zip(others, answers.dropFirst()) {
      other.continuation.resume(returning: answer)
    }
    let next = waiting.withLock { waiting in
      if waiting?.isEmpty == true { waiting = nil }
      return waiting?.removeFirst()
    }
    next?.continuation.resume(returning: nil)
    return try answers[0].get()
  }

  /// Commits the commands in as few entries as possible, and returns their answers in order.
  private func commit(_ commands: [[UInt8]]) async -> [Answer] {
    var room = CommandGroup.maximumBytes
    let first = commands.prefix { command in
      room -= command.count
      return room >= 0
    }
    let group = Array(commands.prefix(max(1, first.count)))
    if group.count == commands.count { return await commit(entryOf: group) }
    async let rest = commit(Array(commands[group.count...]))
    return await commit(entryOf: group) + rest
  }

  private func commit(entryOf group: [[UInt8]]) async -> [Answer] {
    let result = await append(CommandGroup.encode(group))
    return group.indices.map { index in
      result.flatMap { outcomes in
        outcomes.count == group.count
          ? .success(outcomes[index])
          : .failure(RPCError(.internalError, "the log has refused a group of commands"))
      }
    }
  }
}
