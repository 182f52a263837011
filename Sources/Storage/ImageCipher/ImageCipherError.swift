/// Why an encrypted file, or one of its stripes, could not be decrypted. Each stripe is a container
/// of the cipher ``QMS1``.
public enum ImageCipherError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The encrypted bytes do not begin with "QMS1", the mark of the cipher's format.
  case notAContainer
  /// The header of the encrypted bytes has this unknown format version.
  case unknownVersion(UInt8)
  /// The header of the encrypted bytes has this unknown byte of flags.
  case unknownFlags(UInt8)
  /// The encrypted bytes are too few for a header and a MAC.
  case truncated(containerBytes: Int)
  /// The length of the plain text that the header states does not fit the number of encrypted
  /// bytes.
  case lengthMismatch(declaredPlaintextBytes: UInt64, containerBytes: Int)
  /// The MAC does not match: the encrypted bytes were altered, or the key belongs to another file.
  case sealBroken
  /// The table of stripe lengths does not fit the length of the encrypted file, or that of the
  /// plain file.
  case wrongTable
  /// The stripe with this number is authentic, but does not decompress to its part of the file.
  case wrongStripe(Int)

  public var description: String {
    switch self {
    case .wrongTable: "the table of stripes does not fit the encrypted image"
    case .wrongStripe(let number): "stripe \(number) does not expand to its declared size"
    case .notAContainer:
      "not an encrypted image: the bytes do not begin with \"QMS1\""
    case .unknownVersion(let version):
      "the encrypted image has format version \(version); this program supports only version "
        + "\(QMS1.Header.version)"
    case .unknownFlags(let flags):
      "the encrypted image has flags \(flags); this program supports only \(QMS1.Header.flags)"
    case .truncated(let count):
      "the encrypted image is truncated: it has \(count) bytes, and the shortest one has "
        + "\(QMS1.Header.byteCount + QMS1.macBytes)"
    case .lengthMismatch(let declared, let count):
      "the encrypted image has \(count) bytes, which does not match the length of the file in its "
        + "header, \(declared) bytes"
    case .sealBroken:
      "the encrypted image was altered, or the key is wrong"
    }
  }
}
