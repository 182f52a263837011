import Base
import Messages
import RPC

/// Accepts deletions only from members of the masters' log, and at a bounded rate. A stolen
/// master's key then destroys little before officers revoke it.
public final class DeletionGate: ServerInterceptor {
  public static let defaultPerSecond = 100
  /// The most names of one call.
  static let burst = 1000

  private let node: String
  private let clock: any Clock
  private let voters = Locked<Set<String>>([])
  private let bucket: Locked<TokenBucket>

  init(node: String, perSecond: Int, clock: any Clock = SystemClock()) {
    self.node = node
    self.clock = clock
    bucket = Locked(
      TokenBucket(
        capacity: Self.burst, perSecond: Double(perSecond), at: clock.monotonicNanoseconds()))
  }

  /// - Parameter names: from the bulletin of the key control entity.
  public func follow(voters names: [String]) { voters.withLock { $0 = Set(names) } }

  /// Takes the allowance for all names, or for none.
  func admit(_ count: Int) throws(RPCError) {
    let now = clock.monotonicNanoseconds()
    let isAllowed = bucket.withLock { bucket in
      var rest = bucket
      guard (0..<count).allSatisfy({ _ in rest.take(at: now) }) else { return false }
      bucket = rest
      return true
    }
    guard isAllowed else {
      throw RPCError(.tooManyDeletions, "\(node): more deletions than deletions_per_second allows")
    }
  }

  public func begins(_ context: CallContext) throws(RPCError) {
    let isDeletion = context.method == SlaveCloudMethods.deleteShadows.name
    // A mark names replaced masters, so it could lock the true ones out. The first leader of a new
    // cluster sends one before the list arrives.
    guard isDeletion || context.method == SlaveCloudMethods.keepMark.name else { return }
    let known = voters.withLock { $0 }
    if known.contains(context.identity.node) || (known.isEmpty && !isDeletion) { return }
    throw RPCError(
      .notAVoter, "\(node) does not know \(context.identity.node) as a member of the masters' log")
  }

  public func ended(_ context: CallContext, _ record: CallRecord) {}
}
