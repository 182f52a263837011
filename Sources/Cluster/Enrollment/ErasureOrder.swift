import Base
import Messages
import RPC

extension ErasureOrder {
  /// The bytes that the certificate authority signs to confirm this order to erase data for good: a
  /// fixed prefix, and the encoded order without its signature.
  public var signedBytes: [UInt8] {
    var unsigned = self
    unsigned.signature = []
    return Array("sfmedir-erasure-1\n".utf8) + unsigned.encoded()
  }

  public func isSigned(byAuthorityOf bulletin: Bulletin) -> Bool {
    bulletin.authorityCertificates.contains { $0.publicKey.isValid(signature, for: signedBytes) }
  }

}
