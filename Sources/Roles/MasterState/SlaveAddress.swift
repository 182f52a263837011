import Messages
import RPC

/// The name, address and failure domains of a slave.
public struct SlaveAddress: Sendable, Hashable {
  public var node: String
  public var address: Address
  public var location: SlaveLocation

  /// Creates the address of a slave.
  ///
  /// - Parameter location: The slave's host, rack and zone. By default the slave shares no failure
  ///   domain with another one.
  public init(node: String, address: Address, location: SlaveLocation? = nil) {
    self.node = node
    self.address = address
    self.location = location ?? SlaveLocation(host: node)
  }
}

extension SlaveAddress {
  /// The error message that states which addresses and names of a slave are valid.
  package static let rule =
    "a slave has an address host:port; it and its host, rack and zone have names of 1 to 63 of"
    + " a-z, 0-9 and hyphens"
  private static let maximumAddressBytes = 255

  /// Reads a slave's address from its protobuf form. Returns nil if the address or a name is
  /// invalid (see ``rule``).
  package init?(_ entry: SlaveEntry) {
    let domains = [entry.host, entry.rack, entry.zone].map { $0.isEmpty ? nil : $0 }
    guard ([entry.node] + domains.compactMap { $0 }).allSatisfy(Identity.isNodeName),
      entry.address.utf8.count <= Self.maximumAddressBytes, let address = Address(entry.address)
    else { return nil }
    self.init(
      node: entry.node, address: address,
      location: SlaveLocation(host: domains[0] ?? entry.node, rack: domains[1], zone: domains[2]))
  }

  package var entry: SlaveEntry {
    SlaveEntry(
      node: node, address: "\(address)", host: location.host, rack: location.rack,
      zone: location.zone)
  }
}
