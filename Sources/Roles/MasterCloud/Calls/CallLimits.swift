import Messages
import RPC

/// Limits that several methods of the master share.
enum CallLimits {
  static let maximumListed = 500
  static let maximumQueriedIDs = 10_000

  static func pageLimit(_ requested: UInt32) -> Int {
    requested == 0 ? maximumListed : min(Int(requested), maximumListed)
  }

  /// How long the leader waits for the daemon of a new node, which may still be starting. It
  /// leaves time to tell the caller why the node does not answer.
  static func timeoutOfNewNode(_ context: CallContext) -> Duration {
    min(.seconds(10), context.remaining / 2)
  }
}

extension Bulletin {
  /// Throws unless officers have permitted the removal of the node.
  func requireRelease(of node: String) throws(RPCError) {
    guard !released.contains(node) else { return }
    throw RPCError(.notReleased, "taking \(node) out of service needs a decision of officers")
  }
}

extension RPCError {
  static func cannotJoin(_ node: String, _ reason: String) -> RPCError {
    RPCError(.cannotJoin, "\(node) cannot join: \(reason.shortened(toBytes: 400))")
  }
}
