import Base
import Messages
import RPC

extension ErasureOrder {
  /// The bytes that the authority signs.
  public var signedBytes: [UInt8] {
    var unsigned = self
    unsigned.signature = []
    return Array("sfmedir-erasure-1\n".utf8) + unsigned.encoded()
  }

  public func isSigned(byAuthorityOf bulletin: Bulletin) -> Bool {
    bulletin.authorityCertificates.contains { $0.publicKey.isValid(signature, for: signedBytes) }
  }

  public func covers(_ fileID: [UInt8], of site: String) -> Bool {
    site == self.site && (wholeSite || fileIDs.contains(fileID))
  }
}

/// The names of an object's shadows on one slave (docs/formats/segment.md).
///
/// A name commits to its object, so a master cannot pass other shadows off as those of an erased
/// object. Without the object's id, slaves cannot link their names.
public struct ShadowName: Sendable {
  public static let prefixBytes = 8
  /// The most names that a slave returns for one prefix.
  public static let maximumFound = 10

  public let prefix: [UInt8]
  private let mask: UInt32

  public init(id: [UInt8], site: String, slave: String) {
    let digest = sha256(Array("sfmedir-shadow-name-1\n\(site)\n\(slave)\n".utf8) + id)
    prefix = Array(digest.prefix(Self.prefixBytes))
    mask = UInt32(bigEndian: digest, at: Self.prefixBytes) ?? 0
  }

  /// Makes a name for an object that was stored at this time, in milliseconds since 1970.
  public func make(storedAt time: UInt64, entropy: any Entropy = Runtime.entropy) -> [UInt8] {
    var name = prefix
    name.append(bigEndian: UInt32(clamping: time / 1000) ^ mask)
    return name + entropy.bytes(4)
  }

  /// Whether this is a name of the object, and the object was stored up to this time.
  public func matches(_ name: [UInt8], storedUntil time: UInt64) -> Bool {
    name.starts(with: prefix)
      && UInt32(bigEndian: name, at: Self.prefixBytes).map { $0 ^ mask <= time / 1000 } == true
  }
}
