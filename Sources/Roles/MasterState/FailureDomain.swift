/// The host, rack and zone of a slave.
public struct SlaveLocation: Sendable, Hashable {
  public var host: String
  public var rack: String
  public var zone: String

  /// Creates the location of a slave. A slave without a rack is a rack of its own; a rack without a
  /// zone is a zone of its own.
  public init(host: String, rack: String? = nil, zone: String? = nil) {
    self.host = host
    self.rack = rack ?? host
    self.zone = zone ?? self.rack
  }

  /// Returns the name of the slave's host, rack or zone. The name includes the outer domains: racks
  /// of the same name in two zones are two racks, and hosts of the same name in two racks are two
  /// hosts.
  package func domain(_ level: FailureDomain) -> String {
    switch level {
    case .host: zone + "/" + rack + "/" + host
    case .rack: zone + "/" + rack
    case .zone: zone
    }
  }
}

/// A kind of group of slaves that may fail together: a host, a rack or a zone.
public enum FailureDomain: String, Sendable, CaseIterable {
  case host, rack, zone

  /// All three kinds of failure domains, in the order of priority for spreading an object's shadows
  /// if the object must survive the loss of one domain of this kind. This kind comes first.
  package var spreadingOrder: [FailureDomain] {
    switch self {
    case .host: [.host, .zone, .rack]
    case .rack: [.rack, .zone, .host]
    case .zone: [.zone, .rack, .host]
    }
  }

  /// Returns the largest number of shadows that one host, rack or zone gets if `count` shadows are
  /// spread as evenly as possible over slaves at these locations.
  package func largestShare(of count: Int, among locations: [SlaveLocation]) -> Int {
    let sizes = Dictionary(grouping: locations) { $0.domain(self) }.values.map(\.count)
    var share = 0
    while share < count, sizes.reduce(0, { $0 + min($1, share) }) < count { share += 1 }
    return share
  }

  /// Returns the largest number of these locations that share one host, rack or zone.
  package func mostTogether(_ locations: [SlaveLocation]) -> Int {
    Dictionary(grouping: locations) { $0.domain(self) }.values.map(\.count).max() ?? 0
  }
}
