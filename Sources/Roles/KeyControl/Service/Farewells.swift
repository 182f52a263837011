import Base
import Messages
import RPC

/// Lets officers who have revoked their own key wait until the slaves have the revocation.
///
/// For some seconds such a key can still connect to the key control entity. It may only ask which
/// daemons have applied the change.
final class Farewells: ServerInterceptor {
  /// The leaving officers, by the digests of their keys.
  private let leaving = Locked<[[UInt8]: (name: String, until: Instant)]>([:])
  private let clock: any Clock

  /// A little more than the time for which a command waits for the daemons.
  static let duration = Duration.seconds(15)

  init(clock: any Clock) { self.clock = clock }

  func begin(of member: MemberRecord) {
    let until = clock.now + Self.duration
    leaving.withLock { $0[member.keyDigest] = (member.name, until) }
  }

  func end(_ keys: [[UInt8]]) {
    leaving.withLock { leaving in
      for key in keys { leaving[key] = nil }
    }
  }

  /// The keys whose time is over. Their calls are refused until ``end(_:)``.
  var overdue: [[UInt8]] {
    let now = clock.now
    return leaving.withLock { $0.filter { $1.until <= now }.map(\.key) }
  }

  /// Returns the bulletin without the revocations of the keys that may still connect.
  func sparing(_ bulletin: Bulletin) -> Bulletin {
    let now = clock.now
    let spared = leaving.withLock { Set($0.filter { now < $1.until }.keys) }
    var bulletin = bulletin
    bulletin.revocations.removeAll { spared.contains($0.keyDigest) }
    return bulletin
  }

  func begins(_ context: CallContext) throws(RPCError) {
    guard let name = context.caller?.node,
      let farewell = leaving.withLock({ $0.values.first { $0.name == name } }),
      context.method != TrustMethods.progress.name || farewell.until <= clock.now
    else { return }
    throw RPCError(.revoked, "\(name) has revoked this key")
  }

  func ended(_ context: CallContext, _ record: CallRecord) {}
}
