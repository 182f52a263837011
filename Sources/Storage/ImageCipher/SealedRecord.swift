import Base

/// Why a small sealed record (a wrapped data key, sealed tags) could not be opened.
public enum SealedRecordError: Error, Equatable, Sendable, CustomStringConvertible {
  /// No such record has this length.
  case wrongLength(bytes: Int)
  /// The record has an unknown format version.
  case unknownVersion(UInt8)
  /// The record is sealed under a missing version of a key.
  case unknownKey(version: UInt32)
  /// The record was altered or belongs to another image, or the key is wrong.
  case sealBroken

  public var description: String {
    switch self {
    case .wrongLength(let count):
      "a sealed record cannot have \(count) bytes"
    case .unknownVersion(let version):
      "the sealed record has format version \(version); this program supports only version "
        + "\(SealedRecord.version)"
    case .unknownKey(let version):
      "version \(version) of the key, which sealed the record, is missing"
    case .sealBroken:
      "the sealed record was altered or belongs to another image, or the key is wrong"
    }
  }
}

/// The common format: a version byte, the version of the key if there are several, a random nonce
/// and an AES-256-GCM seal (docs/formats/wrapped-key.md).
enum SealedRecord {
  static let version: UInt8 = 1
  static let keyVersionBytes = 4

  /// Returns version, key version, nonce, sealed text and tag.
  static func seal(
    _ text: [UInt8], key: [UInt8], keyVersion: UInt32? = nil,
    authenticating additional: [UInt8], entropy: some Entropy
  ) -> [UInt8] {
    var record = [version]
    if let keyVersion { record.append(bigEndian: keyVersion) }
    let nonce = entropy.bytes(AES256GCM.nonceBytes)
    return record + nonce
      + AES256GCM.seal(text, key: key, nonce: nonce, authenticating: additional)
  }

  /// Returns the version of the key that opens a record of `byteCount` bytes. It is not verified
  /// before the seal was checked.
  static func keyVersion(
    of record: [UInt8], byteCount: Int
  ) throws(SealedRecordError) -> UInt32 {
    try checkVersion(of: record)
    guard record.count == byteCount, let version = UInt32(bigEndian: record, at: 1) else {
      throw .wrongLength(bytes: record.count)
    }
    return version
  }

  /// The version is checked before the length, because a later version may have any length.
  private static func checkVersion(of record: [UInt8]) throws(SealedRecordError) {
    guard let first = record.first else { throw .wrongLength(bytes: 0) }
    guard first == version else { throw .unknownVersion(first) }
  }

  /// Returns the text. If it is secret, the caller must zero it.
  static func open(
    _ record: [UInt8], key: [UInt8], hasKeyVersion: Bool = false,
    authenticating additional: [UInt8]
  ) throws(SealedRecordError) -> [UInt8] {
    try checkVersion(of: record)
    let nonceStart = hasKeyVersion ? 1 + keyVersionBytes : 1
    let sealedStart = nonceStart + AES256GCM.nonceBytes
    guard record.count >= sealedStart + AES256GCM.tagBytes else {
      throw .wrongLength(bytes: record.count)
    }
    do throws(AuthenticationFailure) {
      return try AES256GCM.open(
        Array(record[sealedStart...]), key: key,
        nonce: Array(record[nonceStart..<sealedStart]), authenticating: additional)
    } catch {
      throw .sealBroken
    }
  }
}
