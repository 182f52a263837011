import Base
import Consensus
import MasterState
import Messages
import RPC

/// The masters' replicated log, the only way to change their state. A quorum stores a command
/// before it is applied.
protocol ReplicatedLog: Sendable {
  /// Returns the outcome once the command is committed and applied on this master.
  ///
  /// Throws UNAVAILABLE if the outcome is unknown. Every command can safely be proposed again.
  func propose(_ command: LogCommand) async throws(RPCError) -> LogOutcome
  /// Returns once everything that was committed before the call is applied here, so that the next
  /// read is not stale.
  func readBarrier() async throws(RPCError)
  /// Returns once everything that was committed that many milliseconds ago is applied here.
  /// Followers can answer this too.
  func readBarrier(noOlderThan milliseconds: UInt64) async throws(RPCError)
  /// Returns once enough slaves have all that is applied here. Call it after a read from which a
  /// caller may conclude that its change is stored.
  func flushJournal() async throws(RPCError)

  func close() async
}

extension ReplicatedLog {
  private static var greatestAgeMilliseconds: UInt64 { 86_400_000 }

  /// Returns once the applied state is at most this old.
  ///
  /// - Parameter maximumAgeMilliseconds: The value from the request. 0 means the current state,
  ///   which only the leader knows.
  func readBarrier(maximumAgeMilliseconds: UInt64) async throws(RPCError) {
    if maximumAgeMilliseconds == 0 { return try await readBarrier() }
    guard maximumAgeMilliseconds <= Self.greatestAgeMilliseconds else {
      throw RPCError(
        .invalidArgument,
        "an age of \(maximumAgeMilliseconds) ms was requested, at most one day"
          + " (\(Self.greatestAgeMilliseconds) ms) is allowed")
    }
    try await readBarrier(noOlderThan: maximumAgeMilliseconds)
  }

  /// Proposes a command with the current time.
  ///
  /// - Parameters:
  ///   - client: Together with `sequence` it identifies a request that takes effect once, however
  ///     often it is proposed. Empty if the command itself can be repeated.
  /// - Returns: The outcome, which may be a refusal. The caller checks it.
  func propose(
    _ command: LogCommand.Command, client: [UInt8] = [], sequence: UInt64 = 0
  ) async throws(RPCError) -> LogOutcome {
    try await propose(
      LogCommand(
        command: command, proposedAtMilliseconds: Runtime.clock.wallMilliseconds(), client: client,
        sequence: sequence))
  }
}

/// The replicated log through this master's voter.
struct ConsensusLog: ReplicatedLog {
  let driver: ReplicaDriver<ClusterState>

  func propose(_ command: LogCommand) async throws(RPCError) -> LogOutcome {
    try await append(command.encoded()).get()[0]
  }

  /// Commits one entry, and returns the outcome of each of its commands.
  func append(_ entry: [UInt8]) async -> Result<[LogOutcome], RPCError> {
    guard entry.count <= Self.maximumCommandBytes else {
      let problem = "the command has \(entry.count) bytes, at most \(Self.maximumCommandBytes)"
      return .failure(RPCError(.invalidArgument, problem))
    }
    do throws(ConsensusFailure) { return .success(try await driver.propose(entry)) } catch {
      return .failure(error.rpcError)
    }
  }

  func readBarrier() async throws(RPCError) {
    do throws(ConsensusFailure) { try await driver.read() } catch { throw error.rpcError }
  }

  func readBarrier(noOlderThan milliseconds: UInt64) async throws(RPCError) {
    do throws(ConsensusFailure) { try await driver.read(noOlderThan: milliseconds) } catch {
      throw error.rpcError
    }
  }

  /// Does nothing. ``GuardedLog`` adds the wait for the journal.
  func flushJournal() {}

  func close() async { await driver.stop() }

  /// The largest size of a command, because it must fit one frame together with its envelope.
  private static let maximumCommandBytes = 640 << 10
}
