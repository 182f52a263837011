import Base
import Messages
import RPC
import SiteClient

/// Connections to the owner's and the user's daemon.
struct SiteChannels: Sendable {
  typealias Pair = Site.Channels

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
      pairs[Int(person.node.hashValue.magnitude % UInt(pairs.count))], for: person,
      reason: purpose.isEmpty ? nil : purpose)
  }

  func close() { for pair in pairs { for channel in [pair.owner, pair.user] { channel.close() } } }
}
