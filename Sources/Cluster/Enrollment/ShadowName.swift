import Base

/// Makes the names under which one slave stores shadows of one object (docs/formats/segment.md).
///
/// The names share a prefix, a hash of the object's id, the site and the slave, by which masters
/// can find the shadows. The prefix differs from slave to slave, and slaves do not know the id. So
/// two slaves cannot tell which of their shadows belong to the same object.
public struct ShadowName: Sendable {
  public static let prefixBytes = 8
  /// The most names that a slave returns when a master searches for the shadows whose names begin
  /// with one prefix.
  public static let maximumFound = 10

  public let prefix: [UInt8]

  public init(id: ObjectID, site: String, slave: String) {
    let digest = sha256(Array("sfmedir-shadow-name-1\n\(site)\n\(slave)\n".utf8) + id.bytes)
    prefix = Array(digest.prefix(Self.prefixBytes))
  }

  /// Returns a new name for a shadow: the 8 bytes of ``prefix``, which stand for the object and the
  /// slave, and 8 random bytes.
  public func make() -> [UInt8] { prefix + Runtime.entropy.bytes(8) }

  private static let holeMark = Array("hole".utf8)

  /// Returns a new name for a shadow with holes: stripes that repair could not rebuild. The masters
  /// store the name, so they know of the loss after any restart.
  public func makeWithHoles() -> [UInt8] { prefix + Self.holeMark + Runtime.entropy.bytes(4) }

  /// Whether a name says that its shadow has holes. A random name may do so by chance; repair then
  /// replaces that shadow.
  public static func hasHoles(_ name: [UInt8]) -> Bool {
    name.dropFirst(prefixBytes).starts(with: holeMark)
  }
}
