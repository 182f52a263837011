import Base
import Logging
import Messages
import RPC

/// Removes deleted bytes from a node's files: when officers ask for it, and every four weeks.
actor PurgeSchedule {
  /// Purges the erasures of these sites, or everything if the set is empty.
  typealias Purge = @Sendable (_ logIndex: UInt64, _ sites: Set<String>) async throws -> [String]

  /// The time between purges. It leaves two days for the work, so that no deleted byte stays for
  /// more than 30 days.
  static let interval = Duration.days(28)

  private let path: String
  private let isSlave: Bool
  private let clock: any Clock
  private let logger: Logger
  private let purge: Purge
  private var requested = PurgeRound()
  private var result: PurgeResult
  private var problem = ""

  /// Reads the result of the last purge from the state folder. Blocks on the disk.
  init(
    stateDirectory: String, isSlave: Bool = false, clock: any Clock, logger: Logger,
    purge: @escaping Purge
  ) {
    let path = stateDirectory + "/last-purge"
    self.path = path
    self.isSlave = isSlave
    self.clock = clock
    self.logger = logger
    self.purge = purge
    if let stored = try? PurgeResult(
      decoding: Runtime.disk.read(path, maximumBytes: 1 << 20))
    {
      result = stored
    } else {
      // The first interval begins with the node's first start.
      let first = PurgeResult(atMilliseconds: clock.wallMilliseconds())
      try? Runtime.disk.write(first.encoded(), to: path)
      result = first
    }
  }

  var status: (PurgeResult, problem: String) { (result, problem) }

  func request(_ round: PurgeRound) { requested = round }

  func purgeIfDue() async throws {
    let round = requested
    let now = clock.wallTime()
    let isRequested = round.number > result.round
    // A time in the future comes from a wrong clock, and must not delay the purge.
    let age = now.distance(to: Timestamp(milliseconds: result.atMilliseconds))
    guard isRequested || age >= Self.interval else { return }
    do {
      let isWhole = round.sites.isEmpty || round.wholeRound > result.round
      var done = result
      done.round = max(round.number, result.round)
      // A slave keeps the bytes of an erasure until the last stage, so it has nothing to purge yet.
      let waits =
        isSlave && !isWhole && round.destroyingRound <= result.round && age < Self.interval
      if !waits {
        let erased = isWhole ? [] : round.sites.filter { $0.round > result.round }.map(\.site)
        done.remarks = try await purge(isRequested ? round.logIndex : 0, Set(erased))
        done.atMilliseconds = now.milliseconds
      }
      try await blocking { [path, done] in try Runtime.disk.write(done.encoded(), to: path) }
      result = done
      problem = ""
      if !waits { logger.notice("deleted bytes purged", metadata: ["left": "\(done.remarks)"]) }
    } catch {
      problem = "\(error)"
      throw error
    }
  }
}
