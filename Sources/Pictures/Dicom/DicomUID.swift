import Base

/// Constants and functions for DICOM's unique identifiers (PS3.5, section 9).
public enum DicomUID {
  /// The UID that names SFMedIR in associations and file headers.
  public static let implementation = "2.25.171903474683526049137520868314770926213"
  public static let implementationVersion = "SFMEDIR"
  public static let secondaryCapture = storage + "7"
  static let storage = "1.2.840.10008.5.1.4.1.1."

  /// Whether the text is a UID: groups of digits between dots, at most 64 characters in all. Real
  /// devices write leading zeros, so these pass.
  public static func isValid(_ uid: String) -> Bool {
    uid.utf8.count <= 64
      && uid.utf8.split(separator: 0x2E, omittingEmptySubsequences: false).allSatisfy {
        !$0.isEmpty && $0.allSatisfy(\.isDigit)
      }
  }

  static let reportFamily = 88
  static let documentFamily = 104

  /// Returns the number that follows "1.2.840.10008.5.1.4.1.1." in the UID of a storage SOP class.
  /// Related classes share it, such as 88 for structured reports. Returns nil for a UID without
  /// this prefix, such as that of a private class.
  package static func storageFamily(of uid: String) -> Int? {
    uid.hasPrefix(storage) ? Int(uid.dropFirst(storage.count).prefix { $0 != "." }) : nil
  }

  public static func random() -> String { derived(from: Runtime.entropy.bytes(16)) }

  /// Makes a UID from a hash of at least 16 bytes: "2.25." and a decimal number, which is the first
  /// 16 bytes marked as a UUID of version 8. The same hash always gives the same UID.
  public static func derived(from hash: [UInt8]) -> String {
    var uuid = Array(hash[..<16])
    uuid[6] = uuid[6] & 0x0F | 0x80
    uuid[8] = uuid[8] & 0x3F | 0x80
    return "2.25.\(uuid.reduce(UInt128(0)) { $0 << 8 | UInt128($1) })"
  }
}

/// The UIDs of transfer syntaxes, and their properties.
public enum TransferSyntax {
  public static let implicitLittleEndian = "1.2.840.10008.1.2"
  public static let explicitLittleEndian = "1.2.840.10008.1.2.1"
  public static let explicitBigEndian = "1.2.840.10008.1.2.2"
  public static let deflated = "1.2.840.10008.1.2.1.99"
  package static let runLength = "1.2.840.10008.1.2.5"
  /// The UIDs of the transfer syntaxes that compress nothing.
  package static let plain = [explicitLittleEndian, explicitBigEndian, implicitLittleEndian]

  /// Whether a transfer syntax stores the pixel data as plain samples, and not as compressed
  /// frames.
  package static func isNative(_ syntax: String) -> Bool {
    plain.contains(syntax) || syntax == deflated
  }

  /// Whether SFMedIR can decode the pixels of this transfer syntax.
  package static func isReadable(_ syntax: String) -> Bool {
    isNative(syntax) || FrameCodec(syntax) != nil
  }

  package static func mayBeLossy(_ syntax: String) -> Bool {
    codec(of: syntax).map { ![57, 70, 80, 90, 92, 110, 201, 202].contains($0) } ?? false
  }

  /// Returns the number that follows "1.2.840.10008.1.2.4." in the UID of a transfer syntax. It
  /// names a compression of the JPEG and MPEG families, such as 50 for baseline JPEG. Returns nil
  /// for other syntaxes.
  package static func codec(of syntax: String) -> Int? {
    let family = "1.2.840.10008.1.2.4."
    return syntax.hasPrefix(family) ? Int(syntax.dropFirst(family.count)) : nil
  }
}

extension UInt8 {
  var isDigit: Bool { self &- 0x30 < 10 }
  var isCapital: Bool { self &- 0x41 < 26 }
}
