import Base
import Enrollment
import RPC

/// Stops a primary KCE from making keys while a standby may have replaced it. The new primary would
/// lack such a key, and only a restore resolves that (docs/design/trust.md#the-standby).
final class PrimaryLease: Sendable {
  /// Daemons report each second. A voter needs longer than this to give up on a silent primary and
  /// to support a promotion.
  private static let duration = Duration.seconds(3)

  private let node: String
  private let clock: any Clock
  /// When the support of each daemon ends, by its name.
  private let ends = Locked<[String: Instant]>([:])

  /// Creates the lease of the KCE named `node`, which no daemon supports yet.
  init(of node: String, clock: any Clock) {
    self.node = node
    self.clock = clock
  }

  /// Records a report of a daemon that knows of no later promotion.
  func renew(by daemon: String) {
    ends.withLock { $0[daemon] = clock.now + Self.duration }
  }

  /// Throws UNAVAILABLE unless all standbys or most voters have just reported.
  func require(_ contents: KeyStoreContents) throws(RPCError) {
    let now = clock.now
    let recent = Set(ends.withLock { $0.filter { now < $0.value }.keys })
    let standbys = contents.members(.keyControl, of: Identity.mainSite).map(\.name)
      .filter { $0 != node }
    let voters = contents.state.voters
    if recent.isSuperset(of: standbys) || voters.count(where: recent.contains) > voters.count / 2 {
      return
    }
    throw RPCError(
      .unavailable,
      "\(node) hears neither from its standby nor from most voters, so it makes no new key")
  }
}
