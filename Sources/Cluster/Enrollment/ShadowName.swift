import Base

/// The names of an object's shadows on one slave (docs/formats/segment.md).
///
/// Masters find a shadow by its prefix. Without the object's id, slaves cannot link their names.
public struct ShadowName: Sendable {
  public static let prefixBytes = 8
  /// The most names that a slave returns for one prefix.
  public static let maximumFound = 10

  public let prefix: [UInt8]

  public init(id: [UInt8], site: String, slave: String) {
    let digest = sha256(Array("sfmedir-shadow-name-1\n\(site)\n\(slave)\n".utf8) + id)
    prefix = Array(digest.prefix(Self.prefixBytes))
  }

  public func make() -> [UInt8] { prefix + Runtime.entropy.bytes(8) }
}
