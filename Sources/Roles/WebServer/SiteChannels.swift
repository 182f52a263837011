import Base
import Messages
import RPC
import SiteClient

/// Connections to the owner's and the user's daemon, and to the gateways.
struct SiteChannels: Sendable {
  typealias Pair = Site.Channels

  /// Several pairs of connections, of which each person uses only one. A browser that stops reading
  /// holds flow-control credit of its connection.
  private let pairs: [Pair]
  /// Returns a new channel to the gateway with this name, or nil if the site has none. The caller
  /// closes it.
  let gateway: @Sendable (String) -> Channel?

  init(
    count: Int = 8, gateway: @escaping @Sendable (String) -> Channel?, _ make: () throws -> Pair
  ) rethrows {
    self.gateway = gateway
    pairs = try (0..<count).map { _ in try make() }
  }

  /// The channels for the calls of the server itself.
  var own: Pair { pairs[0] }

  func client(for person: Identity, purpose: String) -> Site {
    Site(
      pairs[Int(person.node.hashValue.magnitude % UInt(pairs.count))], for: person,
      reason: purpose.isEmpty ? nil : purpose)
  }

  func close() { for pair in pairs { for channel in [pair.owner, pair.user] { channel.close() } } }
}
