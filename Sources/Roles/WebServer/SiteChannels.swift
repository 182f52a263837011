import Base
import Messages
import RPC
import SiteClient

/// Connections to the owner's and the user's daemon.
struct SiteChannels: Sendable {
  typealias Pair = (owner: Channel, user: Channel)

  /// Several pairs of connections, of which each person uses only one. A browser that stops reading
  /// holds flow-control credit of its connection.
  private let pairs: [Pair]

  init(count: Int = 8, _ make: () throws -> Pair) rethrows {
    pairs = try (0..<count).map { _ in try make() }
  }

  /// The channels for the calls of the server itself.
  var own: Pair { pairs[0] }

  func client(for person: Identity, purpose: String) -> Site {
    Site(
      channels: pairs[Int(person.node.hashValue.magnitude % UInt(pairs.count))], person: person,
      purpose: purpose.isEmpty ? nil : purpose)
  }

  /// Commits the changes in the server's own name, and returns all settings of the site.
  func syncSettings(_ changes: [SiteSetting]) async throws -> [SiteSetting] {
    let call = try await own.user.open(
      ImageUserMethods.syncSettings, CallOptions(timeout: .seconds(10)))
    try await call.sendLast(SiteSettings(settings: changes))
    var all: [SiteSetting] = []
    var sizeBytes = 0
    while let reply = try await call.receiveMessage() {
      all += reply.settings
      sizeBytes += reply.settings.reduce(0) { $0 + 128 + $1.id.count + $1.value.count }
      guard sizeBytes <= 32 << 20 else {
        throw RPCError(.resourceExhausted, "the site has too many settings")
      }
    }
    return all
  }

  func close() { for pair in pairs { for channel in [pair.owner, pair.user] { channel.close() } } }
}
