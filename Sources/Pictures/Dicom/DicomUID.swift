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
    var previous: UInt8 = 0x2E
    for byte in uid.utf8 {
      guard byte.isDigit || byte == 0x2E && previous.isDigit else { return false }
      previous = byte
    }
    return previous.isDigit && uid.utf8.count <= 64
  }

  /// The size limit of a UID that is stored.
  public static let maximumBytes = 256

  /// Whether a study, series or instance with this UID is stored and served at every door.
  ///
  /// Devices and anonymisers write long UIDs, and UIDs with letters. These pass. Characters that
  /// separate values or paths in a request do not, nor do wildcards.
  public static func isUsable(_ uid: String) -> Bool {
    uid.utf8.count <= maximumBytes && uid.utf8.contains { $0 != 0x2E }
      && uid.utf8.allSatisfy { (0x20..<0x7F).contains($0) && !"\\/,*?".utf8.contains($0) }
  }

  /// Whether a word is a UID, if it could also be a name: it begins with two numbers and their
  /// dots.
  public static func isMeant(by word: String) -> Bool {
    let groups = word.utf8.split(separator: 0x2E, omittingEmptySubsequences: false)
    return isUsable(word) && !word.utf8.contains(0x20) && groups.count > 2
      && groups.prefix(2).allSatisfy { !$0.isEmpty && $0.allSatisfy(\.isDigit) }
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

extension DicomSummary {
  /// The reason why an object with these UIDs is not stored, or nil. A UID may be absent.
  public var uidRefusal: String? {
    let uids = [("Study", studyUID), ("Series", seriesUID), ("SOP", instanceUID)]
    guard let (level, uid) = uids.first(where: { !$1.isEmpty && !DicomUID.isUsable($1) }) else {
      return nil
    }
    let shown = uid.unicodeScalars.prefix(80).map { 0x20..<0x7F ~= $0.value ? String($0) : "?" }
    return "\(level) Instance UID '\(shown.joined())' is unusable: a UID may have "
      + "\(DicomUID.maximumBytes) characters of ASCII, but none of \\ / , * ? and not only dots"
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
