import Base
import Messages
import RPC

/// Limits that several methods of the master share.
enum CallLimits {
  static let maximumListed = 500
  /// The largest size of a reply's content, because a reply must fit one frame.
  static let replyBytes = 900_000

  static func check(_ names: [[UInt8]], atMost limit: Int) throws(RPCError) {
    if names.count <= limit { return }
    throw RPCError(.invalidArgument, "\(names.count) names in one call, at most \(limit)")
  }

  static func check(ids: [[UInt8]]) throws(RPCError) {
    try check(ids, atMost: 1000)
    for id in ids where id.count != FileID.byteCount {
      throw RPCError(.invalidArgument, "an id has 16 bytes, not \(id.count)")
    }
  }

  /// Returns the ids of a request as object ids. Throws like ``check(ids:)``.
  static func objectIDs(_ ids: [[UInt8]]) throws(RPCError) -> [ObjectID] {
    try check(ids: ids)
    return ids.compactMap { ObjectID($0) }
  }

  static func prefix(_ digits: String) throws(RPCError) -> IDPrefix {
    guard let prefix = IDPrefix(digits) else {
      throw RPCError(.invalidArgument, "the start of an id has 12 to 32 hexadecimal digits")
    }
    return prefix
  }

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
