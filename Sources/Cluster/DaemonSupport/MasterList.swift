import Base
import Messages
import RPC

/// The addresses of the masters that a client knows: those in its configuration, and those that it
/// has learned from the leading master.
///
/// Learned addresses are stored in the client's state folder. So the client finds the cluster even
/// after all masters of its configuration were replaced. TLS still checks that each one is a
/// master.
public struct MasterList: Sendable {
  public let configured: [ServiceClient.Endpoint]
  private let path: String

  private static let maximumMasters = 16
  private static let maximumAddressBytes = 255

  public init(configured: [ServiceClient.Endpoint], stateDirectory: String) {
    self.configured = configured
    path = stateDirectory + "/masters"
  }

  /// Returns the masters that this client has learned from the leading master, and that its
  /// configuration lacks. They are read from a file in the client's state folder. A missing or
  /// damaged file counts as empty.
  public func learned() -> [ServiceClient.Endpoint] { additions(in: stored) }

  /// Saves in the client's state folder the masters of `list` that the client's configuration
  /// lacks. `list` comes from the leading master. Writes nothing if the saved masters are the same.
  public func store(_ list: ListMastersReply) throws {
    // A master that has lost its state and leads alone must not erase the others.
    guard list.masters.contains(where: { !$0.address.isEmpty }) else { return }
    let masters = additions(in: list)
    guard masters != learned() else { return }
    let entries = masters.map { MasterEntry(node: $0.node ?? "", address: "\($0.address)") }
    try Runtime.disk.write(ListMastersReply(masters: entries).encoded(), to: path)
  }

  /// Returns the valid masters of `list` that the configuration lacks. For a master that both have,
  /// the configured address stays in use.
  public func additions(in list: ListMastersReply) -> [ServiceClient.Endpoint] {
    list.masters.prefix(Self.maximumMasters).compactMap { master in
      guard Identity.isNodeName(master.node),
        master.address.utf8.count <= Self.maximumAddressBytes,
        let address = Address(master.address),
        !configured.contains(where: { $0.node == master.node || $0 == .init(address) })
      else { return nil }
      return ServiceClient.Endpoint(address, node: master.node)
    }
  }

  private var stored: ListMastersReply {
    let bytes = try? Runtime.disk.read(path, maximumBytes: 16 << 10)
    return bytes.flatMap { try? ListMastersReply(decoding: $0) } ?? ListMastersReply()
  }
}
