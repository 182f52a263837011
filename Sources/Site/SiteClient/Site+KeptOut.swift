import Base
import Messages
import RPC
import SiteMessages

/// Moving what a site keeps out to another cluster (docs/design/archive.md#another-cluster).
extension Site {
  /// Returns the site's erasures and tombstones, or nil if the owner or the leader is of version
  /// 1.0.0-rc.1, which cannot list them.
  package func keptOut() async throws -> [KeptOut]? {
    var request = ListEntriesRequest(limit: 1, keptOut: true)
    var parts: [KeptOut] = []
    while true {
      let reply: ListEntriesReply
      do {
        reply = try await call(ImageOwnerMethods.listEntries, request, seconds: 600)
      } catch let error as RPCError where error.code == .invalidArgument { return nil }
      guard request.after.lexicographicallyPrecedes(reply.keptOutAfter) else { return nil }
      parts += reply.keptOut
      guard reply.more else { return parts }
      request.after = reply.keptOutAfter
    }
  }

  /// Lets the site keep out what another cluster does.
  package func keepOut(_ parts: [KeptOut]) async throws {
    for some in parts.calls(sizeBytes: { $0.encodedByteCount }) {
      let request = RemoveRequest(command: command.bytes, imported: some)
      _ = try await change(ImageOwnerMethods.remove, request, count: some.count)
    }
  }
}
